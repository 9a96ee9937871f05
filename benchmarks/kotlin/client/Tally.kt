package roamcast.benchmark

import java.nio.ByteBuffer
import java.util.concurrent.TimeUnit
import java.util.concurrent.locks.ReentrantLock
import kotlin.concurrent.withLock

/** Counts the deliveries, and those that do not follow their predecessor. Each body starts with its number. */
class Tally {
    private val lock = ReentrantLock()
    private val complete = lock.newCondition()
    private var awaited = 0
    private var delivered = 0
    private var disordered = 0
    private var next = 0

    fun count(body: ByteArray) = lock.withLock {
        val number = ByteBuffer.wrap(body).getInt()
        if (number != next) disordered++
        next = number + 1
        if (++delivered == awaited) complete.signal()
    }

    /** Waits up to a minute for [total] deliveries, and returns the counts. */
    fun await(total: Int): Map<String, Int> = lock.withLock {
        awaited = total
        var left = TimeUnit.MINUTES.toNanos(1)
        while (delivered < total && left > 0) left = complete.awaitNanos(left)
        mapOf("delivered" to delivered, "disordered" to disordered)
    }
}
