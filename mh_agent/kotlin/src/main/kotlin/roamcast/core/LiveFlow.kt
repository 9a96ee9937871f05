// Congestion control for live messages, which have no window. The buffers on the way can hold minutes of them.

package roamcast.core

private const val PROBE_INTERVAL = SECOND
private const val QUEUE_DELAY_MAX = SECOND

/** Traffic that is too little to start a probe or a pause: under a second of line time at 10 kbit/s. */
private const val NEGLIGIBLE_BYTES = 1024

/** A wait until the link's queues have emptied, which the answer to a later PING shows. */
internal class PingBarrier {
    private var pongsLeft = 0

    val isPending: Boolean get() = pongsLeft > 0

    /** The answer to an outstanding PING does not count, because that was sent too early. */
    fun start(isPingOutstanding: Boolean) {
        pongsLeft = if (isPingOutstanding) 2 else 1
    }

    /** Counts a PONG. Returns whether it passes the barrier. */
    fun ponged(): Boolean = isPending && --pongsLeft == 0
}

/** A PING goes among outgoing live messages every second. While its answer is late, further ones are dropped. */
internal class LiveUplink(private var pingedAt: Long) {
    val barrier = PingBarrier()

    /** The live traffic since the last PING. */
    var bytes = 0L
    private var waitingSince: Long? = null

    fun isProbeDue(now: Long): Boolean = bytes >= NEGLIGIBLE_BYTES && now - pingedAt >= PROBE_INTERVAL

    fun pinged(now: Long) {
        pingedAt = now
        waitingSince = now
        bytes = 0
    }

    /** Restarts the measurement, because a download explains why the answer is late. */
    fun downloadAdvanced(now: Long) {
        if (waitingSince != null) waitingSince = now
    }

    fun ponged(now: Long, shortestRoundTrip: Double) {
        if (!barrier.ponged() && isCongested(now, shortestRoundTrip)) barrier.start(isPingOutstanding = false)
        waitingSince = null
    }

    fun isCongested(now: Long, shortestRoundTrip: Double): Boolean {
        val isLate = now - (waitingSince ?: now) > shortestRoundTrip + QUEUE_DELAY_MAX
        return barrier.isPending || (isLate && bytes >= NEGLIGIBLE_BYTES)
    }
}
