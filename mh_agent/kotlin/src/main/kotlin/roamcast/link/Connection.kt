package roamcast.link

import roamcast.core.BAD_FRAME
import roamcast.wire.CurveOutput
import roamcast.wire.DecodeError
import roamcast.wire.FragmentingCodec
import roamcast.wire.HandshakeRefused
import roamcast.wire.Station
import roamcast.wire.UpFrame
import java.util.concurrent.CompletableFuture
import java.util.concurrent.Semaphore

private const val POLITE_MS = 1000L

/** The socket is not read while this much waits for the core's thread. Each read also counts for its task. */
private const val UNREAD_BYTES_MAX = 1 shl 20
private const val TASK_BYTES = 64
private const val KEY_REFUSED = "400"

/** ZAP's answers are not authenticated, so they only fail an attempt. */
private val ZAP_STATUSES = mapOf(
    KEY_REFUSED to "authentication failed: this host's key is revoked, or has not reached the station yet",
    "500" to "the station asks to try again later",
)

/**
 * One encrypted connection to a station. It belongs to the core's thread, to which [Input] passes the pipe's events.
 *
 * The constructor starts to dial, or throws [DecodeError] if the station's key is invalid.
 */
internal class Connection(
    private val dialer: Dialer,
    private val transport: Transport,
    private val station: Station,
    private val listener: ConnectionListener,
) {
    /** Completes when the socket is closed. */
    val closed = CompletableFuture<Unit>()
    private val curve = dialer.takeClient(station.key)
    private val codec = FragmentingCodec()
    private val room = Semaphore(UNREAD_BYTES_MAX)
    private var isEstablished = false
    private var hasOverflowed = false

    @Volatile
    private var isOver = false
    private val pipe = transport.open(station, curve.opening, Input())

    fun send(frame: UpFrame) {
        if (isOver || hasOverflowed) return
        for (encoded in codec.encode(frame)) write(curve.seal(encoded))
    }

    /** Closes the socket. If [isPolite], its queued frames first get a moment to leave. */
    fun close(isPolite: Boolean = false) {
        if (isOver) return
        isOver = true
        room.release(UNREAD_BYTES_MAX)
        if (isPolite && isEstablished) finish() else abort()
        if (pipe.isAnswered) curve.destroy() else dialer.returnClient(station.key, curve)
    }

    private fun finish() {
        pipe.finish()
        val limit = LinkThreads.after(POLITE_MS, ::abort)
        closed.thenRun { limit.cancel(false) }
    }

    private fun abort() {
        try {
            pipe.abort()
        } finally {
            closed.complete(Unit)
        }
    }

    private fun write(bytes: ByteArray) {
        if (hasOverflowed) return
        hasOverflowed = pipe.queuedBytes + bytes.size > dialer.queuedBytesMax
        if (hasOverflowed) post { fail("the link is too slow for the messages sent") } else pipe.write(bytes)
    }

    private fun receive(bytes: ByteArray) {
        try {
            curve.feed(bytes, output = ::handle)
            if (curve.isOpen) establish()
        } catch (refusal: HandshakeRefused) {
            if (refusal.status == KEY_REFUSED) listener.keyRefused()
            fail(ZAP_STATUSES[refusal.status] ?: refusal.message)
        } catch (error: DecodeError) {
            fail("$BAD_FRAME: ${error.message}")
        }
    }

    private fun handle(output: CurveOutput) {
        when (output) {
            is CurveOutput.Initiate -> {
                write(output.bytes)
                if (transport.holdsEarlyFrames) establish()
            }

            is CurveOutput.Pong -> write(output.bytes)

            is CurveOutput.Frame -> {
                establish()
                for (frame in codec.decode(output.bytes)) if (!isOver) listener.received(frame)
            }
        }
    }

    private fun establish() {
        if (isEstablished) return
        isEstablished = true
        listener.established()
    }

    private fun fail(reason: String) {
        if (isOver) return
        close()
        listener.lost(reason)
    }

    private inline fun post(crossinline task: () -> Unit) = dialer.coreThread.execute { if (!isOver) task() }

    private inner class Input : PipeListener {
        override fun opened() = post(listener::accepted)

        override fun received(bytes: ByteArray) {
            if (isOver) return
            val cost = minOf(bytes.size + TASK_BYTES, UNREAD_BYTES_MAX)
            room.acquireUninterruptibly(cost)
            post {
                room.release(cost)
                receive(bytes)
            }
        }

        override fun ended(problem: String) {
            if (closed.complete(Unit)) post { fail(problem) }
        }
    }
}
