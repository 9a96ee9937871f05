package roamcast.core

import roamcast.wire.Elements
import roamcast.wire.Item
import roamcast.wire.Kind

internal const val PARKED_EVENTS_MAX = 1000
private const val BYTES_MAX = 8 shl 20

/**
 * Unfinished events that are kept in the state, because the stream's acknowledgement has passed them.
 *
 * No station sends such an event again. After a restart the agent delivers it, until the application acknowledges it.
 */
internal class Parking(private val state: State) {
    /** By number, ascending. Those of an earlier run have negative numbers. */
    val events = LinkedHashMap<Long, Delivery>()
    private val saved = state.table("parked", { natural() }, RecordFormat(::write) { read() })

    /** An event's key in the table is its number plus this. */
    private val base = (saved.entries().lastOrNull()?.first ?: 0) + 1
    private var bytes = 0L

    init {
        for ((key, stored) in saved.entries()) count(stored.numbered(key - base))
    }

    /** Whether no new event may be delivered. [park] never refuses, because an acknowledgement must not fail. */
    val isFull: Boolean get() = events.size >= PARKED_EVENTS_MAX || bytes >= BYTES_MAX

    fun park(delivery: Delivery) {
        saved[base + delivery.number] = delivery
        count(delivery)
    }

    /** Removes an event. Returns whether it was parked. */
    fun release(number: Long): Boolean {
        val delivery = events.remove(number) ?: return false
        saved.delete(base + number)
        bytes -= delivery.size
        state.hasParked = events.isNotEmpty()
        return true
    }

    private fun count(delivery: Delivery) {
        events[delivery.number] = delivery
        bytes += delivery.size
        state.hasParked = true
    }
}

private val Delivery.size get() = (this as? Delivery.OfItem)?.item?.body?.size ?: 0

private fun Delivery.numbered(number: Long): Delivery = when (this) {
    is Delivery.OfItem -> Delivery.OfItem(number, entry, item, isOwn)
    is Delivery.OfNotice -> Delivery.OfNotice(number, notice)
    is Delivery.OfLive -> error("a live message is never parked")
}

private fun write(delivery: Delivery): Any = when (delivery) {
    is Delivery.OfItem -> with(delivery) {
        mapOf(
            "item" to write(item),
            "isOwn" to isOwn,
            "isRetained" to entry.isRetained,
        )
    }

    is Delivery.OfNotice -> with(delivery.notice) { mapOf("type" to type.code, "sub" to sub, "topic" to topic) }

    is Delivery.OfLive -> error("a live message is never parked")
}

private fun Elements.read(): Delivery {
    val record = next()
    val elements = Elements(listOf(record))
    if (record is Map<*, *> && "item" in record) {
        return elements.fields("item", "isOwn", "isRetained") {
            val item = readItem()
            val isOwn = flag()
            Delivery.OfItem(0, Entry(item.slot, item.n, 0, isRetained = flag()), item, isOwn)
        }
    }
    return elements.fields("type", "sub", "topic") {
        Delivery.OfNotice(0, Notice(oneOf(Notice.Type.entries) { it.code }, text(), text(), after = 0))
    }
}

private val ITEM_FIELDS =
    "slot n sender incarnation32 number kind body topic hlc properties time expires isPlaceholder".split(
        " ",
    )

private fun write(item: Item): Any = with(item) {
    val stored = properties?.let(PROPERTIES_FORMAT.write)
    val values = listOf(slot, n, sender, incarnation32, number, kind.code, body, topic, hlc, stored, time, expires)
    ITEM_FIELDS.zip(values + isPlaceholder).toMap()
}

private fun Elements.readItem(): Item = fields(*ITEM_FIELDS.toTypedArray()) {
    Item(
        slot = slot(),
        n = natural(),
        sender = text(),
        incarnation32 = uint32(),
        number = natural(),
        kind = Kind.of(int()),
        body = bytes(),
        topic = text(),
        hlc = natural(),
        properties = nullable(PROPERTIES_FORMAT.read),
        time = natural(),
        expires = natural(),
        isPlaceholder = flag(),
    )
}
