// Races the addresses of a relay below OkHttp, because OkHttp 4 gives each address its whole connect timeout.

package roamcast.link

import okhttp3.Dns
import okhttp3.Interceptor
import okhttp3.OkHttpClient
import okhttp3.Response
import java.io.FilterInputStream
import java.io.FilterOutputStream
import java.io.IOException
import java.io.InputStream
import java.io.OutputStream
import java.net.InetAddress
import java.net.InetSocketAddress
import java.net.ProtocolException
import java.net.Socket
import java.net.SocketAddress
import java.net.SocketException
import java.net.UnknownHostException
import java.security.cert.CertificateException
import java.util.concurrent.CopyOnWriteArraySet
import javax.net.SocketFactory
import javax.net.ssl.SSLPeerUnverifiedException
import javax.net.ssl.SSLSocketFactory

/**
 * The resolver and the socket factory for one WebSocket. It gets its addresses and sockets from those of [app].
 *
 * OkHttp sees one address and one socket, so it sends one request, and OkHttp 5 starts no race of its own.
 */
internal class RelayDial(private val app: OkHttpClient) : SocketFactory(), Dns {
    private val sockets = ArrayList<Socket>()
    private var isClosed = false

    /** The addresses that have won a race, or have lost it despite their head start. */
    private val spent = CopyOnWriteArraySet<InetAddress>()

    /** The result of the latest lookup, which is that of the proxy if there is one. */
    @Volatile
    private var addresses = emptyList<InetAddress>()

    @Volatile
    private var fallbacks = emptyList<InetAddress>()

    /** Whether the other end has answered the request, even if an interceptor of the app has thrown since. */
    @Volatile
    var isAnswered = false
        private set

    /** Sends the request. If the winner fails before it answers, as in TLS, the addresses after it race again. */
    fun proceed(chain: Interceptor.Chain): Response {
        try {
            return chain.proceed(chain.request()).also { isAnswered = true }
        } catch (error: IOException) {
            if (fallbacks.isEmpty() || chain.call().isCanceled() || isFinal(error)) throw error
            spent += addresses - fallbacks.toSet()
            fallbacks = emptyList()
            return runCatching { proceed(chain) }.getOrElse { throw error }
        }
    }

    /** Closes all sockets, including one that OkHttp has dropped after an exception of the app. */
    @Synchronized
    fun close() {
        isClosed = true
        sockets.forEach(Socket::close)
    }

    override fun lookup(hostname: String): List<InetAddress> {
        addresses = try {
            alternateFamilies(app.dns.lookup(hostname).distinct() - spent)
        } catch (error: Throwable) {
            // OkHttp 5 may call the resolver on a thread of its own.
            throw UnknownHostException(error.message ?: error.toString()).initCause(error)
        }
        return addresses.take(1)
    }

    @Synchronized
    override fun createSocket(): Socket = RacingSocket().also { if (isClosed) it.close() else sockets.add(it) }

    override fun createSocket(host: String, port: Int) = unsupported()

    override fun createSocket(host: String, port: Int, localHost: InetAddress?, localPort: Int) = unsupported()

    override fun createSocket(host: InetAddress, port: Int) = unsupported()

    override fun createSocket(host: InetAddress, port: Int, localHost: InetAddress?, localPort: Int) = unsupported()

    /**
     * Stands for the socket that wins the race, and forwards the calls that OkHttp makes.
     *
     * OkHttp writes and closes on a thread of its own, where it catches only an IOException.
     */
    inner class RacingSocket : Socket() {
        private val dial = TcpDial(app.socketFactory)
        private var readTimeout = 0

        @Volatile
        private var connected: Socket? = null
        val winner: Socket get() = connected ?: throw SocketException("the socket is not connected")

        override fun connect(endpoint: SocketAddress, timeout: Int) {
            val first = endpoint as InetSocketAddress
            val rivals = addresses.takeIf { first.address in it } ?: listOf(first.address)
            connected = dial.connect(rivals, first.port, timeout)
            winner.soTimeout = readTimeout
            fallbacks = rivals.drop(1).takeLastWhile { it != winner.inetAddress }
        }

        override fun close() {
            dial.close()
            super.close()
        }

        override fun getSoTimeout() = readTimeout

        override fun setSoTimeout(timeout: Int) {
            readTimeout = timeout
            connected?.soTimeout = timeout
        }

        override fun getInputStream(): InputStream = object : FilterInputStream(winner.getInputStream()) {
            override fun close() = this@RacingSocket.close()
        }

        override fun getOutputStream(): OutputStream = object : FilterOutputStream(winner.getOutputStream()) {
            override fun write(bytes: ByteArray, at: Int, size: Int) = failingAsIo { out.write(bytes, at, size) }

            override fun flush() = failingAsIo(out::flush)

            override fun close() = this@RacingSocket.close()
        }

        override fun shutdownInput() = failingAsIo(winner::shutdownInput)

        override fun shutdownOutput() = failingAsIo(winner::shutdownOutput)

        override fun isConnected() = connected != null

        override fun isInputShutdown() = connected?.isInputShutdown == true

        override fun isOutputShutdown() = connected?.isOutputShutdown == true
    }
}

/** Layers the app's [tls] over the winner of a race itself, because Android's TLS uses the socket's file descriptor. */
internal class TlsOverWinner(private val tls: SSLSocketFactory) : SSLSocketFactory() {
    override fun createSocket(socket: Socket, host: String, port: Int, autoClose: Boolean): Socket =
        tls.createSocket((socket as? RelayDial.RacingSocket)?.winner ?: socket, host, port, autoClose)

    override fun getDefaultCipherSuites(): Array<String> = tls.defaultCipherSuites

    override fun getSupportedCipherSuites(): Array<String> = tls.supportedCipherSuites

    override fun createSocket(host: String, port: Int) = unsupported()

    override fun createSocket(host: String, port: Int, localHost: InetAddress?, localPort: Int) = unsupported()

    override fun createSocket(host: InetAddress, port: Int) = unsupported()

    override fun createSocket(host: InetAddress, port: Int, localHost: InetAddress?, localPort: Int) = unsupported()
}

/** Runs code of the app, and turns whatever it throws into an IOException, which OkHttp reports with its cause. */
internal inline fun <T> failingAsIo(action: () -> T): T = try {
    action()
} catch (error: Throwable) {
    throw error as? IOException ?: IOException(error.message ?: error.toString(), error)
}

/** Returns whether [error] is one after which OkHttp tries no other address either. */
private fun isFinal(error: IOException) =
    error is ProtocolException || error is SSLPeerUnverifiedException || error.cause is CertificateException

private fun unsupported(): Socket = throw SocketException("this factory makes only the sockets that OkHttp connects")
