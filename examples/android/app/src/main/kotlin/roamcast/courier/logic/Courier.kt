package roamcast.courier.logic

import kotlinx.coroutines.CoroutineExceptionHandler
import kotlinx.coroutines.CoroutineScope
import kotlinx.coroutines.Dispatchers
import kotlinx.coroutines.Job
import kotlinx.coroutines.NonCancellable
import kotlinx.coroutines.SupervisorJob
import kotlinx.coroutines.async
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
import roamcast.agent.Agent
import roamcast.agent.MessageKey
import roamcast.agent.Options
import roamcast.agent.RoamcastException
import java.io.File
import kotlin.time.Duration
import kotlin.time.Duration.Companion.seconds

/** The time for which the agent stays attached without a viewer, so that a rotation keeps the connection. */
private val LINGER = 3.seconds

/** The owner of the process's agents. Any thread may call it. Failures appear in [screens] and are not thrown. */
class Courier(
    private val storage: Storage,
    private val account: Account,
    private val notifier: Notifier,
    private val clock: (() -> Long)? = null,
) {
    private val content = MutableStateFlow(Screen())
    private val problem = MutableStateFlow<String?>(null)

    /** Why the last sign-in failed. Unlike [problem], it outlasts a push or a recreated activity. */
    private val refusal = MutableStateFlow<String?>(null)

    /** The folder of the only outbox on the screen. Its user has just signed out, or has typed its code. */
    private val shownOutbox = MutableStateFlow<String?>(null)
    private val viewers = MutableStateFlow(0)
    private val onFailure = CoroutineExceptionHandler { _, error ->
        content.update { it.copy(link = "stopped") }
        report(error)
    }
    private val scope = CoroutineScope(SupervisorJob() + Dispatchers.IO + onFailure)
    private val mutex = Mutex()
    private val outboxes = Outboxes(storage, account, scope, mutex, ::openAgent)
    private var work: Job? = null

    @Volatile
    private var shift: Shift? = null

    private val left = combine(outboxes.all, shownOutbox) { all, folder -> folder?.let(all::get) }

    val screens: Flow<Screen> = combine(content, problem, refusal, left) { content, problem, refusal, left ->
        content.copy(problem = problem ?: refusal, left = left.takeIf { content.name == null })
    }

    init {
        scope.launch { hideOutboxWithoutViewers() }
    }

    suspend fun signIn(code: String) = perform {
        check(open() == null) { "Sign out first." }
        refusal.value = null
        shownOutbox.value = account.folderOf(code)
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
    suspend fun sync(timeout: Duration): Boolean = coroutineScope {
        val isAllQueued = perform { open()?.announceOrders() } // A full outbox fails this, and must still be sent.
        val areOthersSent = async { outboxes.await(timeout) }
        val agent = shift?.agent ?: return@coroutineScope areOthersSent.await() && isAllQueued
        val isCaughtUp = try {
            agent.catchUp(timeout)
        } catch (_: RoamcastException) {
            false
        }
        areOthersSent.await() && ((isCaughtUp && isAllQueued) || agent.status.value.ended != null)
    }

    fun networkChanged() {
        shift?.agent?.networkChanged()
        outboxes.networkChanged()
    }

    /** Erases the orders at once. The unsent replies still leave, whoever is signed in by then. */
    suspend fun signOut() = perform {
        open() // This queues every saved answer, or fails.
        account.login()?.let { shownOutbox.value = it.folder }
        end(account::signOut)
    }

    /** Signs out, and erases this user's unsent replies too. */
    suspend fun discard() = perform { end(account::discard) }

    /** Erases the accounts and the unsent replies of all users. */
    suspend fun discardAll() = perform { end(account::discardAll) }

    private suspend fun end(recordIntent: () -> Unit) {
        notifier.cancelAll()
        recordIntent() // After a kill from here on, the next start erases the rest.
        work?.cancel()
        runCatching { shift?.agent?.close(Duration.ZERO) }
        eraseOrders()
        outboxes.follow()
    }

    private suspend fun eraseOrders() {
        work?.cancelAndJoin()
        shift = null
        content.value = Screen()
        notifier.cancelAll()
        OrderBook.erase(storage)
    }

    /** Returns the shift, or null if nobody is signed in. After a failure, such as a full disk, it starts again. */
    private suspend fun open(): Shift? {
        if (work?.isActive != true) {
            work?.join()
            val login = account.login()
            if (login == null) eraseOrders()
            outboxes.follow()
            login?.let { start(it) }
        }
        return shift?.apply { sendReplies() }
    }

    private suspend fun openAgent(login: Login): Agent {
        val options = Options(secretKey = login.secretKey, clock = clock, suspended = true)
        return Agent.open(login.credential, File(storage.folder, login.folder), options)
    }

    private suspend fun start(login: Login) {
        val book = OrderBook(storage)
        shift = Shift(openAgent(login), book, notifier).also { work = scope.launch { serve(it) } }
    }

    private suspend fun serve(shift: Shift) = shift.agent.use { agent ->
        coroutineScope {
            launch { followViewers(agent) }
            launch { shift.screens.collect(content) }
            shift.takeOrders()
        }
    }

    private suspend fun followViewers(agent: Agent): Unit = viewers.collectLatest { count ->
        if (count > 0) {
            agent.resume()
        } else {
            delay(LINGER)
            agent.suspend()
        }
    }

    /** Whoever opens the app next may be somebody else. */
    private suspend fun hideOutboxWithoutViewers() = combine(viewers, shownOutbox) { count, _ -> count }.collectLatest {
        if (it == 0) {
            delay(LINGER)
            shownOutbox.value = null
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
