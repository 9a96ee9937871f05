package roamcast.core

import kotlin.math.abs

private const val ALLOWANCE_MAX = 20.0 * SECOND

/** A shorter gap before a small frame is no sign of a slow link, because a station's commit can take as long. */
private const val FRAME_GAP_MIN = 0.25 * SECOND

/** A connection's round-trip time, smoothed as in RFC 6298, and the pace at which a transfer advances. */
internal class LinkDelay {
    var roundTrip: Double? = null
        private set
    var shortest = 0.0
        private set

    /** The recent time between two fragments. */
    var gap = 0.0
        private set

    /** The longest recent time that a small frame took while an answer waited behind it. Each PONG halves it. */
    var frameGap = 0.0
    private var variation = 0.0

    /** The time to add to every timeout. */
    val allowance: Double get() = minOf((roundTrip ?: 0.0) + 4 * variation + gap, ALLOWANCE_MAX)

    fun addRoundTrip(sample: Double) {
        val smoothed = roundTrip
        if (smoothed == null) {
            shortest = sample
            variation = sample / 2
            roundTrip = sample
        } else {
            shortest = minOf(shortest, sample)
            variation += (abs(sample - smoothed) - variation) / 4
            roundTrip = smoothed + (sample - smoothed) / 8
        }
        gap /= 2
    }

    /** The estimate rises at once and falls slowly. */
    fun addGap(sample: Double) {
        gap = maxOf(sample, gap * 7 / 8)
    }

    /** Records the wait for a small frame. It counts beyond a round trip, and up to the frame's line time. */
    fun addFrameGap(waited: Double, lineTime: Double) {
        val sample = minOf(waited - shortest, lineTime)
        if (sample >= FRAME_GAP_MIN) frameGap = maxOf(frameGap, sample)
    }
}
