package roamcast.courier.logic

import kotlinx.coroutines.CoroutineScope
import kotlinx.coroutines.Job
import kotlinx.coroutines.NonCancellable
import kotlinx.coroutines.cancelAndJoin
import kotlinx.coroutines.delay
import kotlinx.coroutines.ensureActive
import kotlinx.coroutines.flow.MutableStateFlow
import kotlinx.coroutines.flow.StateFlow
import kotlinx.coroutines.flow.first
import kotlinx.coroutines.flow.update
import kotlinx.coroutines.launch
import kotlinx.coroutines.sync.Mutex
import kotlinx.coroutines.sync.withLock
import kotlinx.coroutines.withContext
import kotlinx.coroutines.withTimeoutOrNull
import roamcast.agent.Agent
import roamcast.agent.MessageKey
import roamcast.agent.ReceiptState
import java.io.File
import java.util.concurrent.ConcurrentHashMap
import kotlin.time.Duration
import kotlin.time.Duration.Companion.seconds

/** The time for which a host whose outbox is empty tries to leave. */
private val LEAVE_TIMEOUT = 8.seconds

/** The bounds of the pause before an agent that a refusal has ended is opened again. */
private val FIRST_PAUSE = 1.seconds
private val LONGEST_PAUSE = 60.seconds

/** The replies that a signed-out user has left. [problem] is set if waiting for the network will not send them. */
data class Outbox(val unsent: Int, val problem: String? = null)

/**
 * Sends the replies of the users who have signed out, without a time limit.
 *
 * Nobody reads the events of these agents, so they keep and acknowledge none. Hold [mutex] to call [follow].
 */
class Outboxes(
    private val storage: Storage,
    private val account: Account,
    private val scope: CoroutineScope,
    private val mutex: Mutex,
    private val open: suspend (Login) -> Agent,
) {
    private val jobs = ConcurrentHashMap<String, Job>()
    private val agents = ConcurrentHashMap<String, Agent>()
    private val leaving = ConcurrentHashMap.newKeySet<String>()
    private val outboxes = MutableStateFlow(emptyMap<String, Outbox>())

    /** By the folder of its state, each outbox that is not empty or has failed. */
    val all: StateFlow<Map<String, Outbox>> = outboxes

    /** Starts and stops agents to match the account, and erases each state that it no longer names. */
    suspend fun follow() {
        val due = account.signedOut().associateBy { it.folder }
        for (folder in jobs.keys - due.keys - leaving) jobs.remove(folder)?.cancelAndJoin()
        val failures = account.failures()
        outboxes.update { all -> all.filterKeys { it in due || it in leaving } + (failures - leaving) }
        val inUse = due.keys + leaving + setOfNotNull(account.login()?.folder)
        for (name in storage.folder.list().orEmpty()) if (name.startsWith(STATE_PREFIX) && name !in inUse) erase(name)
        for ((folder, login) in due) {
            if (jobs[folder]?.isActive == true) continue
            outboxes.update { it + (folder to Outbox(it[folder]?.unsent ?: 0)) }
            jobs[folder] = scope.launch {
                runCatching { send(login) }.onFailure { error ->
                    ensureActive()
                    outboxes.update { it + (folder to Outbox(it[folder]?.unsent ?: 0, "${error.message}")) }
                }
            }
        }
    }

    /** Waits up to [timeout] until each outbox is sent or has a problem. Returns whether nothing is left to send. */
    suspend fun await(timeout: Duration): Boolean {
        networkChanged() // A connection may have died while the phone slept.
        withTimeoutOrNull(timeout) { outboxes.first { all -> all.values.all { it.problem != null } } }
        return jobs.isEmpty()
    }

    fun networkChanged() = agents.values.forEach(Agent::networkChanged)

    /** A station that does not know the key yet ends the agent, and only a new agent dials again. */
    private suspend fun send(login: Login) {
        val replies = mutableSetOf<MessageKey>()
        var pause = FIRST_PAUSE
        while (!trySending(login, replies)) {
            delay(pause)
            pause = minOf(pause * 2, LONGEST_PAUSE)
        }
    }

    /** Returns false if a new agent should try again. [replies] collects the messages of all attempts. */
    private suspend fun trySending(login: Login, replies: MutableSet<MessageKey>): Boolean {
        val agent = open(login)
        agents[login.folder] = agent
        val failure = try {
            agent.pending().mapNotNullTo(replies) { it.key }
            val receipts = replies.map { agent.receipt(it) }
            agent.resume()
            val last = agent.status.first { status ->
                // Anybody on the path can forge a refusal, so it erases nothing.
                val problem = status.problem.takeIf { status.keyRefused || status.lapsed || status.ended != null }
                outboxes.update { it + (login.folder to Outbox(status.outbox, problem)) }
                status.failure?.let { throw it }
                // If the host has ended for good, its messages are no longer pending.
                status.outbox == 0 || (status.ended != null && agent.pending().isNotEmpty())
            }
            if (last.outbox > 0) return false
            val failed = receipts.filter { it.await() != ReceiptState.STORED }
            val failure = failed.firstOrNull()?.let { Outbox(failed.size, "${it.state.name.lowercase()} ${it.reason}") }
            // Until this write, the same user can sign in again and keep the host.
            mutex.withLock {
                if (account.signedOut().none { it.folder == login.folder }) return true
                account.forget(login, failure)
                leaving += login.folder
            }
            runCatching { withTimeoutOrNull(LEAVE_TIMEOUT) { agent.leave() } }
            failure
        } finally {
            agents -= login.folder
            withContext(NonCancellable) { runCatching { agent.close(Duration.ZERO) } }
        }
        mutex.withLock {
            leaving -= login.folder
            jobs -= login.folder
            erase(login.folder)
        }
        outboxes.update { if (failure == null) it - login.folder else it + (login.folder to failure) }
        return true
    }

    private suspend fun Agent.pending() = receipts().filter { it.state == ReceiptState.PENDING }

    private suspend fun erase(folder: String) = File(storage.folder, folder).let {
        Agent.erase(it)
        it.deleteRecursively()
    }
}
