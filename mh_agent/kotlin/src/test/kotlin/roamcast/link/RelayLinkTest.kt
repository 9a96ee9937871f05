package roamcast.link

import okhttp3.ConnectionSpec
import okhttp3.Dns
import okhttp3.OkHttpClient
import roamcast.wire.Detach
import roamcast.wire.bigEndian
import roamcast.wire.encodeUp
import java.io.File
import java.net.Proxy
import java.util.concurrent.TimeUnit
import kotlin.test.Test
import kotlin.test.assertContains
import kotlin.test.assertContentEquals
import kotlin.test.assertEquals
import kotlin.test.assertFalse
import kotlin.test.assertNotEquals

internal class RelayLinkTest : LinkContract(isRelay = true) {
    private val resolver = object : Dns {
        override fun lookup(hostname: String) = resolve()
    }
    private val app = OkHttpClient.Builder().proxy(Proxy.NO_PROXY).dns(resolver)
    private val earlierPorts = ArrayList<Int>()

    override fun transports() = (earlierPorts + server.localPort).map {
        RelayTransport("ws://$host:$it/mq", app.build())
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
}
