// The thread that owns a core, and the means to keep the application's code off it.

package roamcast.agent

import kotlinx.coroutines.Dispatchers
import kotlinx.coroutines.ExperimentalForInheritanceCoroutinesApi
import kotlinx.coroutines.flow.FlowCollector
import kotlinx.coroutines.flow.StateFlow
import kotlin.coroutines.EmptyCoroutineContext
import kotlin.coroutines.intrinsics.COROUTINE_SUSPENDED
import kotlin.coroutines.intrinsics.intercepted
import kotlin.coroutines.intrinsics.suspendCoroutineUninterceptedOrReturn
import kotlin.coroutines.resume

/** Nothing escapes from [work], because its last steps call the dispatchers of the app, which may throw. */
internal class CoreThread(host: String, work: Runnable) : Thread({ runCatching(work::run) }, "roamcast-core-$host") {
    init {
        isDaemon = true
    }
}

/**
 * Continues on another thread if this is a core's.
 *
 * A coroutine without a dispatcher of its own, as in `suspend fun main` or under `Dispatchers.Unconfined`, continues on
 * the thread that resumes it. Every wait that a core's thread can end is therefore followed by this call.
 */
internal suspend fun leaveCoreThread() {
    if (Thread.currentThread() !is CoreThread) return
    // `suspendCoroutine` and `withContext` would stay on this thread whenever the other one is faster.
    suspendCoroutineUninterceptedOrReturn { continuation ->
        Dispatchers.IO.dispatch(EmptyCoroutineContext) { continuation.intercepted().resume(Unit) }
        COROUTINE_SUSPENDED
    }
}

/** Runs a wait that a core's thread may end. */
internal suspend inline fun <T> awaitCore(wait: () -> T): T =
    try {
        wait()
    } finally {
        leaveCoreThread()
    }

/** A read-only view of a flow that a core's thread updates. */
@OptIn(ExperimentalForInheritanceCoroutinesApi::class)
internal class CoreStateFlow<T>(private val source: StateFlow<T>) : StateFlow<T> by source {
    override suspend fun collect(collector: FlowCollector<T>): Nothing = awaitCore {
        source.collect {
            leaveCoreThread()
            collector.emit(it)
        }
    }
}
