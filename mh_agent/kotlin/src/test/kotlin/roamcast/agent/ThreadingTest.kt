package roamcast.agent

import kotlinx.coroutines.CompletableDeferred
import kotlinx.coroutines.Dispatchers
import kotlinx.coroutines.asCoroutineDispatcher
import kotlinx.coroutines.awaitAll
import kotlinx.coroutines.flow.first
import java.util.concurrent.CopyOnWriteArrayList
import java.util.concurrent.Executor
import java.util.concurrent.atomic.AtomicBoolean
import kotlin.coroutines.Continuation
import kotlin.coroutines.CoroutineContext
import kotlin.coroutines.EmptyCoroutineContext
import kotlin.coroutines.startCoroutine
import kotlin.test.Test
import kotlin.test.assertContains
import kotlin.test.assertEquals
import kotlin.test.assertFailsWith
import kotlin.test.assertFalse
import kotlin.test.assertIs
import kotlin.test.assertSame
import kotlin.test.assertTrue

class ThreadingTest {
    @Test
    fun `the application never continues on the core's thread`() {
        val direct = Executor { it.run() }.asCoroutineDispatcher()
        for (context in listOf(EmptyCoroutineContext, Dispatchers.Unconfined, direct)) {
            agentTest {
                val agent = open(suspended = true)
                val receipt = agent.send("bob", "hello")
                val threads = CopyOnWriteArrayList<Thread>()
                val note = { threads.add(Thread.currentThread()) }
                store.hold() // so that every call has to wait
                val calls = listOf<suspend () -> Any>(
                    { agent.send("bob", "again") },
                    { assertFailsWith<UnknownStationException> { agent.move("s9") } },
                    { receipt.await() },
                    { receipt.states.first { note() && it == ReceiptState.STORED } },
                    { agent.status.first { note() && it.state == LinkState.CLOSED } },
                    { agent.receiptChanges.collect { note() } },
                    { agent.receive { note() } },
                    { agent.catchUp() && note() && agent.use { note() } },
                )
                station.mail("1", "2")
                val ends = calls.map { call -> startIn(context) { call().also { note() } } }
                store.release()
                ends.awaitAll()
                assertEquals(emptyList(), threads.filterIsInstance<CoreThread>())
            }
        }
    }

    /** Starts a coroutine as `suspend fun main` does, without a job or a default dispatcher. */
    private fun startIn(context: CoroutineContext, call: suspend () -> Any) = CompletableDeferred<Any>().apply {
        call.startCoroutine(Continuation(context) { it.fold(::complete, ::completeExceptionally) })
    }

    @Test
    fun `no call blocks its thread while the disk does`() = agentTest {
        val agent = attached()
        store.hold()
        begin { agent.send("bob", "hello") }
        until { store.isWriting }
        agent.resume()
        agent.networkChanged()
        val calls = listOf(begin { agent.receipts() }, begin { agent.suspend() }, begin { agent.close() })
        assertEquals(LinkState.OPEN, agent.status.value.state)
        assertTrue(calls.all { it.isActive })
    }

    @Test
    fun `an internal failure reaches the callers and not the uncaught-exception handler`() = agentTest {
        val agent = Agent.open(Credential.parse(AgentRig.credentialOf("failing")), store, Options(suspended = true))
        val thread = Thread.getAllStackTraces().keys.single { it.name == "roamcast-core-failing" }
        val uncaught = CopyOnWriteArrayList<Throwable>()
        thread.setUncaughtExceptionHandler { _, error -> uncaught.add(error) }
        store.failure = OutOfMemoryError("scripted")
        assertContains(assertFailsWith<AgentClosedException> { agent.send("bob", "hello") }.message, "scripted")
        assertFailsWith<AgentClosedException> { agent.receive {} }
        until { !thread.isAlive }
        assertSame(store.failure, agent.status.value.failure?.cause)
        assertEquals(emptyList(), uncaught)
        assertFalse(store.isOpen)
    }

    /** Opens an agent, and returns it with a function that awaits the end of its thread and checks for a crash. */
    private suspend fun AgentRig.watched(store: Store, clock: () -> Long): Pair<Agent, suspend () -> Unit> {
        val name = "watched${System.nanoTime()}"
        val credential = Credential.parse(AgentRig.credentialOf(name))
        val agent = Agent.open(credential, store, Options(suspended = true, clock = clock))
        val thread = Thread.getAllStackTraces().keys.single { it.name == "roamcast-core-$name" }
        val uncaught = CopyOnWriteArrayList<Throwable>()
        thread.setUncaughtExceptionHandler { _, error -> uncaught.add(error) }
        return agent to {
            until { !thread.isAlive }
            assertEquals(emptyList(), uncaught)
        }
    }

    @Test
    fun `a clock that throws stops the agent without a crash, also if the store's close throws`() = agentTest {
        val isBroken = AtomicBoolean()
        val unclosable = object : Store by store {
            override fun close() = TODO("close")
        }
        val (agent, assertNoCrash) = watched(unclosable) { if (isBroken.get()) TODO("clock") else System.nanoTime() }
        isBroken.set(true)
        assertContains(assertFailsWith<AgentClosedException> { agent.send("bob", "hello") }.message, "clock")
        assertNoCrash()
        assertIs<NotImplementedError>(agent.status.value.failure?.cause)
    }

    @Test
    fun `a collector's dispatcher that throws does not crash the closing agent`() = agentTest {
        val (agent, assertNoCrash) = watched(store, System::nanoTime)
        val dispatcher = Executor { if (Thread.currentThread() is CoreThread) TODO("dispatch") else it.run() }
        startIn(dispatcher.asCoroutineDispatcher()) { agent.reaches(LinkState.CLOSED) }
        agent.close()
        assertNoCrash()
        assertFalse(store.isOpen)
    }

    @Test
    fun `the status is the same object until it changes`() = agentTest {
        val agent = open(suspended = true)
        val before = agent.status.value
        agent.settle()
        assertSame(before, agent.status.value)
        agent.send("bob", "hello")
        assertEquals(0 to 1, before.outbox to agent.status.value.outbox)
    }
}
