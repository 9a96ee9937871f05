package roamcast.agent

import java.util.concurrent.TimeUnit
import java.util.concurrent.locks.ReentrantLock
import kotlin.concurrent.withLock

/** A queue that any thread fills and one thread empties in batches. */
internal class TaskQueue {
    private val lock = ReentrantLock()
    private val filled = lock.newCondition()
    private var tasks = ArrayList<Runnable>()
    private var isClosed = false

    /** Returns false if the queue is closed. */
    fun offer(task: Runnable): Boolean = lock.withLock {
        if (isClosed) return false
        tasks.add(task)
        filled.signal()
        true
    }

    /** Returns all tasks, after waiting at most [micros] for the first. */
    fun takeAll(micros: Long): List<Runnable> = lock.withLock {
        if (tasks.isEmpty() && micros > 0) filled.await(micros, TimeUnit.MICROSECONDS)
        tasks.also { tasks = ArrayList() }
    }

    /** Refuses further tasks, and returns those that were not taken. */
    fun close(): List<Runnable> = lock.withLock {
        isClosed = true
        takeAll(0)
    }
}
