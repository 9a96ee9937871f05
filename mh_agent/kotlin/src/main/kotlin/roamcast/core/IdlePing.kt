package roamcast.core

/** A shortened interval doubles after this long, so that a false alarm does not cost battery for ever. */
private const val RECOVERY = 3600 * SECOND

/**
 * The interval between pings on an idle connection. It shrinks behind a NAT or proxy that drops idle connections. The
 * evidence is a connection that was lost after an idle period, while a new one to the same station works at once.
 */
internal class IdlePing(private val configured: Double) {
    private class Loss(val station: Int, val at: Long, val idle: Double)

    var interval = configured
        private set
    private var longest = configured
    private var changedAt = 0L
    private var loss: Loss? = null

    /** Applies the group's limit; 0 for none. */
    fun limit(limit: Double) {
        val allowed = if (limit > 0) minOf(limit, configured) else configured
        interval = if (interval == longest) allowed else minOf(interval, allowed)
        longest = allowed
    }

    fun connectionLost(station: Int, at: Long, idle: Double) {
        loss = Loss(station, at, idle)
    }

    fun attached(station: Int, connectingSince: Long) {
        val lost = loss ?: return
        loss = null
        if (lost.station != station || connectingSince - lost.at >= ATTACH_TIMEOUT) return
        val shortest = (configured / 8).coerceIn(1.0 * SECOND, 15.0 * SECOND)
        val shorter = maxOf(shortest, lost.idle / 3)
        if (lost.idle <= shortest || shorter >= interval) return
        interval = shorter
        changedAt = connectingSince
    }

    fun answered(now: Long) {
        if (now - changedAt < RECOVERY) return
        interval = minOf(2 * interval, longest)
        changedAt = now
    }

    /** Returns to the configured interval, because the host is on another network. */
    fun reset() {
        interval = longest
        loss = null
    }
}
