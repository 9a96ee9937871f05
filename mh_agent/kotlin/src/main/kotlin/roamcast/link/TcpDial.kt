package roamcast.link

import java.io.IOException
import java.net.Inet6Address
import java.net.InetAddress
import java.net.InetSocketAddress
import java.net.Socket
import java.net.SocketException
import java.util.concurrent.LinkedBlockingQueue
import java.util.concurrent.TimeUnit
import javax.net.SocketFactory

/** The head start of an address over the next one, unless it fails sooner (RFC 8305). */
private const val HEAD_START_MS = 250L

/** Connects to whichever address of a name answers first. [factory] may be the app's, so it may block or throw. */
internal class TcpDial(private val factory: SocketFactory = SocketFactory.getDefault()) {
    private val sockets = ArrayList<Socket>()
    private val results = LinkedBlockingQueue<Result<Socket>>()
    private var isClosed = false

    /**
     * Blocks until one address is connected, or throws the error of the last to fail.
     *
     * Each address has [timeoutMs]. By default it has no limit, because the core gives up slow dials.
     */
    fun connect(addresses: List<InetAddress>, port: Int, timeoutMs: Int = 0): Socket {
        val untried = ArrayDeque(alternateFamilies(addresses))
        var failures = 0
        while (true) {
            untried.removeFirstOrNull()?.let { start(InetSocketAddress(it, port), timeoutMs) }
            val result = if (untried.isEmpty()) results.take() else results.poll(HEAD_START_MS, TimeUnit.MILLISECONDS)
            if (result == null || (result.isFailure && ++failures < addresses.size)) continue
            return result.getOrThrow().also { close(except = it) }
        }
    }

    /** Closes the sockets, including one that [connect] has returned. Any thread may call it. */
    @Synchronized
    fun close(except: Socket? = null) {
        isClosed = true
        for (socket in sockets) if (socket !== except) runCatching(socket::close)
    }

    @Synchronized
    private fun start(address: InetSocketAddress, timeoutMs: Int) {
        if (isClosed) throw SocketException("the dial was given up")
        LinkThreads.blocking.execute {
            results.add(runCatching { factory.createSocket().also(::adopt).apply { connect(address, timeoutMs) } })
        }
    }

    @Synchronized
    private fun adopt(socket: Socket) {
        if (isClosed) socket.close() else sockets.add(socket)
        // The first use of a socket creates its descriptor, which a simultaneous close could miss.
        socket.tcpNoDelay = true
    }
}

/** Alternates between IPv6 and IPv4, starting with the resolver's choice, so that a broken family costs one attempt. */
internal fun alternateFamilies(addresses: List<InetAddress>): List<InetAddress> =
    addresses.groupBy { it is Inet6Address }.values.flatMap { it.withIndex() }.sortedBy { it.index }.map { it.value }

internal inline fun unlessBroken(useSocket: () -> Unit) {
    try {
        useSocket()
    } catch (_: IOException) {
        // The socket's reader reports its end, after the bytes that have still arrived.
    }
}
