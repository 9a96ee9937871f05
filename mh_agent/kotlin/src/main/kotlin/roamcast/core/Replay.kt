package roamcast.core

import roamcast.wire.MessageId

private const val LATE_MAX = 4096

/**
 * Recognises the entries that a session without a resume token replays. Stored hosts that have no token return through
 * this path, and use it until their token is valid.
 *
 * An entry that is acknowledged while its position in the next session is unknown is a late acknowledgement, and is
 * saved by its id until the cursor covers it. Entries that were delivered and not acknowledged are kept in memory.
 */
internal class Replay(state: State) {
    private val saved = state.table("late", { text() }, ID_FORMAT)
    private val late = LinkedHashMap<MessageId, Entry>()

    /** By origin, the entries from earlier sessions that have not been replayed yet, ascending. */
    private val expected = HashMap<Int, ArrayDeque<Entry>>()

    init {
        for ((_, id) in saved.entries()) late[id] = Entry(id.slot, id.n, size = 0).apply { isAcked = true }
    }

    val lateEntries: Collection<Entry> get() = late.values

    /** Starts a session that may replay the late acknowledgements and [unacknowledged]. */
    fun open(unacknowledged: List<Entry>) {
        expected.clear()
        for (entry in (late.values + unacknowledged).sortedBy { it.n }) {
            expected.getOrPut(entry.slot) { ArrayDeque() } += entry
        }
    }

    fun end() = expected.clear()

    /** Returns the expected entry with this id, if any. Those below it were discarded in a gap, and are dropped. */
    fun recall(slot: Int, n: Long): Entry? {
        val ofOrigin = expected[slot] ?: return null
        ofOrigin.removeWhile({ it.n < n }) {
            it.isUnrepeatable = true
            forget(it)
        }
        return if (ofOrigin.firstOrNull()?.n == n) ofOrigin.removeFirst() else null
    }

    fun acknowledgeLate(entry: Entry) {
        late[entry.id] = entry
        saved[idText(entry.slot, entry.n)] = entry.id
        while (late.size > LATE_MAX) forget(late.values.first())
    }

    fun forget(entry: Entry) {
        if (late.remove(entry.id) != null) saved.delete(idText(entry.slot, entry.n))
    }
}
