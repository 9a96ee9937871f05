package roamcast.core

import roamcast.wire.countedSize

/** The time without a delivery or an acknowledgement after which a stopped delivery is reported. */
private const val BLOCKED_AFTER = 30 * SECOND

/** An event that is on its way to a reader, or that a reader has. */
internal class Taken(val delivery: Delivery, isRedelivered: Boolean) {
    /** Whether the application may have seen it. A reader sets this when it passes the event on. */
    @Volatile
    var wasSeen = isRedelivered

    /** Whether it has expired before a reader could pass it on. */
    var isSkipped = false

    /** The end of its lifetime or deadline, by a clock of the reader's choice. */
    var expiresAt = NEVER

    val isLive: Boolean get() = delivery is Delivery.OfLive
}

/**
 * The events that the application has not finished. It acknowledges each by itself, in any order.
 *
 * The stream's acknowledgement is cumulative. It moves to the newest finished event, and the unfinished ones before
 * that are parked in the same transaction. After a crash, exactly the unfinished events therefore come again.
 */
internal class Acknowledgements(private val core: Core) {
    private val context = core.context
    private val inbox = core.host.inbox
    val parking = Parking(context.state)

    /** The number of the newest event that has left the inbox. */
    var newest = 0L
        private set

    /** The unfinished events that the stream's acknowledgement has not passed, by number, ascending. */
    private val unparked = LinkedHashMap<Long, Delivery>()

    /** The events that come before any new one, in order: those of an earlier run, and those that were given back. */
    private val returned = parking.events.values.mapTo(ArrayDeque()) { Taken(it, isRedelivered = true) }
    private var progressAt = 0L
    private var checkedAt = 0L

    /** The number of unfinished events that wait for a reader. */
    val waiting: Int get() = returned.count { !it.isLive }

    /** The number of unfinished events that the application has. */
    val held: Int get() = unparked.size + parking.events.size - waiting

    val oldest: Delivery? get() = parking.events.values.firstOrNull() ?: unparked.values.firstOrNull()

    /** The time at which a session must call [runTimers], and at which [isBlocked] may become true by itself. */
    val nextDeadline: Long get() = if (oldest == null) NEVER else maxOf(progressAt, checkedAt) + BLOCKED_AFTER

    /** Whether unacknowledged events have long stopped the delivery. */
    val isBlocked: Boolean
        get() {
            val session = core.session ?: return false
            if (context.now < progressAt + BLOCKED_AFTER || returned.isNotEmpty()) return false
            val (entries, bytes) = inWindow()
            return isSaturated || (entries > 0 && session.isWindowFull(entries, bytes))
        }

    /** Whether no new event may be delivered. The window is no bound, because each session grants a new one. */
    private val isSaturated: Boolean
        get() {
            val window = core.session?.welcome?.windowEntries ?: return parking.isFull
            return parking.isFull || unparked.size + parking.events.size - PARKED_EVENTS_MAX >= window
        }

    fun runTimers() {
        val session = core.session
        if (session == null || context.now < nextDeadline) return
        checkedAt = context.now
        val (entries, bytes) = inWindow()
        if (entries > 0 && session.isWindowTight(entries, bytes)) session.probe()
    }

    fun isFinishedThrough(number: Long): Boolean = (oldest?.number ?: NEVER) > number

    /** Returns up to [limit] events. Each stays unfinished until [acknowledge], unless it is live. */
    fun take(limit: Int): List<Taken> {
        val batch = buildList { while (size < limit) add(next() ?: break) }
        if (batch.any { !it.isLive }) progressAt = context.now
        // Behind one unfinished event, skipped entries could fill the window, and no later event would come to pass it.
        if (batch.isEmpty() && unparked.isNotEmpty() && inbox.holdsSkipped) passThrough(newest)
        return batch
    }

    /** Finishes these events. One that is live or already finished is ignored. */
    fun acknowledge(deliveries: List<Delivery>) {
        var last = 0L
        for (delivery in deliveries) {
            if (delivery is Delivery.OfLive) continue
            val wasUnparked = unparked.remove(delivery.number) != null
            if (wasUnparked) last = maxOf(last, delivery.number)
            if (wasUnparked || parking.release(delivery.number)) progressAt = context.now
        }
        returned.retainAll(::isDue)
        if (last > 0) passThrough(last)
    }

    /** Passes the only reader's last batch to the next reader. Nobody may be working on it. */
    fun giveBack(batch: List<Taken>) {
        returned.addAll(0, batch.filter(::isDue))
    }

    /** Drops an event that has expired. */
    fun skip(taken: Taken) {
        taken.isSkipped = true
        if (taken.isLive) {
            inbox.live.given--
            inbox.live.expired++
        } else {
            acknowledge(listOf(taken.delivery))
        }
    }

    private fun next(): Taken? {
        while (returned.isNotEmpty()) {
            if (isInDoubt(returned.first().delivery)) return null
            val first = returned.removeAt(0)
            if (hasExpired(first.delivery)) skip(first) else return first
        }
        val (delivery, isRedelivered) = (if (isSaturated) null else core.take()) ?: return null
        if (delivery !is Delivery.OfLive) {
            newest = delivery.number
            unparked[newest] = delivery
        }
        return Taken(delivery, isRedelivered)
    }

    /**
     * Returns the messages and bytes that the station's window counts. The oldest pack counts as one message.
     *
     * The window of a new session does not count the entries of an earlier one, except for a wildcard's pages.
     */
    private fun inWindow(): Pair<Int, Long> {
        val items = unparked.values.filterIsInstance<Delivery.OfItem>()
            .filter { it.entry.epoch == inbox.cursor.epoch || it.entry.transfer != null }
        val uncounted = items.firstOrNull()?.let { minOf(it.entry.behind, items.size - 1) } ?: 0
        return items.size - uncounted to items.sumOf { countedSize(it.item.body, it.item.properties).toLong() }
    }

    /** A live message is delivered at most once, so it is due only if no reader has passed it on. */
    private fun isDue(taken: Taken) = with(taken) {
        if (isLive) !wasSeen && !isSkipped else delivery.number in unparked || delivery.number in parking.events
    }

    private fun passThrough(last: Long) {
        for (delivery in unparked.values.takeWhile { it.number <= last }) {
            unparked.remove(delivery.number)
            parking.park(delivery)
        }
        inbox.acknowledge(last)
    }

    private fun hasExpired(delivery: Delivery) = when (delivery) {
        is Delivery.OfItem -> inbox.clock.hasExpired(delivery.item, context.now)
        is Delivery.OfLive -> context.now > delivery.deadline
        is Delivery.OfNotice -> false
    }

    /** Whether only a reading of the station's clock can tell that a message is current. A new run has no reading. */
    private fun isInDoubt(delivery: Delivery) = when {
        delivery !is Delivery.OfItem || delivery.item.expires == 0L -> false
        hasExpired(delivery) -> inbox.clock.isInDoubt
        else -> delivery.number < 0 && inbox.clock.at(context.now) == 0L
    }
}
