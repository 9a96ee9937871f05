package roamcast.agent

import kotlinx.coroutines.CoroutineScope
import kotlinx.coroutines.CoroutineStart
import kotlinx.coroutines.Job
import kotlinx.coroutines.async
import kotlinx.coroutines.flow.Flow
import kotlinx.coroutines.flow.onEach
import kotlinx.coroutines.flow.toList
import kotlinx.coroutines.runBlocking
import kotlinx.coroutines.yield
import roamcast.core.Numbered
import roamcast.core.Outcome
import roamcast.wire.Reset
import kotlin.test.Test
import kotlin.test.assertContains
import kotlin.test.assertEquals
import kotlin.test.assertTrue
import kotlin.time.Duration.Companion.minutes
import roamcast.core.ReceiptState as CoreState

class ReceiptChangesTest {
    /** Collects a flow, but stays in its first emission until [stall] is complete. */
    private fun CoroutineScope.collectAfter(stall: Job, changes: Flow<Receipt>) =
        async(start = CoroutineStart.UNDISPATCHED) { changes.onEach { stall.join() }.toList() }

    /** Returns what a collector gets that cannot run before [report] has ended. */
    private fun readAfter(report: Receipts.() -> Unit): List<Receipt> = runBlocking {
        val receipts = Receipts("ada")
        val reading = async(start = CoroutineStart.UNDISPATCHED) { receipts.changes.toList() }
        receipts.report()
        receipts.close()
        reading.await()
    }

    @Test
    fun `a stalled collector holds only the newest of many messages, whatever their outcome`() {
        val count = 100_000L
        for (state in listOf(CoreState.STORED, CoreState.REFUSED, CoreState.DROPPED)) {
            val sign = if (state == CoreState.DROPPED) -1 else 1
            val seen = readAfter { for (n in 1..count) update(Outcome(Numbered(7, sign * n), state, "$n")) }
            assertContains(1000..4000, seen.size)
            assertEquals((count - 999..count).toList(), seen.takeLast(1000).map { it.reason.toLong() })
        }
    }

    @Test
    fun `a message that keeps changing displaces no other`() {
        val seen = readAfter {
            update(Outcome(Numbered(7, 1), CoreState.LOST))
            repeat(10_000) {
                for (state in listOf(CoreState.REFUSED, CoreState.PENDING)) update(Outcome(Numbered(7, 2), state))
            }
        }
        assertContains(2..4000, seen.size)
        assertEquals(listOf(ReceiptState.LOST, ReceiptState.PENDING), seen.map { it.state }.distinct())
    }

    @Test
    fun `a stalled collector misses no failure, and holds up neither the agent nor another collector`() = agentTest {
        val agent = open(suspended = true)
        val stall = Job()
        val stalled = collectAfter(stall, agent.receiptChanges)
        val prompt = begin { agent.receiptChanges.toList() }
        val expired = agent.sendMany("bob", List(10) { ByteArray(1) }, ttl = 1.minutes).map { it.key }
        sleep(2.minutes)
        agent.resume()
        agent.flush()
        val stored = (1..12).flatMap { _ ->
            yield() // the prompt collector shares this thread
            agent.sendMany("bob", List(500) { ByteArray(1) }).also { agent.flush() }.map { it.key }
        }
        assertEquals(expired, agent.receipts().map { it.key })
        agent.close()
        assertEquals(expired + stored, prompt.await().map { it.key })
        stall.complete()
        val seen = stalled.await().map { it.key }
        assertTrue(seen.size <= 1 + 5000, "${seen.size} receipts were kept")
        assertEquals(expired + stored.takeLast(seen.size - expired.size), seen)
    }

    @Test
    fun `a large outbox changes at once without a gap`() = agentTest {
        open(suspended = true, outboxEntries = 4500).use { it.sendMany("bob", List(4500) { ByteArray(1) }) }
        val agent = open(suspended = true, outboxEntries = 4500)
        val pending = agent.receipts()
        val stall = Job()
        val reading = collectAfter(stall, agent.receiptChanges)
        station.nextAnswer = { Reset(it.epoch) } // every message gets a new key before it is stored
        agent.resume()
        agent.flush()
        agent.close()
        stall.complete()
        val changes = reading.await().groupingBy { it.key }.eachCount()
        assertEquals(pending.associate { it.key to 2 }, changes)
    }
}
