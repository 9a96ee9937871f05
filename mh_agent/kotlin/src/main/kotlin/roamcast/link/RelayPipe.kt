package roamcast.link

import okhttp3.Dispatcher
import okhttp3.OkHttpClient
import okhttp3.Request
import okhttp3.Response
import okhttp3.WebSocket
import okhttp3.WebSocketListener
import okio.ByteString
import okio.ByteString.Companion.toByteString
import java.net.ProtocolException
import java.util.concurrent.ExecutorService
import java.util.concurrent.Future

/** A fragment fits in one message. The relay forwards only whole messages, and allows 16 KiB. */
private const val MESSAGE_BYTES = 8192

/** OkHttp closes a WebSocket whose queue exceeds 16 MiB, and does not tell when the queue has shrunk. */
private const val SOCKET_QUEUE_BYTES = 12 shl 20
private const val REFILL_MS = 100L
private const val NORMAL_CLOSURE = 1000
private const val SWITCHING_PROTOCOLS = 101

/** Close codes are not authenticated, so they only fail an attempt. */
private val CLOSE_CODES = mapOf(
    1001 to "it is stopping",
    1002 to "it did not understand the request; a proxy in front of it must pass on the URL's query",
    1008 to "the handshake took too long",
    1013 to "it has too many connections",
    4000 to "it does not know this station",
    4001 to "it cannot reach this station",
    4002 to "authentication failed: wrong station key configured here, or the relay reaches another station",
)

/** One WebSocket through one relay to one station. */
internal class RelayPipe(private val relay: String, private val listener: PipeListener) : WebSocketListener(), Pipe {
    private var socket: WebSocket? = null
    private val backlog = ArrayDeque<ByteString>()
    private var backlogBytes = 0L
    private var refill: Future<*>? = null
    private var isFinishing = false
    private var isAborted = false

    @Volatile
    private var dial: RelayDial? = null

    override val isAnswered get() = dial?.isAnswered == true

    override val queuedBytes: Long
        @Synchronized get() = backlogBytes + (socket?.queueSize() ?: 0)

    @Synchronized
    fun connect(client: OkHttpClient, request: Request) {
        if (isAborted) return
        val dial = RelayDial(client).also { dial = it }
        socket = client.newBuilder()
            .dispatcher(Dispatcher(Threads()))
            .dns(dial)
            .socketFactory(dial)
            .addInterceptor(dial::proceed)
            .build()
            .newWebSocket(request, this)
    }

    @Synchronized
    override fun write(bytes: ByteArray) {
        if (isAborted) return
        for (at in bytes.indices step MESSAGE_BYTES) {
            backlog.add(bytes.toByteString(at, minOf(MESSAGE_BYTES, bytes.size - at)))
        }
        backlogBytes += bytes.size
        if (refill == null) fillSocket()
    }

    @Synchronized
    override fun finish() {
        isFinishing = true
        if (refill == null) fillSocket()
    }

    @Synchronized
    override fun abort() {
        isAborted = true
        backlog.clear()
        refill?.cancel(false)
        socket?.cancel()
        dial?.close()
    }

    fun end(problem: String) {
        abort()
        listener.ended("relay $relay: $problem")
    }

    @Synchronized
    private fun fillSocket() {
        val socket = socket ?: return
        while (socket.queueSize() < SOCKET_QUEUE_BYTES) {
            val message = backlog.removeFirstOrNull() ?: break
            backlogBytes -= message.size
            socket.send(message)
        }
        refill = if (backlog.isEmpty()) null else LinkThreads.after(REFILL_MS, ::fillSocket)
        if (isFinishing && backlog.isEmpty()) socket.close(NORMAL_CLOSURE, null)
    }

    override fun onOpen(webSocket: WebSocket, response: Response) {
        // OkHttp would inflate messages even though the request has not offered that.
        if (response.header(EXTENSIONS) != null) throw ProtocolException("a proxy has turned on WebSocket compression")
        listener.opened()
    }

    override fun onMessage(webSocket: WebSocket, bytes: ByteString) = listener.received(bytes.toByteArray())

    override fun onMessage(webSocket: WebSocket, text: String) = end("it sent text, so it is not a Roamcast relay")

    override fun onClosing(webSocket: WebSocket, code: Int, reason: String) {
        end(CLOSE_CODES[code] ?: CLOSED)
        webSocket.close(NORMAL_CLOSURE, null) // OkHttp releases the connection only when both sides have closed
    }

    override fun onFailure(webSocket: WebSocket, t: Throwable, response: Response?) {
        val status = response?.code?.takeIf { it != SWITCHING_PROTOCOLS } ?: return end(problemOf(t))
        end("the answer was HTTP $status instead of a WebSocket; check the URL, and any proxy or captive portal")
    }

    /** OkHttp's usual threads keep the JVM alive, and an exception that escapes on them ends an Android app. */
    private inner class Threads : ExecutorService by LinkThreads.blocking {
        override fun execute(call: Runnable) = LinkThreads.blocking.execute {
            runCatching(call::run).onFailure { end(problemOf(it)) }
        }
    }
}
