package roamcast.agent

import kotlinx.coroutines.CoroutineScope
import kotlinx.coroutines.Dispatchers
import kotlinx.coroutines.Job
import kotlinx.coroutines.job
import kotlinx.coroutines.launch
import roamcast.core.Phase
import roamcast.core.SECOND
import java.util.concurrent.TimeoutException
import java.util.logging.Level

/** The time after which a call is cancelled, and its result ignored. */
private const val OVERDUE = 30 * SECOND

/** A call that blocks cannot be cancelled, and keeps its thread. */
private const val THREADS_MAX = 10
private const val HANGS = "it has not returned; give its requests a timeout"
private const val SIGN_IN = "the user must sign in again; then pass the new credential to renew()"
private const val NO_PASS =
    "the renew callback returned a credential without a pass; the backend must enrol with valid_until"
private const val SAME_PASS =
    "the renew callback returned the current pass; it must fetch a new credential on each call"
private const val RENEWING =
    "the agent is renewing it; if this lasts, check the backend's valid_until and the stations' clocks"
private const val RENEW = "pass a new credential to renew(), or set Options.renew"

/**
 * Keeps the pass of a login that expires up to date, with the application's callback [fetch] if there is one.
 *
 * Each call is a coroutine on `Dispatchers.IO`, which nothing waits for. Everything else runs on the core's thread.
 */
internal class Renewal(
    private val driver: Driver,
    val credential: Credential,
    private val fetch: (suspend () -> Credential)?,
) {
    private val core = driver.core
    private val schedule = RenewalSchedule(core.context::randomUpTo)
    private var call: Job? = null
    private var overdueAt = 0L
    private var previous = ByteArray(0)
    private val scope by lazy { CoroutineScope(Dispatchers.IO.limitedParallelism(THREADS_MAX)) }
    private var failure: String? = null

    private val login get() = core.attachment.login
    private val isLapsed get() = core.attachment.lapse != null

    val isSignInRequired: Boolean get() = schedule.isSignInRequired

    /** The reason why the callback brings no pass, if there is one. */
    val problem: String? get() = if (isSignInRequired) SIGN_IN else failure

    /** The cause and the remedy of a lapse. No pass would help a host that has ended, or whose key is refused. */
    val lapseProblem: String?
        get() = core.attachment.lapse?.takeIf { core.end == null && !core.attachment.isKeyRefused }?.let {
            "the login has lapsed ($it); ${problem ?: if (fetch == null) RENEW else RENEWING}"
        }

    init {
        if (login.isNotEmpty()) schedule.savedPass(login, core.context.clocks)
    }

    /** Uses a new pass. The current one, or an empty one, changes nothing. Returns whether it was new. */
    fun accept(newLogin: ByteArray): Boolean {
        if (newLogin.isEmpty() || newLogin.contentEquals(login)) return false
        core.renewLogin(newLogin)
        schedule.newPass(newLogin, driver.now)
        failure = null
        return true
    }

    /** Allows a call that is due at once. */
    fun endPause() = schedule.endPause()

    /** Takes part in a turn: starts a call if one is due, or gives up the current one. */
    fun update() {
        val fetch = fetch ?: return
        val phase = core.attachment.phase
        schedule.observe(phase == Phase.OPEN, isLapsed)
        if (driver.now < schedule.dueAt(isLapsed)) failure = null // another station has accepted the pass after all
        if (phase == Phase.OFF || phase == Phase.ENDED || driver.isStopped) return
        if (call != null && driver.hasReached(overdueAt)) {
            call?.cancel()
            finish(Result.failure(TimeoutException(HANGS)))
        }
        if (call == null && driver.hasReached(schedule.nextCall(isLapsed))) start(fetch)
        if (call != null) driver.hasReached(overdueAt) // this sets the timer
    }

    fun close() {
        call?.cancel()
    }

    private fun start(fetch: suspend () -> Credential) {
        previous = login
        schedule.callStarted(isLapsed)
        overdueAt = driver.now + OVERDUE
        call = scope.launch {
            val own = coroutineContext.job
            // An expired `withTimeout` is a failure too.
            val result = runCatching { fetch().passFor(credential) }
            driver.post { if (call === own) finish(result) }
        }
    }

    /** Applies the result of the current call, which began while the agent had the pass [previous]. */
    private fun finish(result: Result<ByteArray>) {
        call = null
        // The user signs in while a call with the old token is under way. Its failure must not ask for another sign-in.
        val isCurrent = login === previous
        schedule.callEnded(driver.now, needsSignIn = isCurrent && result.exceptionOrNull() is SignInRequiredException)
        val fetched = result.getOrElse {
            if (isCurrent) failed("the renew callback failed, and will be called again: $it")
            return
        }
        if (accept(fetched) || !isCurrent) return
        schedule.isSignInRequired = false
        when {
            fetched.isNotEmpty() -> failed(SAME_PASS)
            isLapsed -> failed(NO_PASS)
            else -> schedule.noPass()
        }
    }

    private fun failed(cause: String) {
        if (cause == failure) return
        failure = cause
        core.log(Level.WARNING, "$problem")
    }
}
