package roamcast.agent

import kotlinx.coroutines.Dispatchers
import kotlinx.coroutines.NonCancellable
import kotlinx.coroutines.sync.Mutex
import kotlinx.coroutines.sync.withLock
import kotlinx.coroutines.withContext
import kotlinx.coroutines.withTimeoutOrNull
import roamcast.store.FileStore
import java.io.File
import java.util.concurrent.ConcurrentHashMap
import java.util.concurrent.atomic.AtomicReference
import kotlin.time.Duration
import kotlin.time.Duration.Companion.seconds

/** The time in which a coroutine that was launched to close an agent can be expected to start. */
private val GRACE = 1.seconds

/**
 * Passes a directory from one agent to the next within a process. Openings and erasures take effect in their order.
 *
 * `onDestroy` cannot wait for `close`, so a recreated activity finds the state locked by an agent that is closing. This
 * class only waits for such an agent. The store's lock is what excludes a second one.
 */
internal class OpenQueue private constructor(private val directory: File) {
    private val mutex = Mutex()
    private val current = AtomicReference<Closing?>()

    suspend fun open(start: suspend () -> Agent): Agent = mutex.withLock {
        current.get()?.let { previous ->
            withTimeoutOrNull(GRACE) { previous.awaitRelease() }
            // The agent's user may be queued behind this call with an erasure, so just waiting could deadlock.
            if (previous.isUnderWay) previous.close(null)
        }
        start().apply {
            current.set(closing)
            closing.onRelease { current.compareAndSet(closing, null) }
        }
    }

    /** Signing out usually ends the caller's own scope, which must not leave the state behind. */
    suspend fun erase(): Unit = withContext(NonCancellable) {
        mutex.withLock {
            current.get()?.close(Duration.ZERO)
            withContext(Dispatchers.IO) { FileStore.erase(directory) }
        }
    }

    companion object {
        private val all = ConcurrentHashMap<File, OpenQueue>()

        /** This does not resolve symbolic links, because it runs on the caller's thread. */
        fun of(directory: File): OpenQueue = all.getOrPut(directory.absoluteFile) { OpenQueue(directory) }
    }
}
