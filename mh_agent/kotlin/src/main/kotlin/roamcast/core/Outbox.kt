package roamcast.core

import roamcast.agent.MessageTooLargeException
import roamcast.agent.OutboxFullException
import roamcast.wire.BODY_BYTES_MAX
import roamcast.wire.EMPTY
import roamcast.wire.Kind
import roamcast.wire.Vector

private val PLACEHOLDER = Queued(Outgoing(Kind.MAIL, EXPIRED, EMPTY))

internal fun checkSize(message: Outgoing, limit: Int) {
    if (message.size <= limit) return
    val subject = if (message.properties != null) "the body with its headers" else "the body"
    throw MessageTooLargeException("$subject has ${message.size} bytes; the limit is $limit")
}

/**
 * Outgoing messages that no station has acknowledged yet, by sequence number.
 *
 * An entry whose lifetime ends before it is sent becomes a placeholder, because stations accept no gap in the numbers.
 */
internal class Outbox(private val context: Context) {
    /** The removed numbers of unknown outcome, and the old and new numbers of the other messages. */
    data class Renumbering(val unknown: List<Long>, val moved: List<Pair<Long, Long>>)

    /** The highest number assigned in this incarnation. */
    var highest = 0L
        private set

    /** Messages up to this number may have been sent. */
    var highestSent = 0L
        private set

    /** By slot, the highest number that may have been sent to that station. Index 0 applies to every station. */
    private var sentTo: Vector = listOf(0)

    /** No message after this number is a SUB or UNSUB. */
    var lastChange = 0L
        private set
    var bodyBytesMax = BODY_BYTES_MAX
    val queued = context.state.table("outbox", { natural() }, QUEUED_FORMAT)

    /** By number, the monotonic time at which a lifetime ends. */
    private val expiries = LinkedHashMap<Long, Long>()

    /** Messages up to this number come from the state, of which another copy may have run. */
    private var inherited = 0L
    private var bytes = 0L

    init {
        // A release that does not know `sentTo` erases it with its first write, so it can never be out of date.
        val save = {
            mapOf("highest" to highest, "highestSent" to highestSent, "lastChange" to lastChange, "sentTo" to sentTo)
        }
        context.state.cell("numbers", save) {
            fields("highest", "highestSent", "lastChange", added = listOf("sentTo")) {
                highest = natural()
                highestSent = long(0, highest)
                lastChange = long(0, highest)
                sentTo = optional(listOf(highestSent)) { vector() }
            }
        }
        inherited = highest
        queued.entries().forEachIndexed { index, (number, entry) ->
            if (number != highest - queued.size + 1 + index) throw damaged("the numbers of its outbox have a gap")
            bytes += entry.message.size
            val age = maxOf(0, context.clocks.wall - entry.queuedAt)
            if (entry.ttl > 0) expiries[number] = (context.now - age).saturatingPlus(entry.ttl)
        }
    }

    val size: Int get() = queued.size

    val firstUnacked: Long get() = queued.first?.key ?: (highest + 1)

    /** The time at which [expire] has work. */
    val nextExpiry: Long
        get() = expiries.minOfOrNull { (number, end) -> if (number > highestSent) end else NEVER } ?: NEVER

    /** The numbers of the entries that are not placeholders. */
    val pending: List<Long> get() = queued.entries().filterNot { it.second.isPlaceholder }.map { it.first }

    /** Returns the remaining lifetime for a frame, in which 0 means no limit. */
    fun lifetimeOf(number: Long): Long = expiries[number]?.let { maxOf(1, it - context.now) } ?: 0

    /** Returns how far each station may have the unacknowledged messages. An entry beyond that is another copy's. */
    fun sentToForHello(): Vector =
        sentTo.map { if (it < firstUnacked) 0 else it }.dropLastWhile { it == 0L }.ifEmpty { listOf(0) }

    fun markSent(number: Long, slot: Int) {
        highestSent = maxOf(highestSent, number)
        sentTo = sentTo.toMutableList().apply { raise(slot, number) }
    }

    /** Queues all messages and returns their numbers, or throws a RoamcastException and queues none. */
    fun extend(messages: List<Outgoing>, ttl: Long): List<Long> {
        for (message in messages) checkSize(message, bodyBytesMax)
        val hasRoom = messages.size <= context.settings.outboxEntries - size &&
            bytes + messages.sumOf { it.size.toLong() } <= context.settings.outboxBytes
        if (messages.isNotEmpty() && !hasRoom) {
            throw OutboxFullException(
                "the outbox has no room: $size messages of $bytes bytes are waiting for a station; " +
                    "wait with flush(), send less at once, or raise outboxEntries and outboxBytes in the options",
            )
        }
        val expiry = context.now.saturatingPlus(ttl)
        return messages.map { append(Queued(it, ttl = ttl, queuedAt = context.clocks.wall), expiry) }
    }

    /** Replaces the messages that have expired, and were never sent, by placeholders. Returns their numbers. */
    fun expire(): Set<Long> {
        val due = expiries.filter { (number, end) -> number > highestSent && end <= context.now }.keys
        for (number in due) {
            release(number)
            queued[number] = PLACEHOLDER
        }
        return due
    }

    /** Removes the entries up to [last]. Returns their numbers, except those of placeholders. */
    fun removeUpTo(last: Long): List<Long> = buildList {
        for (number in firstUnacked..minOf(last, highest)) {
            if (queued[number]?.isPlaceholder == false) add(number)
            release(number)
            queued.delete(number)
        }
    }

    /**
     * Starts a new incarnation.
     *
     * The stations have the numbers up to [lastNumber]. If the state was restored from a backup, those may be the very
     * messages that it holds as unsent or expired. Those that this process has queued are certainly others.
     */
    fun renumber(lastNumber: Long): Renumbering {
        val doubtful = maxOf(highestSent, minOf(lastNumber, inherited))
        val (older, newer) = queued.entries().partition { (number) -> number <= doubtful }
        val unknown = older.filter { (number, entry) -> number > highestSent || !entry.isPlaceholder }
        val kept = newer.filterNot { (_, entry) -> entry.isPlaceholder }
        val formerExpiries = expiries.toMap()
        removeUpTo(highest)
        highest = 0
        highestSent = 0
        sentTo = listOf(0)
        lastChange = 0
        inherited = 0
        val moved = kept.map { (number, entry) -> number to append(entry, formerExpiries[number] ?: NEVER) }
        return Renumbering(unknown.map { (number) -> number }, moved)
    }

    private fun append(entry: Queued, expiry: Long): Long {
        val number = ++highest
        queued[number] = entry
        bytes += entry.message.size
        if (entry.ttl > 0) expiries[number] = expiry
        if (entry.message.kind.isSubscription) lastChange = number
        return number
    }

    private fun release(number: Long) {
        bytes -= queued[number]?.message?.size ?: 0
        expiries.remove(number)
    }
}
