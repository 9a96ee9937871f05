// The agent's limits and timers. Inside the core, all times are microseconds.

package roamcast.core

import kotlin.math.ceil

internal const val MS = 1000L
internal const val SECOND = 1000 * MS

/** The time of something that is not due. Adding to it would overflow. */
internal const val NEVER = Long.MAX_VALUE

internal data class Settings(
    /** The interval between pings on an idle connection. */
    val pingIdle: Long,
    /** Messages that may wait for a station. */
    val outboxEntries: Int = 1000,
    /** Bytes of bodies that may wait for a station. */
    val outboxBytes: Long = 8L shl 20,
    /** The newest idempotency keys that are remembered. Those of pending messages always are. */
    val idempotencyKeys: Int = 10_000,
    /** Live messages that may wait to be read. Beyond this, the oldest are dropped. */
    val liveInHand: Int = 1000,
    val liveInHandBytes: Long = 2L shl 20,
    /** Whether a new state may replace the one with which the host has attached before. */
    val mayTakeOver: Boolean = true,
)

/** The time for a handshake before the next station is tried too, and again for the answer to HELLO. */
internal const val ATTACH_TIMEOUT = 2 * SECOND

/** The most time that earlier timeouts add to later ones. */
internal const val BACKOFF_MAX = 120 * SECOND

/** An ACK is due after this many acknowledged bytes, or after a quarter of the window if that is less. */
internal const val ACK_BYTES = 256 shl 10

/** A station may exceed its window by this factor, because a frame holds all messages of one tick. */
internal const val WINDOW_EXCESS = 64

/** The approximate wire bytes of a frame, and of an item, without names and body. */
internal const val FRAME_OVERHEAD = 48
internal const val ITEM_OVERHEAD = 16

/** Two clocks drift apart by at most one part in this many. */
internal const val DRIFT = 10_000

/** Rounds an estimated time up to a whole microsecond. Infinity becomes [NEVER]. */
internal fun roundUp(time: Double): Long = ceil(time).toLong()

/** Adds a duration of any length that is not negative. The result is at most [NEVER]. */
internal fun Long.saturatingPlus(duration: Long): Long = if (this > NEVER - duration) NEVER else this + duration
