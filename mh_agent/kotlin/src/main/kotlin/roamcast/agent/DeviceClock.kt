package roamcast.agent

import roamcast.core.Clocks
import roamcast.core.MS
import roamcast.core.SECOND

private const val JUMP = 2 * SECOND
private const val NANOS_PER_MICRO = 1000

/**
 * A monotonic clock that includes sleep.
 *
 * `System.nanoTime` stands still while a phone sleeps. Unless the application supplies [includingSleep], a forward jump
 * of the wall clock is therefore added to it. Such a jump cannot be told from a correction of the wall clock.
 */
internal class DeviceClock(
    private val includingSleep: (() -> Long)?,
    awakeNanos: () -> Long = System::nanoTime,
    private val wallMillis: () -> Long = System::currentTimeMillis,
) {
    private val nanos = includingSleep ?: awakeNanos
    private val origin = nanos()
    private var lead = wallMillis() * MS
    private var slept = 0L

    /** Whether the latest reading has added a jump. */
    var hasJumped = false
        private set

    /** Returns the microseconds since the start, without jumps. Any thread may call this. */
    fun elapsed(): Long = (nanos() - origin) / NANOS_PER_MICRO

    /** Converts a time of [read] to one of [elapsed]. */
    fun elapsedAt(time: Long): Long = time - SECOND - slept

    fun read(): Clocks {
        val elapsed = elapsed()
        val wall = wallMillis() * MS
        val jump = wall - elapsed - lead
        lead += jump
        hasJumped = includingSleep == null && jump > JUMP
        if (hasJumped) slept += jump
        return Clocks(SECOND + elapsed + slept, wall) // the core uses the time 0 for "never yet"
    }
}
