package roamcast.link

import okhttp3.ConnectionSpec
import okhttp3.Cookie
import okhttp3.CookieJar
import okhttp3.Dns
import okhttp3.HttpUrl
import okhttp3.OkHttpClient
import roamcast.wire.Detach
import roamcast.wire.bigEndian
import roamcast.wire.encodeUp
import java.io.File
import java.io.FilterInputStream
import java.io.FilterOutputStream
import java.io.IOException
import java.io.InputStream
import java.io.OutputStream
import java.net.InetAddress
import java.net.InetSocketAddress
import java.net.Proxy
import java.net.ProxySelector
import java.net.Socket
import java.net.SocketAddress
import java.net.URI
import java.security.cert.X509Certificate
import java.util.concurrent.CopyOnWriteArrayList
import java.util.concurrent.CountDownLatch
import java.util.concurrent.ExecutionException
import java.util.concurrent.TimeUnit
import java.util.concurrent.atomic.AtomicBoolean
import java.util.concurrent.atomic.AtomicReference
import javax.net.ssl.SSLSocket
import javax.net.ssl.X509TrustManager
import kotlin.test.Test
import kotlin.test.assertContains
import kotlin.test.assertContentEquals
import kotlin.test.assertEquals
import kotlin.test.assertFalse
import kotlin.test.assertNotEquals
import kotlin.test.assertSame

internal class RelayLinkTest : LinkContract(isRelay = true) {
    private val resolver = object : Dns {
        override fun lookup(hostname: String) = resolve()
    }
    private val sockets = RecordingSockets()

    /** Without a connect timeout, only a race gets past a silent address. */
    private val app = OkHttpClient.Builder().proxy(Proxy.NO_PROXY).dns(resolver).socketFactory(sockets)
        .connectTimeout(0, TimeUnit.SECONDS)
    private var scheme = "ws"
    private val earlierPorts = ArrayList<Int>()

    override fun transports() = (earlierPorts + server.localPort).map {
        RelayTransport("$scheme://$host:$it/mq", app.build())
    }

    private fun acceptTls(): Peer {
        val socket = StationCertificate.server.createSocket(accept().socket, null, true) as SSLSocket
        return Peer(socket, isRelay = true)
    }

    /** Lets the client refuse the certificate. */
    private fun offerTls() = runCatching { (acceptTls().socket as SSLSocket).startHandshake() }

    /**
     * Checks that the hook which [install] adds fails only its attempt, whatever it throws, and leaves no socket.
     *
     * [serve] plays the relay until the hook is called. The name has one address at first, and then two.
     */
    private fun assertContained(serve: () -> Unit = {}, install: OkHttpClient.Builder.(fail: () -> Nothing) -> Unit) {
        val crashes = recordCrashes()
        val errors = listOf(ExecutionException("no token", null), NotImplementedError("to do"), Throwable("plain"))
        val current = AtomicReference<Throwable>()
        app.install { throw current.get() }
        var number = 0
        for (addresses in listOf(listOf(LOOPBACK), listOf(InetAddress.getByName("::1"), LOOPBACK))) {
            resolve = { addresses }
            for (error in errors) {
                current.set(error)
                dial(++number)
                serve()
                assertContains(problem(), error.message.orEmpty())
                until { sockets.made.all(Socket::isClosed) && linkThreads().isEmpty() }
                assertEquals(emptyList(), crashes.toList())
            }
        }
    }

    @Test
    fun `the request names the station and this release, and passes the app's interceptors`() {
        app.addInterceptor { it.proceed(it.request().newBuilder().header("X-App", "courier").build()) }
        val request = establish().request
        val version = File("pom.xml").readText().substringAfter("<version>").substringBefore('<')
        assertContains(request.first(), Regex("""GET /mq/s1\?open=[\w-]{355} """))
        assertContains(request, "User-Agent: roamcast/$version")
        assertContains(request, "Sec-WebSocket-Protocol: roamcast.1")
        assertContains(request, "X-App: courier")
    }

    @Test
    fun `the app's dispatcher, pings and timeouts neither affect the links nor are affected`() {
        val dispatcher = app.build().dispatcher.apply { maxRequests = 1 }
        app.pingInterval(1, TimeUnit.MILLISECONDS).callTimeout(1, TimeUnit.MILLISECONDS)
        val peers = (1..7).map(::establish)
        onCore { links.send(1, Detach(1)) }
        assertContentEquals(encodeUp(Detach(1)), peers.first().receive())
        assertEquals(0, dispatcher.runningCallsCount())
        onCore(links::close)
        assertFalse(dispatcher.executorService.isShutdown)
    }

    @Test
    fun `a refused upgrade is explained, and leaves neither its socket nor its opening`() {
        val requests = listOf(403, 302, 200).map { status ->
            dial(status)
            val peer = accept()
            peer.answer("$status Portal", "Location: /login", "Content-Length: 0")
            assertContains(problem(), "HTTP $status")
            peer.awaitEnd()
            peer.request.first()
        }
        assertEquals(requests, requests.distinct())
    }

    @Test
    fun `a dial without an answer leaves its opening to the next one only`() {
        dial(1)
        val unanswered = accept().request.first()
        onCore { links.keep(emptyList()) }
        assertEquals(unanswered, establish(2).request.first())
        onCore { links.keep(emptyList()) }
        assertNotEquals(unanswered, establish(3).request.first())
    }

    @Test
    fun `compression is neither offered nor accepted`() {
        dial()
        val peer = accept().apply { open("$EXTENSIONS: permessage-deflate") }
        assertFalse(peer.request.any { it.startsWith(EXTENSIONS) })
        assertContains(problem(), "compression")
        peer.awaitEnd()
    }

    @Test
    fun `close codes and text are explained, and end the socket`() {
        establish(1).apply { write(bigEndian(4001).copyOfRange(6, 8), opcode = 8) }.awaitEnd()
        assertContains(problem(), "it cannot reach this station")
        establish(2).apply { write("hello".toByteArray(), opcode = 1) }.awaitEnd()
        assertContains(problem(), "not a Roamcast relay")
    }

    @Test
    fun `a policy against cleartext is explained`() {
        app.connectionSpecs(listOf(ConnectionSpec.MODERN_TLS))
        dial()
        assertContains(problem(), "use wss://")
    }

    @Test
    fun `a silent relay loses the race, and is the fallback next time`() {
        val other = listen().also { earlierPorts += it.localPort }
        establish(1)
        accept(other).awaitEnd()
        dial(2)
        accept().answer("502 Bad Gateway", "Content-Length: 0")
        accept(other).welcome()
        assertEquals(listOf("accepted", "established"), List(2) { next() })
    }

    @Test
    fun `a race sends one request over the app's sockets and TLS, and closes the loser`() {
        val layered = CopyOnWriteArrayList<Socket>()
        val requests = CopyOnWriteArrayList<HttpUrl>()
        app.trusting(inspect = layered::add).addInterceptor { it.proceed(it.request().apply { requests.add(url) }) }
        scheme = "wss"
        silenceFirstAddress()
        dial()
        acceptTls().welcome()
        assertEquals(listOf("accepted", "established"), List(2) { next() })
        until { sockets.made.count(Socket::isClosed) == 1 }
        assertSame(layered.single(), sockets.made.single { !it.isClosed })
        assertEquals(1, requests.size)
    }

    @Test
    fun `the winner of a race needs a certificate for the name`() {
        app.trusting()
        scheme = "wss"
        host = "other.test"
        silenceFirstAddress()
        dial()
        offerTls()
        assertContains(problem(), "is for another name")
    }

    @Test
    fun `the winner of a race needs a trusted certificate`() {
        scheme = "wss"
        silenceFirstAddress()
        dial()
        offerTls()
        assertContains(problem(), "is not trusted")
    }

    @Test
    fun `the addresses of the app's proxy race too`() {
        silenceFirstAddress()
        app.proxy(Proxy(Proxy.Type.HTTP, InetSocketAddress.createUnresolved("proxy.test", server.localPort)))
        assertContains(establish().request.first(), "GET http://station.test:")
    }

    @Test
    fun `a winner that closes without an answer is followed by the next address`() {
        val other = listenOnIpv6(server.localPort)
        resolve = { listOf(LOOPBACK, other.inetAddress) }
        val isFirstGone = CountDownLatch(1)
        // The second address cannot win the first race, however late the first one's thread runs.
        app.socketFactory(
            RecordingSockets {
                object : Socket() {
                    override fun connect(endpoint: SocketAddress, timeout: Int) {
                        if (endpoint == other.localSocketAddress) isFirstGone.await()
                        super.connect(endpoint, timeout)
                    }
                }
            },
        )
        dial()
        val first = accept().apply { request }
        isFirstGone.countDown()
        first.socket.close()
        accept(other).welcome()
        assertEquals(listOf("accepted", "established"), List(2) { next() })
    }

    @Test
    fun `a race that is given up closes its sockets`() {
        silenceFirstAddress()
        server.close()
        dial()
        until { sockets.made.size == 2 }
        onCore { links.keep(emptyList()) }
        until { sockets.made.all(Socket::isClosed) }
        assertEquals(2, sockets.made.size)
    }

    @Test
    fun `the app's connect timeout ends a race`() {
        app.connectTimeout(100, TimeUnit.MILLISECONDS)
        silenceFirstAddress()
        server.close()
        dial()
        assertContains(problem(), "the connection failed")
    }

    @Test
    fun `an interceptor may throw anything`() = assertContained { fail -> addInterceptor { fail() } }

    @Test
    fun `an interceptor may throw after the answer, which has used up the opening`() {
        val openings = ArrayList<List<Byte>>()
        assertContained(serve = { openings += accept().open().asList() }) { fail ->
            addInterceptor { it.proceed(it.request()).also { fail() } }
        }
        assertEquals(openings, openings.distinct())
    }

    @Test
    fun `a resolver may throw anything`() = assertContained { fail ->
        dns(
            object : Dns {
                override fun lookup(hostname: String) = fail()
            },
        )
    }

    @Test
    fun `a proxy selector may throw anything`() = assertContained { fail ->
        proxy(null).proxySelector(
            object : ProxySelector() {
                override fun select(uri: URI) = fail()

                override fun connectFailed(uri: URI, address: SocketAddress, error: IOException) = fail()
            },
        )
    }

    @Test
    fun `an authenticator may throw anything`() =
        assertContained(serve = { accept().answer("401 Unauthorized", "Content-Length: 0") }) { fail ->
            authenticator { _, _ -> fail() }
        }

    @Test
    fun `a proxy's authenticator may throw anything`() = assertContained { fail ->
        scheme = "wss"
        proxy(Proxy(Proxy.Type.HTTP, server.localSocketAddress)).proxyAuthenticator { _, _ -> fail() }
    }

    @Test
    fun `a cookie jar may throw anything`() = assertContained { fail ->
        cookieJar(
            object : CookieJar {
                override fun loadForRequest(url: HttpUrl) = fail()

                override fun saveFromResponse(url: HttpUrl, cookies: List<Cookie>) = fail()
            },
        )
    }

    @Test
    fun `a socket factory may throw anything`() = assertContained { fail -> socketFactory(RecordingSockets(fail)) }

    @Test
    fun `a socket may throw anything while it is read or closed`() {
        val isOpen = AtomicBoolean()
        assertContained(serve = { accept().open() }) { fail ->
            addInterceptor { chain ->
                isOpen.set(false)
                chain.proceed(chain.request()).also { isOpen.set(true) }
            }
            class Failing : Socket() {
                override fun getInputStream(): InputStream = object : FilterInputStream(super.getInputStream()) {
                    override fun read(bytes: ByteArray, at: Int, size: Int) =
                        if (isOpen.get()) fail() else super.read(bytes, at, size)
                }

                override fun close() {
                    super.close()
                    if (isOpen.get()) fail()
                }
            }
            socketFactory(RecordingSockets { Failing().also(sockets.made::add) })
        }
    }

    @Test
    fun `a socket may throw anything on the thread where OkHttp writes`() {
        val crashes = recordCrashes()
        val isBroken = AtomicBoolean()
        class Failing : Socket() {
            override fun getOutputStream(): OutputStream = object : FilterOutputStream(super.getOutputStream()) {
                override fun write(bytes: ByteArray, at: Int, size: Int) =
                    if (isBroken.get()) TODO("cannot write") else out.write(bytes, at, size)
            }
        }
        app.socketFactory(RecordingSockets(::Failing))
        establish()
        isBroken.set(true)
        onCore { links.send(1, Detach(1)) }
        assertContains(problem(), "cannot write")
        assertEquals(emptyList(), crashes.toList())
    }

    @Test
    fun `a TLS socket factory may throw anything`() = assertContained { fail ->
        scheme = "wss"
        trusting { fail() }
    }

    @Test
    fun `a trust manager may throw anything`() = assertContained(serve = { offerTls() }) { fail ->
        scheme = "wss"
        trusting(
            object : X509TrustManager by StationCertificate.trust {
                override fun checkServerTrusted(chain: Array<X509Certificate>, authType: String) = fail()
            },
        )
    }

    @Test
    fun `a host name verifier may throw anything`() = assertContained(serve = { offerTls() }) { fail ->
        scheme = "wss"
        trusting().hostnameVerifier { _, _ -> fail() }
    }

    @Test
    fun `OkHttp calls neither network interceptors nor event listeners for a WebSocket`() {
        val crashes = recordCrashes()
        app.addNetworkInterceptor { TODO("network interceptor") }.eventListenerFactory { TODO("listener") }
        establish()
        assertEquals(emptyList(), crashes.toList())
    }
}
