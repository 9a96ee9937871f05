package roamcast.courier.logic

import kotlinx.coroutines.CoroutineExceptionHandler
import kotlinx.coroutines.CoroutineScope
import kotlinx.coroutines.Dispatchers
import kotlinx.coroutines.Job
import kotlinx.coroutines.NonCancellable
import kotlinx.coroutines.SupervisorJob
import kotlinx.coroutines.awaitCancellation
import kotlinx.coroutines.cancelAndJoin
import kotlinx.coroutines.coroutineScope
import kotlinx.coroutines.delay
import kotlinx.coroutines.flow.Flow
import kotlinx.coroutines.flow.MutableStateFlow
import kotlinx.coroutines.flow.collectLatest
import kotlinx.coroutines.flow.combine
import kotlinx.coroutines.flow.update
import kotlinx.coroutines.launch
import kotlinx.coroutines.sync.Mutex
import kotlinx.coroutines.sync.withLock
import kotlinx.coroutines.withContext
import kotlinx.coroutines.withTimeoutOrNull
import roamcast.agent.Agent
import roamcast.agent.MessageKey
import roamcast.agent.Options
import roamcast.agent.RoamcastException
import java.io.File
import kotlin.time.Duration
import kotlin.time.Duration.Companion.seconds

/** The time for which the agent stays attached without a viewer, so that a rotation keeps the connection. */
private val LINGER = 3.seconds

/** The longest wait of a sign-out. It lets `catchUp` replace a connection that has silently died. */
private val SIGN_OUT_TIMEOUT = 8.seconds

/** The owner of the process's one agent. Any thread may call it. Failures appear in [screens] and are not thrown. */
class Courier(
    private val storage: Storage,
    private val account: Account,
    private val notifier: Notifier,
    private val clock: (() -> Long)? = null,
) {
    private val stateFolder = File(storage.folder, "agent")
    private val discards = Discards(storage)
    private val content = MutableStateFlow(Screen())
    private val problem = MutableStateFlow<String?>(null)

    /** Why the last sign-in failed. Unlike [problem], it outlasts a push or a recreated activity. */
    private val refusal = MutableStateFlow<String?>(null)
    private val viewers = MutableStateFlow(0)
    private val onFailure = CoroutineExceptionHandler { _, error ->
        content.update { it.copy(link = "stopped") }
        report(error)
    }
    private val scope = CoroutineScope(SupervisorJob() + Dispatchers.IO + onFailure)
    private val mutex = Mutex()
    private var work: Job? = null

    @Volatile
    private var shift: Shift? = null

    val screens: Flow<Screen> = combine(content, problem, refusal) { content, problem, refusal ->
        content.copy(problem = problem ?: refusal)
    }

    suspend fun signIn(code: String) = perform {
        check(open() == null) { "Sign out first." }
        refusal.value = null
        runCatching { account.enrol(code) }.onFailure { refusal.value = it.message }.getOrThrow()
        open()
    }

    suspend fun answer(order: MessageKey, state: String) = perform { open()?.answer(order, state) }

    suspend fun markAnnounced(order: MessageKey) = perform { open()?.markAnnounced(order) }

    /** Keeps the agent attached until the caller is cancelled. Two activities can overlap, so callers are counted. */
    suspend fun stayConnected(): Nothing {
        viewers.update { it + 1 }
        try {
            perform { open()?.announceOrders() }
            awaitCancellation()
        } finally {
            viewers.update { it - 1 }
        }
    }

    /** Receives and sends what is waiting. Returns false if it should be tried again. */
    suspend fun sync(timeout: Duration): Boolean {
        val isAllQueued = perform { open()?.announceOrders() } // A full outbox fails this, and must still be sent.
        val agent = shift?.agent ?: return isAllQueued
        val isCaughtUp = try {
            agent.catchUp(timeout)
        } catch (_: RoamcastException) {
            false
        }
        return (isCaughtUp && isAllQueued) || agent.status.value.ended != null
    }

    fun networkChanged() {
        shift?.agent?.networkChanged()
    }

    /** Ask a backend to revoke the host only after this, because a revocation discards the unsent replies. */
    suspend fun signOut() = perform {
        val last = shift ?: runCatching { open() }.getOrNull()
        last?.let { discards.note(it.unsent) } // This count remains if the app is killed while it sends.
        notifier.cancelAll()
        account.erase() // After a kill from here on, the next start erases the rest.
        last?.let { finish(it) }
        eraseData()
    }

    /** Sends what it can, and counts the rest once the agent is closed. */
    private suspend fun finish(last: Shift) {
        runCatching { withTimeoutOrNull(SIGN_OUT_TIMEOUT) { if (last.agent.catchUp()) last.agent.leave() } }
        work?.cancel()
        runCatching { last.agent.close(Duration.ZERO) }
        discards.note(last.unsent)
    }

    private suspend fun eraseData() {
        work?.cancelAndJoin()
        shift = null
        content.value = Screen(discarded = discards.count())
        notifier.cancelAll()
        Agent.erase(stateFolder)
        OrderBook.erase(storage)
    }

    /** Returns the shift, or null if nobody is signed in. After a failure, such as a full disk, it starts again. */
    private suspend fun open(): Shift? {
        if (work?.isActive != true) {
            work?.join()
            val login = account.login()
            if (login == null) eraseData() else start(login)
        }
        return shift?.apply { sendReplies() }
    }

    private suspend fun start(login: Login) {
        discards.note(0)
        val book = OrderBook(storage)
        val options = Options(secretKey = login.secretKey, clock = clock, suspended = true)
        val agent = Agent.open(login.credential, stateFolder, options)
        shift = Shift(agent, book, notifier).also { work = scope.launch { serve(it) } }
    }

    private suspend fun serve(shift: Shift) = shift.agent.use { agent ->
        coroutineScope {
            launch { followViewers(agent) }
            launch { shift.screens.collect(content) }
            shift.takeOrders()
        }
    }

    private suspend fun followViewers(agent: Agent) = viewers.collectLatest { count ->
        if (count > 0) {
            agent.resume()
        } else {
            delay(LINGER)
            agent.suspend()
        }
    }

    /** Runs one action at a time, to its end and off the main thread. Returns whether it succeeded. */
    private suspend fun perform(action: suspend () -> Unit): Boolean = mutex.withLock {
        withContext(Dispatchers.IO + NonCancellable) {
            problem.value = null
            runCatching {
                storage.claim()
                action()
            }.onFailure(::report).isSuccess
        }
    }

    private fun report(error: Throwable) {
        problem.value = error.message ?: error.toString()
    }
}
