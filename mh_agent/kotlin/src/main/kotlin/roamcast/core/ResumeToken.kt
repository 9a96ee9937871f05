package roamcast.core

import roamcast.wire.Grant
import roamcast.wire.JOINED_AT
import roamcast.wire.ResumeToken
import roamcast.wire.Skipped
import roamcast.wire.Vector

/**
 * The resume token: the host's position in a form that every station understands (docs/internals/failover.md).
 *
 * The first session that grants a token may still replay entries by id. The token becomes valid once that is over.
 */
internal class TokenTracker(state: State) {
    /** A point of the stream, and the vector that covers everything up to it. [entry] is null after skipped entries. */
    private class Mark(val position: Long, var vector: Vector, val entry: Entry?)

    var isValid = false

    /** The number of a SUB that is acknowledged while its retained message is not. [acked] does not cover it yet. */
    var ackedSub = 0L
    private var acked: Vector = emptyList()
    private var given: Vector = emptyList()
    private var past: Vector = emptyList()
    private var reported: Vector = emptyList()

    /** The vector at the last position received; null unless the session has a grant. */
    private var received: MutableList<Long>? = null

    /** The points that are not acknowledged, in order of delivery, also from earlier sessions. */
    private val marks = ArrayDeque<Mark>()

    init {
        val save = { if (isValid) mapOf("acked" to acked, "past" to past, "ackedSub" to ackedSub) else null }
        state.cell("token", save) {
            if (skipNull()) return@cell
            fields("acked", "past", "ackedSub") {
                acked = vector()
                past = vector()
                ackedSub = natural()
            }
            given = acked
            isValid = true
        }
    }

    val isGranted: Boolean get() = received != null

    val isUnreported: Boolean get() = isValid && acked != reported

    /** Starts a session whose positions begin after [at]. */
    fun open(grant: Grant?, at: Long) {
        if (grant == null) return discard()
        received = grant.base.toMutableList()
        extendPast(grant.past)
        val hasSpool = at != -1L && at != JOINED_AT
        if (!hasSpool) marks += Mark(at, grant.base, null)
    }

    /** Ends the session: forgets the entries that were not delivered, and notes where the next one starts. */
    fun close() {
        received = null
        if (isValid) {
            marks.removeFrom { it.entry != null && !it.entry.isPassed }
            given = raised(given, marks.lastOrNull()?.vector ?: acked)
        } else {
            acked = emptyList()
            marks.clear()
        }
    }

    fun discard() {
        isValid = false
        acked = emptyList()
        given = emptyList()
        past = emptyList()
        reported = emptyList()
        ackedSub = 0
        received = null
        marks.clear()
    }

    fun forHello(): ResumeToken? = if (isValid) ResumeToken(acked, raised(given, acked), past) else null

    /** Returns the vector for an ACK or a PING. */
    fun report(): Vector {
        reported = if (isValid) acked else emptyList()
        return reported
    }

    /** Adds the entries of a MSG. One at a negative position is replayed, and has no vector of its own. */
    fun addFrame(entries: List<Entry>, skipped: List<Skipped>, last: Long) {
        val received = received ?: return
        if (last < -1) return
        val pending = ArrayDeque(skipped)

        fun vectorAt(position: Long): Vector {
            pending.removeWhile({ it.position <= position }) { received.raise(it.slot, it.n) }
            return received.toList()
        }

        val before = marks.size
        for (entry in entries.filter { it.position >= 0 }) {
            received.raise(entry.slot, entry.n)
            marks += Mark(entry.position, vectorAt(entry.position), entry)
        }
        val vector = vectorAt(last)
        val extended = marks.lastOrNull()?.takeIf { marks.size > before || (isValid && it.entry == null) }
        if (extended != null) extended.vector = vector else marks += Mark(last, vector, null)
        extendPast(vector)
    }

    fun extendPast(vector: Vector) {
        past = raised(past, vector)
    }

    /** Moves a valid token past the acknowledged entries. */
    fun advance() {
        val passed = removeMarks { it.entry == null || it.entry.isSettled } ?: return
        acked = raised(acked, passed)
    }

    /** Moves a token that is not valid yet to the session's cursor. Returns whether it has a vector there. */
    fun advanceTo(cursor: Long): Boolean {
        acked = removeMarks { it.position <= cursor } ?: acked
        return acked.isNotEmpty()
    }

    /** Returns whether an entry from an earlier session can still be replayed. */
    fun mayFollow(entry: Entry): Boolean = acked.at(entry.slot) < entry.n && entry.n <= past.at(entry.slot)

    /** Removes the leading marks that are passed, and returns the vector of the last. */
    private inline fun removeMarks(isPassed: (Mark) -> Boolean): Vector? {
        var vector: Vector? = null
        marks.removeWhile(isPassed) { vector = it.vector }
        return vector
    }
}

internal fun Vector.at(slot: Int): Long = getOrElse(slot) { 0 }

internal fun raised(a: Vector, b: Vector): Vector = List(maxOf(a.size, b.size)) { maxOf(a.at(it), b.at(it)) }

internal fun MutableList<Long>.raise(slot: Int, n: Long) {
    while (size <= slot) add(0)
    this[slot] = maxOf(this[slot], n)
}
