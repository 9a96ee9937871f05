package roamcast.agent

import kotlin.test.Test
import kotlin.test.assertEquals
import kotlin.test.assertTrue

class DeviceClockTest {
    private var nanos = -5_000_000_000L
    private var wallMillis = 1_800_000_000_000L

    /** Returns the microseconds by which the clock advances, and whether it has jumped. */
    private fun DeviceClock.step(awakeMillis: Long, wallStep: Long): Pair<Long, Boolean> {
        val before = read().now
        assertTrue(before > 0)
        nanos += awakeMillis * 1_000_000
        wallMillis += wallStep
        return read().now - before to hasJumped
    }

    @Test
    fun `only a large forward jump of the wall clock counts as sleep`() {
        val clock = DeviceClock(null, { nanos }, { wallMillis })
        assertEquals(60_000_000L to true, clock.step(1, 60_000))
        assertEquals(1000L to false, clock.step(1, 1500))
        assertEquals(1000L to false, clock.step(1, -60_000))
    }

    @Test
    fun `the application's clock is not corrected`() {
        val clock = DeviceClock({ nanos }, wallMillis = { wallMillis })
        assertEquals(1000L to false, clock.step(1, 60_000))
    }
}
