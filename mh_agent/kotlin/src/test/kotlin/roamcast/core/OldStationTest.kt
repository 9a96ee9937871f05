package roamcast.core

import roamcast.wire.Data
import roamcast.wire.EMPTY
import kotlin.test.Test
import kotlin.test.assertContains
import kotlin.test.assertEquals
import kotlin.test.assertNotEquals
import kotlin.test.assertNull

class OldStationTest {
    private fun Device.meetOldStation() = attach { copy(lifetimes = false, proof = EMPTY) }

    @Test
    fun `an old station gets nothing, and the next station gets the outbox`() {
        val device = Device()
        device.send()
        assertEquals(emptyList(), device.meetOldStation())
        device.deliver(mailItem(1))
        assertNull(device.core.take())
        val hello = device.connect()
        assertEquals(0, hello.lastEpoch)
        assertEquals(1, device.receive(device.welcomeFor(hello)).count { it is Data })
        assertNotEquals(0, device.core.attachment.station)
        assertNull(device.core.attachment.problem)
    }

    @Test
    fun `the problem names the old station although others fail later, until it is upgraded`() {
        val device = Device()
        device.meetOldStation()
        repeat(2) { device.loseConnection() }
        assertEquals(Phase.PAUSED, device.core.attachment.phase)
        assertContains(device.core.attachment.problem.orEmpty(), "station north is too old")
        device.passToDeadline()
        device.attach()
        assertEquals(Phase.OPEN to 0, device.core.attachment.run { phase to station })
    }

    @Test
    fun `an old station's list leads to stations that the credential lacks`() {
        val device = Device(enrolled = STATIONS.take(1))
        device.meetOldStation()
        device.passToDeadline()
        device.meetOldStation()
        device.attach()
        assertEquals(Phase.OPEN, device.core.attachment.phase)
    }
}
