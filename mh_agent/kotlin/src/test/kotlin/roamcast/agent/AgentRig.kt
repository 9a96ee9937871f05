package roamcast.agent

import kotlinx.coroutines.CoroutineDispatcher
import kotlinx.coroutines.CoroutineScope
import kotlinx.coroutines.CoroutineStart
import kotlinx.coroutines.Dispatchers
import kotlinx.coroutines.Job
import kotlinx.coroutines.NonCancellable
import kotlinx.coroutines.async
import kotlinx.coroutines.cancelChildren
import kotlinx.coroutines.coroutineScope
import kotlinx.coroutines.delay
import kotlinx.coroutines.flow.first
import kotlinx.coroutines.launch
import kotlinx.coroutines.runBlocking
import kotlinx.coroutines.withContext
import kotlinx.coroutines.withTimeout
import kotlinx.coroutines.yield
import java.util.concurrent.CopyOnWriteArrayList
import java.util.concurrent.atomic.AtomicInteger
import java.util.concurrent.atomic.AtomicLong
import kotlin.coroutines.CoroutineContext
import kotlin.test.assertTrue
import kotlin.time.Duration
import kotlin.time.Duration.Companion.seconds

/**
 * Runs a test with a scripted station, a store in memory, and a clock that the test can advance.
 *
 * The test's coroutines share one thread. A call to the agent does not yield that thread if the core answers first, so
 * a test that needs another coroutine to run must join it, yield, or [settle].
 */
internal fun agentTest(test: suspend AgentRig.() -> Unit): Unit = runBlocking {
    withTimeout(60.seconds) {
        val rig = AgentRig(this)
        try {
            rig.test()
        } finally {
            coroutineContext.cancelChildren()
            withContext(NonCancellable) { rig.closeAll() }
        }
    }
}

internal class AgentRig(scope: CoroutineScope) : CoroutineScope by scope {
    private val skipped = AtomicLong()
    private val clock = { System.nanoTime() + skipped.get() }
    private val agents = CopyOnWriteArrayList<Agent>()
    val station = ScriptedStation(clock)
    val store = ScriptedStore()

    suspend fun open(
        suspended: Boolean = false,
        outboxEntries: Int = 1000,
        credential: Credential = ADA,
        renew: (suspend () -> Credential)? = null,
    ): Agent {
        val options = Options(clock = clock, suspended = suspended, outboxEntries = outboxEntries, renew = renew)
        return openOn(store, credential, options, station::network).also(agents::add)
    }

    suspend fun attached(): Agent = open().also { it.reaches(LinkState.OPEN) }

    /** Advances the clock as a sleeping device does: without running any timer. */
    fun sleep(time: Duration) {
        skipped.addAndGet(time.inWholeNanoseconds)
    }

    /** Starts a call, and returns at its first suspension. */
    fun <T> begin(call: suspend CoroutineScope.() -> T) = async(start = CoroutineStart.UNDISPATCHED, block = call)

    suspend fun until(condition: () -> Boolean) {
        while (!condition()) delay(1)
    }

    suspend fun closeAll() {
        store.release()
        agents.forEach { it.close(Duration.ZERO) }
    }

    companion object {
        val ADA_TEXT = credentialOf("ada")
        val ADA = Credential.parse(ADA_TEXT)

        /** Returns a credential for an agent that is suspended or has a scripted station, and so never dials. */
        fun credentialOf(name: String): String = generateKeys().run {
            """
            format = 1
            group = "test"
            name = "$name"
            public = "$publicKey"
            secret = "$secretKey"
            last = 1
            stations = [{ id = "s1", slot = 1, endpoint = "tcp://127.0.0.1:1", key = "$publicKey" }]
            """.trimIndent()
        }
    }
}

internal val Event.bodyText: String get() = (this as BodyEvent).text

internal suspend fun Agent.reaches(state: LinkState): Status = status.first { it.state == state }

/**
 * Lets the calls so far, and the test's coroutines that they wake, advance by at least five turns of the core.
 *
 * Timers may take longer, so wait for their effects themselves.
 */
internal suspend fun Agent.settle() = repeat(5) {
    receipts()
    yield()
}

internal suspend fun Agent.backlog(): List<Event> = buildList { assertTrue(drain(60.seconds) { add(it) }) }

internal suspend fun Agent.backlogTexts(): List<String> = backlog().map { it.bodyText }

/**
 * Runs [call], and cancels it just before it would continue for the [point]th time. That is the worst moment, because
 * the result that it has waited for is ready and gets discarded. Returns false if the call has ended before that point.
 */
internal suspend fun cancelAt(point: Int, call: suspend () -> Unit): Boolean = coroutineScope {
    val dispatches = AtomicInteger()
    lateinit var caller: Job
    val dispatcher = object : CoroutineDispatcher() {
        override fun dispatch(context: CoroutineContext, block: Runnable) = Dispatchers.Default.dispatch(context) {
            if (dispatches.getAndIncrement() == point) caller.cancel()
            block.run()
        }
    }
    caller = launch(dispatcher, CoroutineStart.LAZY) { call() }
    caller.join()
    caller.isCancelled
}

/** Runs [test] for each point of [cancelAt], until it reports that the call was not cancelled. */
internal fun atEveryPoint(test: suspend AgentRig.(point: Int) -> Boolean) {
    var point = 0
    var wasCancelled = true
    while (wasCancelled) agentTest { wasCancelled = test(point++) }
}
