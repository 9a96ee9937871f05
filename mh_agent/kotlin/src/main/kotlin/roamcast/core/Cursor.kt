package roamcast.core

import roamcast.wire.MessageId
import java.util.TreeMap

/** The position up to which the application has acknowledged the last session, and the same as message ids. */
internal class Cursor(state: State) {
    /** The epoch of the last session. Positions mean nothing in another one. */
    var epoch = 0L
        private set

    /** The last position received. */
    var received = 0L

    /** Set from a HELLO until the next WELCOME, because a station may resume from any cursor that it was sent. */
    var isFrozen = false

    /** The session's entries after the cursor, in order of position. */
    val ahead = ArrayDeque<Entry>()

    /** The number of messages in them. */
    var messagesAhead = 0
        private set

    /** The messages that the cursor has passed since the last ACK, PING or HELLO. */
    var unreportedMessages = 0
        private set
    var unreportedBytes = 0L
        private set

    /** By slot, the n up to which nothing is pending. Empty until a station has reported the starting point. */
    val seen: MutableMap<Int, Long> = TreeMap()

    init {
        val save = { mapOf("epoch" to epoch, "position" to position, "seen" to seenPairs.map(ID_FORMAT.write)) }
        state.cell("cursor", save) {
            fields("epoch", "position", "seen") {
                epoch = natural()
                received = long()
                raiseSeen(list(ID_FORMAT.read))
            }
        }
    }

    val position: Long get() = if (ahead.isEmpty()) received else ahead.first().position - 1

    val seenPairs: List<MessageId> get() = seen.map { (slot, n) -> MessageId(slot, n) }

    fun open(epoch: Long, at: Long) {
        this.epoch = epoch
        received = at
        isFrozen = false
        ahead.clear()
        messagesAhead = 0
        report()
    }

    fun add(entry: Entry) {
        ahead += entry
        messagesAhead += entry.count
    }

    /** Returns the position for a frame. */
    fun report(): Long {
        unreportedMessages = 0
        unreportedBytes = 0
        return position
    }

    /** Moves past the acknowledged entries, and calls [passed] for each. */
    fun advance(passed: (Entry) -> Unit) = ahead.removeWhile({ it.isSettled && !isFrozen }) { entry ->
        messagesAhead -= entry.count
        unreportedMessages += entry.count
        unreportedBytes += entry.size
        if (seen.isNotEmpty()) raiseSeen(entry.slot, entry.n)
        passed(entry)
    }

    fun raiseSeen(passed: List<MessageId>) {
        for ((slot, n) in passed) raiseSeen(slot, n)
    }

    private fun raiseSeen(slot: Int, n: Long) {
        seen[slot] = maxOf(n, seen[slot] ?: 0)
    }
}
