package roamcast.core

import kotlin.math.abs

/** An interval counts as fixed if it differs from the previous one by at most this fraction of itself. */
private const val TOLERANCE = 8

/**
 * Recognises a host that only sends at a fixed interval, such as a tracker that publishes its position every 10 s.
 *
 * The next periodic message will test the link, so the pings before it can wait. Any other message may be a request,
 * and a host that has asked for or received something must notice a dead station within seconds.
 * No message therefore counts as periodic within [pause] after any other traffic.
 */
internal class PeriodicSends(private val pause: Long) {
    /** The time at which the next periodic message is overdue; 0 if none is expected. */
    var overdueAt = 0L
        private set
    private var sentAt = 0L
    private var lastInterval = 0L
    private var pausedUntil = 0L

    /** Records a durable message of this host. The messages of one tick count as one. */
    fun sent(now: Long) {
        val interval = now - sentAt
        if (interval == 0L) return
        val slack = interval / TOLERANCE
        when {
            abs(interval - lastInterval) > slack -> interrupt(now)
            now >= pausedUntil -> overdueAt = now + interval + slack
        }
        sentAt = now
        lastInterval = interval
    }

    /** Records other traffic, which lasts until this time. */
    fun interrupt(until: Long) {
        overdueAt = 0
        pausedUntil = maxOf(pausedUntil, until.saturatingPlus(pause))
    }
}
