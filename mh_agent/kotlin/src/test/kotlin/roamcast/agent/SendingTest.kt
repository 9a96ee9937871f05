package roamcast.agent

import kotlinx.coroutines.awaitAll
import kotlinx.coroutines.flow.first
import kotlinx.coroutines.job
import roamcast.wire.BODY_BYTES_MAX
import roamcast.wire.Data
import roamcast.wire.LiveData
import roamcast.wire.Reset
import kotlin.test.Test
import kotlin.test.assertEquals
import kotlin.test.assertFailsWith
import kotlin.test.assertFalse
import kotlin.test.assertIs
import kotlin.test.assertNotEquals
import kotlin.test.assertTrue
import kotlin.time.Duration
import kotlin.time.Duration.Companion.milliseconds
import kotlin.time.Duration.Companion.minutes
import kotlin.time.Duration.Companion.seconds

class SendingTest {
    @Test
    fun `a message is neither confirmed nor sent before it is durable`() = agentTest {
        val agent = attached()
        store.hold()
        val sending = begin { agent.send("bob", "hello") }
        until { store.isWriting }
        assertTrue(sending.isActive)
        assertEquals(emptyList(), station.stored)
        store.release()
        assertEquals(ReceiptState.STORED, sending.await().await())
        assertEquals(listOf("hello"), station.stored)
    }

    @Test
    fun `calls during a write keep their order and share the next one`() = agentTest {
        val agent = open(suspended = true)
        store.commits.set(0)
        store.hold()
        begin { agent.send("bob", "0") }
        until { store.isWriting }
        val calls = (1..50).map { begin { agent.send("bob", "$it") } }
        store.release()
        calls.awaitAll()
        assertEquals(2, store.commits.get())
        agent.resume()
        assertTrue(agent.flush())
        assertEquals((0..50).map { "$it" }, station.stored)
    }

    @Test
    fun `the caller may reuse its array and its map`() = agentTest {
        val agent = open(suspended = true)
        val body = "a".toByteArray()
        val headers = mutableMapOf("kind" to "job")
        begin { agent.send("bob", body, headers) }
        begin { agent.sendMany("bob", listOf(body), headers) }
        body.fill(0)
        headers.clear()
        agent.resume()
        agent.flush()
        assertEquals(listOf("a", "a"), station.stored)
        assertTrue(station.frames.filterIsInstance<Data>().all { it.properties?.headers == mapOf("kind" to "job") })
    }

    @Test
    fun `a cancelled send can be repeated with its key`() = atEveryPoint { point ->
        val agent = attached()
        val wasCancelled = cancelAt(point) { agent.send("bob", "once", idempotencyKey = "k").await() }
        val receipt = agent.send("bob", "once", idempotencyKey = "k")
        assertEquals(point > 0, receipt.repeated)
        assertEquals(ReceiptState.STORED, receipt.await())
        assertEquals(listOf("once"), station.stored)
        wasCancelled
    }

    @Test
    fun `a coroutine that is already cancelled queues nothing`() = agentTest {
        val agent = open(suspended = true)
        begin {
            coroutineContext.job.cancel()
            agent.send("bob", "late")
        }.join()
        assertEquals(emptyList(), agent.receipts())
    }

    @Test
    fun `receipts and keys outlive a restart`() = agentTest {
        val first = open(suspended = true).use { it.send("bob", "hello", idempotencyKey = "k") }
        assertEquals(ReceiptState.PENDING, first.await())
        val agent = open(suspended = true)
        assertEquals(listOf(first.key), agent.receipts().map { it.key })
        val found = agent.receipt(MessageKey.parse(first.key.toString()))
        assertTrue(agent.send("bob", "hello", idempotencyKey = "k").repeated)
        agent.resume()
        assertEquals(ReceiptState.STORED, found.await())
        assertEquals(listOf("hello"), station.stored)
    }

    @Test
    fun `every observer sees a receipt change`() = agentTest {
        val agent = open(suspended = true)
        val receipt = agent.send("bob", "hello")
        val shown = begin { receipt.states.first { it != ReceiptState.PENDING } }
        val observers = List(2) { begin { buildList { agent.receiptChanges.collect { add(it.key to it.state) } } } }
        agent.resume()
        assertEquals(ReceiptState.STORED, shown.await())
        agent.close()
        observers.forEach { assertEquals(listOf(receipt.key to ReceiptState.STORED), it.await()) }
    }

    @Test
    fun `a receipt follows its message into a new incarnation`() = agentTest {
        val agent = open(suspended = true)
        val receipt = agent.send("bob", "hello")
        val key = receipt.key
        station.nextAnswer = { Reset(it.epoch) }
        agent.resume()
        assertEquals(ReceiptState.STORED, receipt.await())
        assertNotEquals(key, receipt.key)
        assertIs<StateLost>(agent.backlog().single())
    }

    @Test
    fun `a message expires while the device sleeps`() = agentTest {
        val agent = open(suspended = true)
        val receipt = agent.send("bob", "soon", ttl = 10.minutes)
        sleep(11.minutes)
        agent.resume()
        assertEquals(ReceiptState.EXPIRED, receipt.await())
        assertFalse("soon" in station.stored)
    }

    @Test
    fun `a live message is dropped without a session or after its deadline behind a write`() = agentTest {
        val agent = open(suspended = true)
        assertEquals("not-attached", agent.send("bob", "1", deadline = 1.seconds).reason)
        agent.resume()
        agent.reaches(LinkState.OPEN)
        station.isSilent = true
        store.hold()
        begin { agent.send("bob", "durable") }
        until { store.isWriting }
        val late = begin { agent.send("bob", "2", deadline = 100.milliseconds) }
        sleep(200.milliseconds)
        store.release()
        assertEquals(ReceiptState.DROPPED, late.await().state)
        assertEquals(2, agent.status.value.live.dropped)
        assertTrue(station.frames.none { it is LiveData })
    }

    @Test
    fun `invalid calls queue nothing and leave the agent working`() = agentTest {
        val agent = open(suspended = true, outboxEntries = 2)
        for (host in listOf("", "é".repeat(33), "\ud800")) {
            assertFailsWith<BadAddresseeException> {
                agent.send(host, "")
            }
        }
        for (topic in listOf("", "a\n", "a\u200b")) assertFailsWith<BadAddresseeException> { agent.subscribe(topic) }
        for (headers in listOf(mapOf("" to ""), mapOf("a" to "x".repeat(8192)), (0..64).associate { "$it" to "" })) {
            assertFailsWith<BadHeadersException> { agent.broadcast("", headers) }
        }
        for (ttl in listOf(Duration.ZERO, Duration.INFINITE)) {
            assertFailsWith<IllegalArgumentException> { agent.broadcast("", ttl = ttl) }
        }
        assertFailsWith<IllegalArgumentException> { agent.broadcast("", idempotencyKey = "") }
        assertFailsWith<IllegalArgumentException> { agent.publish("t", "", retain = true, deadline = 1.seconds) }
        assertFailsWith<IllegalArgumentException> { agent.receipt(MessageKey("bob", 1, 1)) }
        assertFailsWith<MessageTooLargeException> { agent.broadcast(ByteArray(BODY_BYTES_MAX + 1)) }
        assertFailsWith<OutboxFullException> { agent.broadcastMany(List(3) { ByteArray(1) }) }
        assertFailsWith<UnknownStationException> { agent.move("s9") }
        assertEquals(emptyList(), agent.broadcastMany(emptyList(), idempotencyKey = "k"))
        assertEquals(1, agent.publish("vans 🚚", "", idempotencyKey = "k").key?.number)
    }

    @Test
    fun `a key has the text form of the other agents`() {
        val key = MessageKey("ada", 0xffff_ffffL, 7)
        assertEquals("ada/4294967295/7", key.toString())
        assertEquals(key, MessageKey.parse("ada/4294967295/7"))
        for (text in listOf("", "ada/1", "/1/1", "ada/-1/1", "ada/4294967296/1", "ada/1/99999999999999999999")) {
            assertFailsWith<IllegalArgumentException> { MessageKey.parse(text) }
        }
    }
}
