// The agent's two views of its station's clock. Neither reads the device's wall clock.

package roamcast.core

import roamcast.wire.Item

/**
 * An estimate of the station's wall clock, for lifetimes. It lags by the delay of the fastest reading, so a message
 * never expires early. A slower reading replaces that one only after drift, or if the station's clock was set back.
 */
internal class StationClock {
    /** Set while the estimate may be ahead. A reading settles that. */
    var isInDoubt = false
    private var offset: Long? = null
    private var readAt = 0L
    private var jumpedAt = 0L

    /** The monotonic clock may have gained time that did not pass. Only a reading that is asked for later can tell. */
    fun jumped(now: Long) {
        isInDoubt = true
        jumpedAt = now
    }

    fun open(now: Long, reading: Long) {
        offset = null
        observe(now, reading, askedAt = now)
    }

    /** Records a reading, unless it is 0, that the station took between [askedAt] and [now]. */
    fun observe(now: Long, reading: Long, askedAt: Long) {
        isInDoubt = askedAt < jumpedAt
        if (reading == 0L) return
        val known = offset?.minus((now - readAt) / DRIFT)
        offset = known?.takeIf { it in (reading - now)..(reading - askedAt) } ?: (reading - now)
        readAt = now
    }

    /** Returns 0 if no station has reported its clock. */
    fun at(now: Long): Long = offset?.saturatingPlus(now) ?: 0

    fun hasExpired(item: Item, now: Long): Boolean = item.expires in 1..at(now)
}

/**
 * The timestamps of topic messages in a session with a resume token. A message that is resent after a failover enters
 * the log twice. If each station stamped its own copy, a late one could replace a newer retained message.
 */
internal class Timestamps(incarnation32: Long) {
    /** The incarnation spreads the hosts that follow the same clock, which makes equal timestamps rare. */
    private val spread = incarnation32 % 256
    private var latest = 0L
    private var offset = 0L

    fun setWallClock(now: Long, reading: Long) {
        offset = reading - now
    }

    /** Makes later timestamps exceed [clock]. */
    fun follow(clock: Long) {
        latest = maxOf(latest, clock.saturatingPlus(spread))
    }

    fun next(now: Long): Long {
        latest = maxOf(latest.saturatingPlus(1), offset.saturatingPlus(now))
        return latest
    }
}
