package roamcast.core

import roamcast.wire.LiveMsg

private const val BUCKET = 30 * SECOND

/**
 * Estimates how long a frame was held up. Its delay is the host's clock at its arrival minus the station's at its
 * departure. Its age is the excess over the smallest delay in the last 30 to 60 s of traffic.
 */
private class LiveAge {
    private var bucketStart = 0L
    private var current = NEVER
    private var previous = NEVER

    val baseDelay: Long get() = minOf(current, previous)

    fun observe(now: Long, at: Long): Long {
        if (current == NEVER) {
            bucketStart = now
        } else if (now - bucketStart >= BUCKET) {
            previous = current + (now - bucketStart) / DRIFT
            bucketStart = now
            current = NEVER
        }
        current = minOf(current, now - at)
        return now - at - baseDelay
    }
}

/** Incoming live messages, which wait for their turn in the stream but not beyond their deadline. */
internal class LiveBuffer(private val context: Context) {
    /** It is next once this many entries and notices have been taken. */
    private class Waiting(val frame: LiveMsg, val entries: Long, val notices: Long, val deadline: Long)

    var given = 0L
    var expired = 0L
    private val queue = ArrayDeque<Waiting>()
    private var bytes = 0L
    private var age = LiveAge()

    private val isFull get() = queue.size >= context.settings.liveInHand || bytes > context.settings.liveInHandBytes

    /** Starts a session. [reading] is the station's clock, or 0. */
    fun open(reading: Long) {
        age = LiveAge()
        if (reading != 0L) age.observe(context.now, reading)
    }

    fun clear() {
        queue.clear()
        bytes = 0
    }

    /** Queues a message behind this many entries and notices. Returns the time for which it was held up on its way. */
    fun put(frame: LiveMsg, entries: Long, notices: Long): Long {
        val heldUp = age.observe(context.now, frame.at)
        bytes += frame.body.size
        queue.removeWhile({ isFull || it.deadline < context.now }) {
            bytes -= it.frame.body.size
            expired++
        }
        queue += Waiting(frame, entries, notices, deadlineOf(frame))
        return heldUp
    }

    /** Returns the next message that is due after this many entries and notices, under the number [delivery]. */
    fun take(entries: Long, notices: Long, delivery: Long): Delivery.OfLive? {
        queue.removeWhile({ it.entries <= entries && it.notices <= notices }) {
            bytes -= it.frame.body.size
            // Later frames may have lowered the base delay, and so shown that the message was already old.
            val deadline = minOf(it.deadline, deadlineOf(it.frame))
            if (context.now <= deadline) {
                given++
                return Delivery.OfLive(delivery, it.frame, deadline)
            }
            expired++
        }
        return null
    }

    private fun deadlineOf(frame: LiveMsg) = (frame.at + age.baseDelay).saturatingPlus(frame.left)
}
