package roamcast.agent

import kotlinx.coroutines.CancellationException
import kotlinx.coroutines.Job
import kotlinx.coroutines.awaitAll
import kotlinx.coroutines.job
import roamcast.wire.Ack
import roamcast.wire.Ping
import java.io.IOException
import java.util.concurrent.CountDownLatch
import java.util.concurrent.atomic.AtomicBoolean
import kotlin.test.Test
import kotlin.test.assertContains
import kotlin.test.assertEquals
import kotlin.test.assertFailsWith
import kotlin.test.assertFalse
import kotlin.test.assertIs
import kotlin.test.assertNull
import kotlin.test.assertSame
import kotlin.test.assertTrue
import kotlin.time.Duration
import kotlin.time.Duration.Companion.minutes
import kotlin.time.Duration.Companion.seconds

class ClosingTest {
    @Test
    fun `closing waits for the running handler and its reply`() = agentTest {
        station.mail("1", "2")
        val agent = attached()
        agent.receive {
            begin { agent.close(60.seconds) }
            agent.settle()
            agent.send("bob", "re ${it.bodyText}")
        }
        agent.reaches(LinkState.CLOSED)
        assertEquals(listOf("re 1"), station.stored)
        assertEquals(listOf("2"), open().backlogTexts())
    }

    @Test
    fun `a handler may close its agent, and keeps its event unless it acknowledges`() = agentTest {
        station.mail("quit", "next")
        for (acknowledges in listOf(false, true)) {
            val agent = attached()
            agent.receive {
                assertEquals("quit", it.bodyText)
                if (acknowledges) it.ack()
                agent.close(Duration.INFINITE)
                agent.send("bob", "this ends the loop")
            }
        }
        assertEquals(listOf("next"), open().backlogTexts())
    }

    @Test
    fun `closing continues wherever its caller is cancelled`() = atEveryPoint { point ->
        val agent = attached()
        begin { agent.send("bob", "last words") }
        val wasCancelled = cancelAt(point + 1) { agent.close(60.seconds) }
        agent.reaches(LinkState.CLOSED)
        assertFalse(store.isOpen)
        assertEquals(listOf("last words"), station.stored)
        wasCancelled
    }

    @Test
    fun `a cancelled coroutine can still suspend and close`() = agentTest {
        val agent = attached()
        for (state in listOf(LinkState.OFF, LinkState.CLOSED)) {
            begin {
                coroutineContext.job.cancel()
                if (state == LinkState.OFF) agent.suspend() else agent.close()
            }
            assertNull(agent.reaches(state).failure)
        }
    }

    @Test
    fun `the least patient close prevails and ends every wait`() = agentTest {
        station.isSilent = true
        val agent = open()
        agent.send("bob", "hello")
        val waits = listOf(begin { agent.flush() }, begin { agent.drain(10.minutes) {} })
        val patient = begin { agent.close(Duration.INFINITE) }
        agent.settle()
        agent.close(Duration.ZERO)
        patient.await()
        assertEquals(listOf(false, false), waits.awaitAll())
        assertEquals(1, open(suspended = true).status.value.outbox)
    }

    @Test
    fun `listeners may outlive the agent`() = agentTest {
        val agent = attached()
        agent.close()
        agent.suspend()
        agent.resume()
        agent.networkChanged()
        agent.expectMessages(1.seconds)
        agent.receive { error("no event") }
        agent.receiptChanges.collect { error("no receipt") }
        assertEquals(LinkState.CLOSED, agent.status.value.state)
        assertFailsWith<AgentClosedException> { agent.send("bob", "late") }
    }

    @Test
    fun `a full disk stops the agent, and the next one has all that was saved`() = agentTest {
        val agent = open(suspended = true)
        val saved = agent.send("bob", "saved")
        val reader = begin { assertFailsWith<StateWriteException> { agent.receive {} } }
        store.failure = IOException("No space left on device")
        val error = assertFailsWith<StateWriteException> { agent.send("bob", "failed") }
        assertContains(error.message, Regex("No space left on device.*open it again"))
        assertFalse(store.isOpen)
        assertIs<StateWriteException>(agent.status.value.failure)
        assertEquals(ReceiptState.PENDING, saved.await())
        reader.await()
        store.failure = null
        assertTrue(open().flush())
        assertEquals(listOf("saved"), station.stored)
    }

    @Test
    fun `an acknowledgement that cannot be written is not reported to the station`() = agentTest {
        station.mail("1")
        assertFailsWith<StateWriteException> { attached().drain { store.failure = IOException("full") } }
        assertTrue(station.frames.none { (it is Ack && it.cursor > 0) || (it is Ping && it.cursor > 0) })
        store.failure = null
        assertEquals(listOf("1" to true), open().backlog().map { it.bodyText to it.redelivered })
    }

    @Test
    fun `closing reports the failure of its last write once`() = agentTest {
        station.mail("1")
        val agent = attached()
        val slowSave = Job()
        val reader = begin { assertFailsWith<StateWriteException> { agent.receive { slowSave.join() } } }
        agent.settle()
        val closing = begin { assertFailsWith<StateWriteException> { agent.close(60.seconds) } }
        store.failure = IOException("full")
        slowSave.complete()
        closing.await()
        assertFalse(store.isOpen)
        reader.await()
        agent.close()
    }

    @Test
    fun `waiting calls get their error before the caller of close can cancel them`() = agentTest {
        val agent = open(suspended = true)
        store.hold()
        store.failure = IOException("full")
        val calls = listOf<suspend () -> Unit>(
            { agent.send("bob", "last words") },
            { agent.receive {} },
            { agent.events().collect {} },
            { agent.drain {} },
            { agent.flush() },
            { agent.leave() },
        ).map { call -> begin { assertFailsWith<StateWriteException> { call() } } }
        val closing = begin {
            assertFailsWith<StateWriteException> { agent.close() }
            calls.forEach { it.cancel() }
        }
        val stall = CountDownLatch(1)
        agent.closing.onRelease { stall.await() } // the core's thread loses the CPU as soon as it has resumed `close`
        try {
            store.release()
            closing.await()
            calls.awaitAll()
        } finally {
            stall.countDown()
        }
    }

    @Test
    fun `a cancellation within the store is a failed write`() = agentTest {
        val agent = open(suspended = true)
        store.hold()
        store.failure = CancellationException("the database's scope has ended")
        val sending = begin { assertFailsWith<StateWriteException> { agent.send("bob", "last words") } }
        val closing = begin { assertFailsWith<StateWriteException> { agent.close() } }
        store.release()
        awaitAll(sending, closing)
    }

    @Test
    fun `a cancellation in the store or the clock reaches no caller as its own`() = agentTest {
        val cancellation = CancellationException("the scope of the application's database has ended")
        val unreadable = object : Store by store {
            override fun load() = throw cancellation

            override fun close() = throw cancellation
        }
        assertFailsWith<StateException> { openOn(unreadable, AgentRig.ADA, Options(), station::network) }

        val isBroken = AtomicBoolean()
        val clock = { if (isBroken.get() && Thread.currentThread() is CoreThread) throw cancellation else 0L }
        val unclosable = object : Store by store {
            override fun close() = throw cancellation
        }
        val agent = openOn(unclosable, AgentRig.ADA, Options(clock = clock, suspended = true), station::network)
        store.hold()
        val sending = begin { assertFailsWith<AgentClosedException> { agent.send("bob", "last words") } }
        until { store.isWriting }
        val calls = listOf<suspend () -> Unit>(
            { agent.receive {} },
            { agent.events().collect {} },
            { agent.drain {} },
            { agent.flush() },
            { agent.leave() },
            { agent.close() },
            { agent.use {} },
        ).map { call -> begin { assertFailsWith<AgentClosedException> { call() } } }
        val quiet = listOf(begin { agent.suspend() }, begin { agent.receiptChanges.collect {} })
        isBroken.set(true)
        store.release()
        (calls + sending + quiet).awaitAll()
        assertSame(cancellation, agent.status.value.failure?.cause)
    }

    @Test
    fun `a failed last write does not hide the exception that ends a use`() = agentTest {
        for (own in listOf(null, IllegalStateException())) {
            store.failure = null
            val agent = open(suspended = true)
            store.hold()
            store.failure = IOException("full")
            begin { agent.send("bob", "last words") }.cancel()
            val using = begin { runCatching { agent.use { if (own != null) throw own } }.exceptionOrNull() }
            store.release()
            assertIs<StateWriteException>(if (own == null) using.await() else using.await()?.suppressed?.singleOrNull())
        }
    }
}
