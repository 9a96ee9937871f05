package roamcast.core

import roamcast.agent.StateException
import roamcast.wire.Cbor
import roamcast.wire.Data
import roamcast.wire.EMPTY
import roamcast.wire.EndedSubscription
import roamcast.wire.Kind
import roamcast.wire.MessageKey
import roamcast.wire.Pong
import roamcast.wire.Properties
import kotlin.test.Test
import kotlin.test.assertContains
import kotlin.test.assertContentEquals
import kotlin.test.assertEquals
import kotlin.test.assertFailsWith
import kotlin.test.assertFalse
import kotlin.test.assertIs

class StateTest {
    private val device = Device()

    private fun refusalOf(records: Records) = assertFailsWith<StateException> { device.load(records) }.message

    /** Returns a state with rows in most tables. */
    private fun busyRecords(): Records = with(device) {
        send(ttl = 1)
        pass(SECOND)
        attach { copy(ended = listOf(EndedSubscription(0, 1, "news"))) }
        deliver(mailItem(2))
        deliver(mailItem(3).copy(kind = Kind.ONLINE))
        core.host.inbox.acknowledge(generateSequence(core::take).last().delivery.number)
        send("key", count = 2)
        flush()
        records
    }

    @Test
    fun `a restart keeps the identity and the outbox in its order`() {
        val properties = Properties(mapOf("b" to "é", "a" to ""), MessageKey("bob", 0xffff_ffff, 3))
        device.core.submit(List(30) { Outgoing(Kind.MAIL, "bob", byteArrayOf(it.toByte()), properties) }, ttl = 0)
        val first = device.connect()
        device.restart()
        val second = device.connect()
        assertEquals(first.incarnation to first.epoch + 1, second.incarnation to second.epoch)
        assertEquals(0xffff_fffe, device.core.host.identity.incarnation32)
        val sent = device.receive(device.welcomeFor(second)).filterIsInstance<Data>()
        assertEquals(List(30) { it.toByte() to properties }, sent.map { it.body.single() to it.properties })
    }

    @Test
    fun `opening an unchanged state writes nothing`() {
        busyRecords()
        device.core.suspend()
        device.restart()
        assertEquals(emptyMap(), device.core.flush().changes)
    }

    @Test
    fun `a proof is saved only with another change`() {
        device.attach()
        device.receive(Pong(sent = -1, safe = 0, passed = emptyList(), proof = byteArrayOf(8)))
        assertContentEquals(byteArrayOf(7), device.load().host.identity.proof)
        device.send()
        device.restart()
        assertContentEquals(byteArrayOf(8), device.connect().proof)
    }

    @Test
    fun `a later format is refused before any other record is read`() {
        assertContains(refusalOf(mapOf("format" to Cbor.encode(3), "owner" to EMPTY)), "format 3, from a later release")
    }

    @Test
    fun `an unknown record is left alone`() {
        val changes = device.load(busyRecords() + ("later/1" to EMPTY)).flush().changes
        assertFalse("later/1" in changes)
    }

    @Test
    fun `the state of another host is refused`() {
        val records = busyRecords()
        assertContains(assertFailsWith<StateException> { device.load(records, "bob") }.message, "belongs to anna")
    }

    @Test
    fun `a missing record is damage`() {
        val records = busyRecords()
        for (name in records.keys.filter { '/' !in it } + listOf("outbox/2", "outbox/3")) {
            assertContains(refusalOf(records - name), "the state is damaged", message = name)
        }
    }

    @Test
    fun `a record that is cut short or has another type is named`() {
        val records = busyRecords()
        val tables = records.keys.filter { '/' in it }.mapTo(HashSet()) { it.substringBefore('/') }
        assertEquals(setOf("outbox", "failed", "keys", "proof", "ended", "presence", "unstable"), tables)
        for ((name, value) in records) {
            for (wrong in listOf(value.copyOf(value.size - 1), Cbor.encode(true), Cbor.encode(mapOf("a" to 1)))) {
                assertContains(refusalOf(records + (name to wrong)), "its record $name cannot be read")
            }
        }
    }

    @Test
    fun `a flipped bit causes no other error than StateException`() {
        val records = busyRecords()
        for ((name, value) in records) {
            for (at in value.indices) {
                val flipped = value.copyOf().also { it[at] = (it[at].toInt() xor (1 shl at % 8)).toByte() }
                runCatching { device.load(records + (name to flipped)) }.onFailure { assertIs<StateException>(it) }
            }
        }
    }

    @Test
    fun `a failure that is no longer saved does not count as stored`() {
        device.settings = device.settings.copy(outboxEntries = 1001)
        device.restart()
        val messages = device.send(count = 1001, ttl = 1).queued
        device.pass(SECOND)
        device.attach()
        device.storeUpTo(1001)
        device.restart()
        val states = messages.take(2).map { device.outcomes.find(it).state }
        assertEquals(listOf(ReceiptState.UNKNOWN, ReceiptState.EXPIRED), states)
    }
}
