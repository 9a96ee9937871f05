package roamcast.core

import roamcast.wire.Data
import roamcast.wire.Ping
import roamcast.wire.Pong
import roamcast.wire.Wait
import kotlin.test.Test
import kotlin.test.assertEquals
import kotlin.test.assertIs
import kotlin.test.assertNull
import kotlin.test.assertTrue

class ClocksTest {
    private val device = Device()

    private fun sentLifetime() = device.attach().filterIsInstance<Data>().single().lifetime

    @Test
    fun `the fastest reading counts until the station's clock is set back`() {
        val clock = StationClock()
        clock.open(now = 0, reading = 100 * SECOND)
        clock.observe(now = 10 * SECOND, reading = 108 * SECOND, askedAt = 7 * SECOND)
        assertEquals(110 * SECOND - 10 * SECOND / DRIFT, clock.at(10 * SECOND))
        clock.observe(now = 20 * SECOND, reading = 50 * SECOND, askedAt = 19 * SECOND)
        assertEquals(50 * SECOND, clock.at(20 * SECOND))
    }

    @Test
    fun `timestamps rise although the station's clock is set back`() {
        val timestamps = Timestamps(incarnation32 = 0xffff_ffff)
        timestamps.setWallClock(now = 0, reading = 1000)
        assertEquals(1005, timestamps.next(5))
        timestamps.setWallClock(now = 5, reading = 10)
        assertEquals(1006, timestamps.next(6))
        timestamps.follow(2000)
        assertEquals(2256, timestamps.next(7))
    }

    @Test
    fun `a jump of the device's clock expires no received message`() {
        val reading = device.wall
        device.attach()
        device.deliver(mailItem(1).copy(expires = reading + 60 * SECOND))
        device.pass(3600 * SECOND, hasJumped = true)
        assertNull(device.core.take())
        assertIs<Ping>(device.flush().single())
        device.receive(Pong(sent = 0, safe = 0, passed = emptyList(), reading + SECOND))
        assertIs<Delivery.OfItem>(device.core.take()?.delivery)
    }

    @Test
    fun `reports replace the pings between them, until the host asks something`() {
        var number = 0L
        fun pingsAfterMessage(seconds: Int): Int {
            device.send()
            device.storeUpTo(++number)
            return (1..seconds).count {
                device.pass(SECOND)
                val isPinged = device.flush().any { it is Ping }
                if (isPinged) device.receive(Pong(sent = -1, safe = 0, passed = emptyList(), device.wall))
                isPinged
            }
        }
        device.settings = Settings(240 * SECOND)
        device.restart()
        device.attach()
        repeat(6) { pingsAfterMessage(10) }
        assertEquals(3, (1..9).sumOf { pingsAfterMessage(10) })
        pingsAfterMessage(2)
        assertEquals(3, pingsAfterMessage(10))
    }

    @Test
    fun `a slow download without fragments survives a stall`() {
        fun timeoutAfterFrame(gap: Long): Long = with(Device()) {
            attach()
            send()
            flush()
            pass(gap)
            deliver(mailItem(1).copy(body = ByteArray(1_500)))
            val start = core.context.now
            while (flush().none { it is Ping }) passToDeadline()
            core.host.liveness.overAt - start
        }
        assertEquals(3 * SECOND, timeoutAfterFrame(SECOND / 5))
        assertEquals(7 * SECOND, timeoutAfterFrame(SECOND / 2))
    }

    @Test
    fun `a lifetime runs while the process does not`() {
        device.send(ttl = 60 * SECOND)
        device.wall += 45 * SECOND
        device.restart()
        assertEquals(15 * SECOND, sentLifetime())
    }

    @Test
    fun `a wall clock that is set back does not lengthen a lifetime`() {
        device.send(ttl = 60 * SECOND)
        device.wall = -SECOND
        device.restart()
        assertEquals(60 * SECOND, sentLifetime())
    }

    @Test
    fun `the longest durations do not overflow`() {
        device.send(ttl = Long.MAX_VALUE)
        assertEquals(NEVER, device.core.nextDeadline)
        device.restart()
        assertEquals(NEVER - device.core.context.now, sentLifetime())
        device.receive(Pong(sent = -1, safe = 0, passed = emptyList(), pingMax = Long.MAX_VALUE))
        device.receive(Wait("busy", station = 0, since = 0, remaining = Long.MAX_VALUE))
        assertEquals(NEVER, device.core.host.liveness.overAt)
        assertTrue(device.core.nextDeadline > device.core.context.now)
    }

    @Test
    fun `the pause stays at its longest after many failed rounds`() {
        device.core.resume()
        val pauses = List(100) {
            repeat(STATIONS.size) { device.loseConnection() }
            (device.core.nextDeadline - device.core.context.now).also(device::pass)
        }
        assertTrue(pauses.drop(4).all { it in 7 * SECOND..8 * SECOND }, "$pauses")
    }
}
