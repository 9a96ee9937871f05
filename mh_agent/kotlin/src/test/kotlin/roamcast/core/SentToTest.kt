package roamcast.core

import roamcast.wire.Cbor
import roamcast.wire.Data
import roamcast.wire.Hello
import roamcast.wire.Reset
import kotlin.test.Test
import kotlin.test.assertEquals

/** HELLO states how far the agent has sent to each station. */
class SentToTest {
    private val device = Device()

    private fun helloAt(slot: Int): Hello = with(device) {
        core.suspend()
        core.move(STATIONS[slot].id)
        connect()
    }

    private fun attachAt(slot: Int) = device.receive(device.welcomeFor(helloAt(slot)))

    private fun assertStated(vararg numbers: Long) = assertEquals(numbers.toList(), helloAt(1).sentTo)

    /** Restarts as after a write by release 0.6.0. */
    private fun restartWithoutField() = with(device) {
        flush()
        records["numbers"] = Cbor.encode(Cbor.decode(records.getValue("numbers")) as Map<*, *> - "sentTo")
        restart()
    }

    @Test
    fun `a message counts neither while it is queued nor after an attempt without a session`() {
        device.send()
        assertStated(0)
        assertStated(0)
    }

    @Test
    fun `each station keeps its own highest number across restarts`() {
        attachAt(2)
        device.send(count = 2)
        device.restart()
        device.send()
        assertStated(0, 0, 2)
        attachAt(1)
        device.send()
        device.restart()
        assertStated(0, 4, 2)
    }

    @Test
    fun `the number is saved together with the output that sends its message`() {
        attachAt(2)
        device.send()
        assertEquals(1, device.flush().count { it is Data })
        assertEquals(listOf(0L, 0, 1), device.load().host.outbox.sentToForHello())
    }

    @Test
    fun `acknowledged numbers and trailing zeros are left out`() {
        attachAt(2)
        device.send()
        attachAt(1)
        device.send()
        device.storeUpTo(1)
        assertStated(0, 2)
        attachAt(1)
        device.storeUpTo(2)
        assertStated(0)
    }

    @Test
    fun `a station that has taken the dialled address counts under its own slot`() {
        device.send()
        val welcome = device.welcomeFor(helloAt(1))
        device.receive(welcome.copy(stations = listOf(STATIONS[1].copy(id = "west", slot = 3))))
        assertEquals(listOf(0L, 0, 0, 1), device.core.host.outbox.sentToForHello())
    }

    @Test
    fun `a new incarnation has sent nothing`() {
        attachAt(2)
        device.send()
        restartWithoutField()
        attachAt(2)
        val hello = helloAt(1)
        assertEquals(listOf(1L, 0, 1), hello.sentTo)
        device.send()
        device.receive(Reset(hello.epoch))
        assertStated(0)
        device.restart()
        assertStated(0)
    }

    @Test
    fun `the state of an earlier release may have sent its messages to any station`() {
        attachAt(2)
        device.send(count = 2)
        restartWithoutField()
        device.send()
        assertStated(2)
        attachAt(1)
        device.restart()
        assertStated(2, 3)
    }
}
