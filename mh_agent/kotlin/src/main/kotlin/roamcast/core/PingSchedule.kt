package roamcast.core

private const val ACTIVE_PERIOD = 30 * SECOND
private const val LONE_EXCHANGE = 3 * SECOND

/**
 * The time of the next PING: every few seconds while something is unacknowledged and once after traffic, otherwise at
 * the idle interval. A host with a resume token keeps pinging for a while after traffic, because it can fail over.
 *
 * A lone exchange, a few messages after a quiet period, causes no PING, which would keep a phone's radio awake.
 */
internal class PingSchedule(private val context: Context, private val hasToken: () -> Boolean) {
    val idle = IdlePing(context.settings.pingIdle.toDouble())
    var at = NEVER
        private set
    private val periodicSends = PeriodicSends(ACTIVE_PERIOD)
    private var isActive = false
    private var trafficAt = -NEVER
    private var exchangeAt = -NEVER
    private var expectsUntil = 0L

    /** Returns the time of the next PING while no message is unconfirmed. A periodic message may replace it. */
    fun whenConfirmed(lastPingAt: Double) = postponed(periodicSends.overdueAt, lastPingAt)

    fun open() {
        isActive = false
        postpone()
        recordTraffic()
    }

    /** Applies the group's limit on the idle interval; 0 for none. */
    fun limitIdle(seconds: Long) {
        idle.limit(seconds.toDouble() * SECOND)
        at = minOf(at, nextIdle)
    }

    fun recordTraffic() {
        periodicSends.interrupt(context.now)
        prolong()
    }

    fun recordReceived() {
        periodicSends.interrupt(context.now)
        recordMessage()
    }

    fun recordSent() {
        if (hasToken()) periodicSends.sent(context.now)
        recordMessage()
    }

    /** Records an acknowledgement in either direction. It prolongs traffic, but starts none. */
    fun recordAnswer() {
        if (!isQuiet) prolong()
    }

    fun expectMessages(duration: Long) {
        expectsUntil = maxOf(expectsUntil, context.now.saturatingPlus(duration))
        periodicSends.interrupt(expectsUntil)
        activate()
    }

    fun pinged(hasUnacknowledged: Boolean) {
        isActive = hasUnacknowledged || (hasToken() && !isQuiet) || context.now < expectsUntil
        postpone()
    }

    /** Restarts the interval without a PING. */
    fun skip(lastPingAt: Double) {
        if (context.now >= expectsUntil) at = postponed(nextActive, lastPingAt)
    }

    /** Sets the next PING one interval from now. */
    fun postpone() {
        at = if (isActive) minOf(nextActive, nextIdle) else nextIdle
    }

    /** One PING still leaves per active period, because only a PONG has the station's clock and `safe`. */
    private fun postponed(until: Long, lastPingAt: Double): Long {
        val latest = roundUp(lastPingAt + minOf(ACTIVE_PERIOD.toDouble(), idle.interval))
        return maxOf(at, minOf(until, latest))
    }

    /** Counts a durable message as traffic, unless it belongs to a lone exchange. */
    private fun recordMessage() {
        if (isQuiet) {
            if (context.now >= exchangeAt + ACTIVE_PERIOD) exchangeAt = context.now
            if (context.now <= exchangeAt + LONE_EXCHANGE) return
        }
        prolong()
    }

    private fun prolong() {
        trafficAt = context.now
        activate()
    }

    private fun activate() {
        isActive = true
        at = minOf(at, nextActive)
    }

    private val nextActive get() = context.now + (if (hasToken()) 3 else 5) * SECOND

    private val nextIdle get() = roundUp(context.now + idle.interval)

    private val isQuiet get() = context.now >= trafficAt + ACTIVE_PERIOD
}
