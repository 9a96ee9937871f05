package roamcast.core

import roamcast.agent.StateException
import roamcast.wire.Cbor
import roamcast.wire.DecodeError
import roamcast.wire.Elements

/** Increase this when a record changes its meaning, or when an older release must not ignore a new one. */
private const val FORMAT = 2

internal typealias Records = Map<String, ByteArray>

/** The new value of each record; null deletes it. */
internal typealias Changes = Map<String, ByteArray?>

/**
 * The durable state as named records. Each part of the core owns its cells and tables.
 *
 * [takeChanges] returns everything that has changed as one transaction. Any state that a store holds is therefore one
 * that the core had between two inputs. The records are a stored format, the same as the TypeScript agent's.
 *
 * `owner` names the group and the host. The constructor, [cell] and [table] throw [StateException].
 */
internal class State(stored: Records, owner: String) {
    /** The stored records that no part of the core has asked for yet. */
    private val unclaimed = HashMap(stored)
    private val isNew = stored.isEmpty()
    private val cells = ArrayList<Cell>()
    private var rows = LinkedHashMap<String, Any?>()
    private var isDue = false

    /** Format 2 adds only parked events. A state without any keeps format 1, so that an older release can open it. */
    var hasParked = false

    init {
        cell("format", save = { if (hasParked) FORMAT else 1 }) {
            val format = long(least = 1)
            if (format > FORMAT) {
                throw StateException("the state has format $format, from a later release; upgrade this library")
            }
        }
        cell("owner", save = { owner }) {
            val found = text()
            if (found != owner) throw StateException("the state belongs to $found; give $owner a state of its own")
        }
    }

    /**
     * Calls [restore] with the stored value, if there is one. From then on, saves the result of [save] whenever it has
     * changed. That result is compared with the next one, so it must not contain a collection that changes later.
     */
    fun cell(name: String, save: () -> Any?, restore: Elements.() -> Unit) {
        val saved = unclaimed.remove(name)
        // The first transaction writes every cell. One that a later release adds must be exempt from this check.
        if (saved == null && !isNew) throw damaged("its record $name is missing")
        cells += Cell(name, save, saved)
        if (saved != null) decode(name, saved, restore)
    }

    /** Returns the stored table with this name. Its keys are Longs or Strings. */
    fun <K : Any, V : Any> table(name: String, readKey: Elements.() -> K, format: RecordFormat<V>): Table<K, V> {
        val prefix = "$name/"
        val records = unclaimed.filterKeys { it.startsWith(prefix) }
        unclaimed.keys.removeAll(records.keys)
        val stored = records.map { (recordName, bytes) ->
            decode(recordName, bytes) { record { Table.Row(long(), readKey(), format.read(this)) } }
        }
        return Table(stored) { key, row, isLazy ->
            rows[prefix + key] = row?.let { listOf(it.order, key, format.write(it.value)) }
            if (!isLazy) isDue = true
        }
    }

    /** Returns the changes since the last call. Lazy ones wait for another change. */
    fun takeChanges(): Changes {
        val changes = LinkedHashMap<String, ByteArray?>()
        for (cell in cells) cell.takeChange()?.let { changes[cell.name] = it }
        if (changes.isNotEmpty() || isDue) {
            rows.mapValuesTo(changes) { (_, row) -> row?.let(Cbor::encode) }
            rows = LinkedHashMap()
            isDue = false
        }
        return changes
    }

    private fun <T> decode(name: String, bytes: ByteArray, read: Elements.() -> T): T = try {
        Elements(listOf(Cbor.decode(bytes))).read()
    } catch (error: DecodeError) {
        throw damaged("its record $name cannot be read", error)
    }

    private class Cell(val name: String, private val save: () -> Any?, private var saved: ByteArray?) {
        /** The last value, which spares an unchanged cell the encoding. */
        private var latest: Any? = Unit

        fun takeChange(): ByteArray? {
            val value = save()
            if (value == latest) return null
            latest = value
            val bytes = Cbor.encode(value)
            if (bytes.contentEquals(saved)) return null
            saved = bytes
            return bytes
        }
    }
}

/** A map with one record for each entry. It keeps the order of insertion, also across restarts. */
internal class Table<K : Any, V : Any>(
    stored: List<Row<K, V>>,
    private val changed: (key: K, row: Row<K, V>?, isLazy: Boolean) -> Unit,
) {
    class Row<K, V>(val order: Long, val key: K, val value: V)

    private val rows = stored.sortedBy { it.order }.associateByTo(LinkedHashMap()) { it.key }
    private var order = stored.maxOfOrNull { it.order } ?: 0

    val size: Int get() = rows.size
    val first: Row<K, V>? get() = rows.values.firstOrNull()

    operator fun get(key: K): V? = rows[key]?.value

    /** Returns a copy, so the table may change during a loop over it. */
    fun entries(): List<Pair<K, V>> = rows.values.map { it.key to it.value }

    operator fun set(key: K, value: V) = put(key, value, isLazy = false)

    fun put(key: K, value: V, isLazy: Boolean) {
        val row = Row(rows[key]?.order ?: ++order, key, value)
        rows[key] = row
        changed(key, row, isLazy)
    }

    fun delete(key: K, isLazy: Boolean = false) {
        if (rows.remove(key) != null) changed(key, null, isLazy)
    }

    /** Deletes the oldest entries beyond [size]. */
    fun limit(size: Int) {
        while (rows.size > size) delete(rows.keys.first())
    }

    fun clear() = limit(0)
}

internal fun damaged(detail: String, cause: Throwable? = null) =
    StateException("the state is damaged: $detail; delete it to continue as a new incarnation", cause)
