package roamcast.link

import roamcast.wire.GREETING
import roamcast.wire.Station
import roamcast.wire.tcpAddressOf
import java.net.InetAddress
import java.net.Socket
import java.util.concurrent.LinkedBlockingQueue
import java.util.concurrent.atomic.AtomicLong

private const val BUFFER_BYTES = 32 shl 10

/** Ends the queue of writes. It is recognised by its identity. */
private val END = ByteArray(0)

/** Direct connections. [routes] replaces endpoints, as in the credential. Each dial resolves its name again. */
internal class TcpTransport(
    private val routes: Map<String, String> = emptyMap(),
    private val resolve: (String) -> List<InetAddress> = { InetAddress.getAllByName(it).asList() },
) : Transport {
    override val holdsEarlyFrames = false

    override fun open(station: Station, opening: ByteArray, listener: PipeListener): Pipe =
        TcpPipe(routes[station.endpoint] ?: station.endpoint, resolve, listener).apply {
            write(opening)
            LinkThreads.blocking.execute(::run)
        }
}

/** One thread connects and reads, and another writes. */
private class TcpPipe(
    private val endpoint: String,
    private val resolve: (String) -> List<InetAddress>,
    private val listener: PipeListener,
) : Pipe {
    private val dial = TcpDial()
    private val writes = LinkedBlockingQueue<ByteArray>()
    private val unwritten = AtomicLong()

    /** The connected socket, unless it is finishing. */
    @Volatile
    private var resettable: Socket? = null

    @Volatile
    override var isAnswered = false
        private set

    override val queuedBytes get() = unwritten.get()

    override fun write(bytes: ByteArray) {
        unwritten.addAndGet(bytes.size.toLong())
        writes.add(bytes)
    }

    override fun finish() {
        resettable = null
        writes.add(END)
    }

    override fun abort() {
        // Otherwise the kernel would go on sending its buffer, and take a slow link from the next connection.
        unlessBroken { resettable?.setSoLinger(true, 0) }
        dial.close()
        writes.clear()
        writes.add(END)
    }

    fun run() {
        val problem = runCatching(::connectAndRead).getOrElse(::problemOf)
        abort()
        listener.ended("$endpoint: $problem")
    }

    /** Returns why the connection has ended. */
    private fun connectAndRead(): String {
        val address = tcpAddressOf(endpoint) ?: return "the endpoint must have the form tcp://HOST:PORT"
        val socket = dial.connect(resolve(address.hostString), address.port)
        resettable = socket
        isAnswered = true
        listener.opened()
        LinkThreads.blocking.execute { unlessBroken { writeAll(socket) } }
        // A station that cannot decrypt HELLO closes without an answer, possibly in the middle of its greeting.
        return if (readAll(socket) in 1..GREETING.size) {
            "authentication failed: wrong station key configured here, or the address reaches another server"
        } else {
            CLOSED
        }
    }

    private fun readAll(socket: Socket): Long {
        val input = socket.getInputStream()
        val buffer = ByteArray(BUFFER_BYTES)
        var total = 0L
        while (true) {
            val size = input.read(buffer)
            if (size < 0) return total
            total += size
            listener.received(buffer.copyOf(size))
        }
    }

    private fun writeAll(socket: Socket) {
        val output = socket.getOutputStream().buffered(BUFFER_BYTES)
        while (true) {
            if (writes.isEmpty()) output.flush()
            val bytes = writes.take()
            if (bytes === END) break
            output.write(bytes)
            unwritten.addAndGet(-bytes.size.toLong())
        }
        output.flush()
        // A close with unread input would reset the connection, and could discard the last frames.
        socket.shutdownOutput()
    }
}
