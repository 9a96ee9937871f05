package roamcast.core

private const val TIMEOUTS_TO_WAIT = 3

/** The time by which a slow period outlasts its last sign. */
private const val SLOW_PERIOD = 30 * SECOND

/**
 * Waits longer for answers while no station is quick. If every station needs 4 s for a commit, the usual timeouts end
 * each attempt before its WELCOME.
 *
 * One ailing station causes at most two timeouts of established connections in a row: in the session, and in the
 * redial. The third shows that moving on does not help. A host with fewer stations waits sooner. Timeouts count within
 * a slow period, which each of them and each late answer prolongs.
 */
internal class Patience(private val context: Context) {
    /** The number of stations that the host knows. */
    var stations = TIMEOUTS_TO_WAIT
    private var timeouts = 0
    private var until = -1L
    private var wasBlocked = false

    /** The timeouts beyond those from which the agent waits longer; negative until then. */
    private val surplus get() = timeouts - minOf(stations, TIMEOUTS_TO_WAIT)

    /** Returns the time to add to the timeout of a request that was made at [askedAt]. */
    fun extra(askedAt: Double): Long {
        if (surplus < 0 || askedAt > until) return 0
        return if (wasBlocked) SLOW_PERIOD else minOf(SLOW_PERIOD shl minOf(surplus + 1, 16), BACKOFF_MAX)
    }

    /** Records that an established connection was given up. More time would not help at a station that is blocked. */
    fun timedOut(askedAt: Double, isBlocked: Boolean = false) {
        if (askedAt > until) timeouts = 0
        timeouts++
        wasBlocked = isBlocked
        until = context.now + SLOW_PERIOD
    }

    /** Records an answer, and returns whether it was prompt. A late one prolongs the slow period. */
    fun answered(askedAt: Double, roundTrip: Double): Boolean {
        val isPrompt = context.now - askedAt <= ATTACH_TIMEOUT + roundTrip
        if (!isPrompt && askedAt <= until) until = context.now + SLOW_PERIOD
        return isPrompt
    }

    /** Unlike a PONG, a WELCOME follows a commit. A prompt one ends the slow period, and a late one counts after two timeouts. */
    fun welcomed(dialledAt: Double, roundTrip: Double) {
        when {
            answered(dialledAt, roundTrip) -> reset()
            surplus < 0 && timeouts > 1 -> timeouts++
        }
    }

    fun reset() {
        until = -1
    }
}
