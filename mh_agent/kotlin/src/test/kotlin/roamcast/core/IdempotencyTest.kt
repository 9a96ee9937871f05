package roamcast.core

import roamcast.agent.OutboxFullException
import roamcast.wire.Reset
import kotlin.test.Test
import kotlin.test.assertEquals
import kotlin.test.assertFailsWith
import kotlin.test.assertFalse

class IdempotencyTest {
    private val device = Device(Settings(60 * SECOND, outboxEntries = 4, idempotencyKeys = 2))

    private fun known() = listOf("a", "b", "c", "d").filter { device.outcomes.idempotencyKeys.find(it) != null }

    @Test
    fun `a call is repeated after a restart although the outbox is full`() {
        val first = device.send("a", count = 4)
        device.restart()
        assertEquals(first.copy(isRepeat = true), device.send("a"))
    }

    @Test
    fun `a call that queues nothing does not use up its key`() {
        device.send("a", count = 0)
        assertFailsWith<OutboxFullException> { device.send("a", count = 5) }
        assertFalse(device.send("a").isRepeat)
        assertEquals(1, device.core.host.outbox.size)
    }

    @Test
    fun `a key beyond the limit stays until its whole batch is stored`() {
        device.attach()
        device.send("a", count = 2)
        device.storeUpTo(1)
        for (key in listOf("b", "c")) device.send(key)
        assertEquals(listOf("a", "b", "c"), known())
        device.storeUpTo(4)
        device.send("d")
        assertEquals(listOf("c", "d"), known())
    }

    @Test
    fun `a lower limit removes the oldest records at the next start`() {
        device.attach()
        for (key in listOf("a", "b")) device.send(key)
        device.storeUpTo(2)
        device.settings = device.settings.copy(idempotencyKeys = 1)
        device.restart()
        device.flush()
        assertEquals(listOf("b"), known())
        assertEquals(1, device.records.keys.count { it.startsWith("keys/") })
    }

    @Test
    fun `a key follows the part of its batch that a new incarnation takes over`() {
        val before = device.send("a", count = 3).queued
        device.restart()
        device.receive(Reset(device.connect().epoch, lastNumber = 1))
        device.restart()
        val after = device.send("a").queued
        assertEquals(listOf(before[0], device.outcomes.numbered(1), device.outcomes.numbered(2)), after)
        assertEquals(ReceiptState.UNKNOWN, device.outcomes.find(before[0]).state)
        assertEquals(Outcome(after[2], ReceiptState.PENDING), device.outcomes.find(before[2]))
    }
}
