package roamcast.agent

import kotlinx.coroutines.CancellableContinuation
import kotlinx.coroutines.Job
import kotlinx.coroutines.currentCoroutineContext
import kotlinx.coroutines.ensureActive
import kotlinx.coroutines.flow.MutableStateFlow
import kotlinx.coroutines.suspendCancellableCoroutine
import roamcast.core.Core
import roamcast.core.MS
import roamcast.core.NEVER
import roamcast.store.DeletedStateException
import java.util.concurrent.Executor
import kotlin.coroutines.resumeWithException

/** After a timer was this late, the input that has waited as long gets a moment, before a timeout blames the link. */
private const val LATE = 250 * MS
private const val INPUT_GRACE = 50 * MS

/**
 * Runs the core against a store, sockets and a clock, on one thread.
 *
 * The thread works in turns. A turn runs all queued calls and inputs, writes their changes as one transaction, performs
 * the effects, and only then answers the calls. Whatever arrives during a write therefore shares the next one. If a
 * write fails, the core is ahead of its store, so the driver stops for good.
 *
 * Other threads reach [core], [receipts] and [effects] only through [post], [call] and [await].
 */
internal class Driver(
    val core: Core,
    val clock: DeviceClock,
    private val store: Store,
    network: Network,
    credential: Credential,
    renew: (suspend () -> Credential)?,
) {
    private val queue = TaskQueue()
    val receipts = Receipts(core.context.name).apply { noteOutbox(core.host.outbox.size) }
    val effects = Effects(this, network(Executor(::post)))
    val reminders = Reminders(core)
    val renewal = Renewal(this, credential, renew)
    val status = MutableStateFlow(statusOf(this))

    /** Completes once the sockets and the store are released, and every waiting call has been resumed. */
    val released = Job()

    @Volatile
    var isStopped = false
        private set

    /** The cause of the stop, unless the application has asked for it. */
    @Volatile
    var failure: RoamcastException? = null
        private set

    private var tasks = emptyList<Runnable>()
    private val calls = ArrayList<Call<*>>()
    private var nextPoll = NEVER
    private var graceUntil = 0L

    val now: Long get() = core.context.now

    fun start() = CoreThread(core.context.name, ::run).start()

    /** Runs [task] in the next turn, unless the driver has stopped. */
    fun post(task: Runnable) {
        queue.offer(task)
    }

    /** Runs [action] in the next turn, and returns its result once that turn is durable. */
    suspend fun <T : Any> call(action: () -> T): T = await(begin = action) { null }

    /**
     * Runs [begin] in the next turn, and then [poll] at the end of every turn, until one of them returns a result.
     *
     * Once queued, [begin] runs even if the caller is cancelled. With [watchesEffects], a turn that has changed anything
     * is followed by another, so that [poll] sees the receipts and the work of later polls.
     */
    suspend fun <T : Any> await(watchesEffects: Boolean = false, begin: () -> T? = { null }, poll: () -> T?): T {
        currentCoroutineContext().ensureActive()
        return awaitCore {
            suspendCancellableCoroutine { caller ->
                val call = Call(caller, watchesEffects, begin, poll)
                if (!queue.offer(call)) call.refuse()
            }
        }
    }

    /** For a poll: returns whether [time] has come, and otherwise arranges a turn at that time. */
    fun hasReached(time: Long): Boolean {
        if (now < time) nextPoll = minOf(nextPoll, time)
        return now >= time
    }

    /** Stops after the turn that includes all calls so far. */
    fun stop() = post { isStopped = true }

    /** Returns whether the core may have reacted to the time that has passed, and so needs another turn. */
    private fun readClock(): Boolean {
        val before = now
        core.setClocks(clock.read(), clock.hasJumped)
        return now - before > LATE
    }

    private fun run() {
        try {
            while (!isStopped) turn()
        } catch (error: Throwable) {
            // An uncaught exception would end an Android application.
            failure = error as? StateWriteException
                ?: AgentClosedException("the agent has stopped after a failure ($error); open it again", error)
        }
        release()
    }

    private fun turn() {
        tasks = queue.takeAll(minOf(maxOf(core.nextDeadline, graceUntil), nextPoll) - now)
        readClock()
        tasks.forEach { it.run() }
        runTimers()
        nextPoll = NEVER
        calls.forEach { it.advance() }
        renewal.update()
        val hasChanged = flush()
        calls.removeAll { it.answer() }
        tasks = emptyList()
        if (hasChanged && calls.any { it.watchesEffects }) nextPoll = now
    }

    private fun runTimers() {
        val due = core.nextDeadline
        if (now < graceUntil) return
        val needsGrace = graceUntil == 0L && now - due > LATE
        graceUntil = if (needsGrace) now + INPUT_GRACE else 0
        if (now >= due && !needsGrace) core.runTimers()
    }

    private fun flush(): Boolean {
        val output = core.flush()
        if (output.changes.isNotEmpty()) write(output.changes)
        if (readClock()) nextPoll = now
        effects.performOnLinks(output.effects)
        reminders.update()
        status.value = statusOf(this) // before the receipts, whose readers may look at it
        effects.updateReceipts(output.effects)
        receipts.isFinal = core.end != null
        return output.changes.isNotEmpty() || output.effects.isNotEmpty()
    }

    private fun write(changes: Map<String, ByteArray?>) {
        try {
            store.commit(changes)
        } catch (error: DeletedStateException) {
            throw StateWriteException("${error.message}, so the agent has stopped; use Agent.erase to delete it", error)
        } catch (error: Exception) {
            throw StateWriteException(
                "the state could not be written (${error.message ?: error}); the agent has stopped and has lost " +
                    "nothing that was saved, so free some space and open it again",
                error,
            )
        }
    }

    /**
     * Releases the store before the waiting calls fail, so that their callers can open it again at once. They fail before
     * `close` returns, because its caller may then cancel their scope, which would replace their error.
     */
    private fun release() {
        isStopped = true
        // Each step must run whatever the earlier ones do, and no step can lose anything that was saved.
        runCatching { effects.close() }
        runCatching { renewal.close() }
        runCatching { store.close() }
        runCatching { status.value = status.value.closedBy(failure) }
        runCatching { receipts.close() }
        (calls + (tasks + queue.close()).filterIsInstance<Call<*>>()).forEach { runCatching(it::refuse) }
        released.complete()
    }

    private inner class Call<T : Any>(
        private val caller: CancellableContinuation<T>,
        val watchesEffects: Boolean,
        private val begin: () -> T?,
        private val poll: () -> T?,
    ) : Runnable {
        private var result: Result<T>? = null

        override fun run() {
            calls.add(this)
            attempt(begin)
        }

        fun advance() {
            if (result == null && caller.isActive) attempt(poll)
        }

        /** Passes on the result, if there is one. Returns whether the call is over. */
        fun answer(): Boolean {
            result?.let(caller::resumeWith)
            return !caller.isActive
        }

        fun refuse() {
            if (caller.isActive) caller.resumeWithException(errorAfterStop())
        }

        /** The core refuses a call before it changes anything. Any other exception stops the driver. */
        private fun attempt(step: () -> T?) {
            result = try {
                step()?.let { Result.success(it) }
            } catch (refusal: RoamcastException) {
                Result.failure(refusal)
            }
        }
    }

    /** Each caller gets its own exception, because coroutines add suppressed ones to it. */
    fun errorAfterStop(): RoamcastException = when (val failure = failure) {
        null -> AgentClosedException("the agent is closed")
        is StateWriteException -> StateWriteException(failure.message, failure.cause)
        else -> AgentClosedException(failure.message, failure.cause)
    }
}
