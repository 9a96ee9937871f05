package roamcast.link

import java.util.concurrent.ExecutorService
import java.util.concurrent.Future
import java.util.concurrent.ScheduledThreadPoolExecutor
import java.util.concurrent.SynchronousQueue
import java.util.concurrent.ThreadFactory
import java.util.concurrent.ThreadPoolExecutor
import java.util.concurrent.TimeUnit

/**
 * The threads of all links. They are daemons and end when idle, so nothing has to shut them down.
 *
 * A socket occupies its threads for as long as it is open, which would starve `Dispatchers.IO`.
 */
internal object LinkThreads {
    private const val IDLE_SECONDS = 2L
    private val factory = ThreadFactory { Thread(it, "roamcast-link").apply { isDaemon = true } }

    val blocking: ExecutorService =
        ThreadPoolExecutor(0, Int.MAX_VALUE, IDLE_SECONDS, TimeUnit.SECONDS, SynchronousQueue(), factory)

    private val timers = ScheduledThreadPoolExecutor(1, factory).apply {
        setKeepAliveTime(IDLE_SECONDS, TimeUnit.SECONDS)
        allowCoreThreadTimeOut(true)
        removeOnCancelPolicy = true
    }

    /** [task] must not block. */
    fun after(millis: Long, task: Runnable): Future<*> = timers.schedule(task, millis, TimeUnit.MILLISECONDS)
}
