package roamcast.link

import org.junit.jupiter.api.Assumptions.assumeTrue
import org.junit.jupiter.api.Tag
import org.junit.jupiter.api.Timeout
import roamcast.wire.Cbor
import roamcast.wire.Data
import roamcast.wire.Detach
import roamcast.wire.DownFrame
import roamcast.wire.KEY_BYTES
import roamcast.wire.Stale
import roamcast.wire.Station
import roamcast.wire.command
import roamcast.wire.encodeKey
import roamcast.wire.encodeUp
import roamcast.wire.framed
import roamcast.wire.keyPairOf
import roamcast.wire.latin1
import java.io.Closeable
import java.net.InetAddress
import java.net.Proxy
import java.net.ServerSocket
import java.net.Socket
import java.net.UnknownHostException
import java.util.concurrent.CompletableFuture
import java.util.concurrent.ConcurrentLinkedQueue
import java.util.concurrent.CountDownLatch
import java.util.concurrent.Executors
import java.util.concurrent.LinkedBlockingQueue
import java.util.concurrent.TimeUnit
import kotlin.concurrent.thread
import kotlin.test.AfterTest
import kotlin.test.Test
import kotlin.test.assertContains
import kotlin.test.assertContentEquals
import kotlin.test.assertEquals
import kotlin.test.assertFalse
import kotlin.test.assertIs
import kotlin.test.assertNull
import kotlin.test.assertTrue

internal const val LIMIT_MS = 60_000
internal val LOOPBACK: InetAddress = InetAddress.getByName("127.0.0.1")

/** What holds for both transports. Every name resolves through [resolve], so nothing leaves the loopback interface. */
@Timeout(180)
internal abstract class LinkContract(private val isRelay: Boolean) {
    private val core = Executors.newSingleThreadExecutor()
    private val owned = ArrayList<Closeable>()
    protected val heard = LinkedBlockingQueue<Any>()
    protected var server = listen()
    protected var host = "station.test"
    protected var resolve: () -> List<InetAddress> = { listOf(LOOPBACK) }
    private var queuedBytesMax = 64L shl 20
    protected val links by lazy {
        SocketLinks(keyPairOf(ByteArray(KEY_BYTES) { 2 }), transports(), core, queuedBytesMax)
    }
    protected val station get() = Station("s1", 1, "tcp://$host:${server.localPort}", encodeKey(STATION_KEYS.publicKey))

    private val listener = object : ConnectionListener {
        override fun accepted() = heard.put("accepted")

        override fun established() = heard.put("established")

        override fun keyRefused() = heard.put("key refused")

        override fun received(frame: DownFrame) = heard.put(frame)

        override fun lost(reason: String) = heard.put("lost: $reason")
    }

    protected abstract fun transports(): List<Transport>

    protected fun <T : Closeable> own(resource: T) = resource.also(owned::add)

    protected fun listen(address: InetAddress = LOOPBACK, port: Int = 0, backlog: Int = 100) =
        own(ServerSocket(port, backlog, address)).apply { soTimeout = LIMIT_MS }

    protected fun listenOnIpv6(port: Int = 0): ServerSocket =
        runCatching { listen(InetAddress.getByName("::1"), port) }.onFailure { assumeTrue(false, "$it") }.getOrThrow()

    /** Moves [server] to IPv6, and gives the name a first address whose full queue drops connection requests. */
    protected fun silenceFirstAddress() {
        val silent = listen(backlog = 1)
        server = listenOnIpv6(silent.localPort)
        do {
            // With the default proxy settings, a thread that loses the CPU can time out before it has sent a request.
            val socket = own(Socket(Proxy.NO_PROXY))
            val isBacklogFull = runCatching { socket.connect(silent.localSocketAddress, 200) }.isFailure
        } while (!isBacklogFull)
        resolve = { listOf(LOOPBACK, server.inetAddress) }
    }

    /** Returns the exceptions that escape on any thread from now on. */
    protected fun recordCrashes() = ConcurrentLinkedQueue<Throwable>().also { crashes ->
        val usualHandler = Thread.getDefaultUncaughtExceptionHandler()
        own(Closeable { Thread.setDefaultUncaughtExceptionHandler(usualHandler) })
        Thread.setDefaultUncaughtExceptionHandler { _, error -> crashes.add(error) }
    }

    protected fun <T> onCore(action: () -> T): T = core.submit(action).get()

    protected fun dial(number: Int = 1, to: Station = station) = onCore { links.connect(number, to, listener) }

    protected fun accept(at: ServerSocket = server) = Peer(own(at.accept()).apply { soTimeout = LIMIT_MS }, isRelay)

    protected fun next(): Any? = heard.poll(LIMIT_MS.toLong(), TimeUnit.MILLISECONDS)

    protected fun problem() = assertIs<String>(generateSequence(::next).find { "$it".startsWith("lost") })

    protected fun establish(number: Int = 1): Peer {
        dial(number)
        return accept().apply {
            welcome()
            ready()
            assertEquals(listOf("accepted", "established"), List(2) { next() })
        }
    }

    protected fun until(condition: () -> Boolean) {
        while (!condition()) Thread.sleep(10)
    }

    protected fun linkThreads() = Thread.getAllStackTraces().filterValues { stack ->
        stack.any {
            it.className.matches(
                Regex("roamcast.link.(Tcp(Pipe|Dial)|Relay(Pipe|Dial)|Connection).*|.*RealWebSocket.*"),
            )
        }
    }

    private fun isReaderHeldBack() = linkThreads().values.any { stack -> stack.any { "Semaphore" in it.className } }

    private fun data(number: Long, size: Int) = Data(1, number, 0, "bob", ByteArray(size))

    /** The peers' sockets are still open, so only the links' own close can end their threads. */
    @AfterTest
    @Timeout(60)
    fun `closing leaves no thread at work`() {
        onCore(links::close)
        try {
            until { linkThreads().isEmpty() }
        } finally {
            owned.forEach(Closeable::close)
            core.shutdown()
        }
    }

    @Test
    fun `frames travel both ways on daemon threads, and the last one precedes the loss`() {
        val peer = establish()
        onCore { links.send(1, data(1, 70_000)) }
        assertContentEquals(encodeUp(data(1, 70_000)), peer.receive())
        // The core's thread is no daemon, and would otherwise be listed if it were still reading READY.
        assertEquals(setOf(true), onCore(::linkThreads).keys.map { it.isDaemon }.toSet())
        peer.send(Cbor.encode(listOf(14, 7)))
        peer.socket.close()
        assertEquals(7, assertIs<Stale>(next()).highest)
        assertContains(problem(), CLOSED)
    }

    @Test
    fun `only a relay gets frames before READY, and a refused key is reported`() {
        dial()
        accept().apply { welcome() }.write(framed(command("ERROR", latin1("\u0003400")), isCommand = true))
        val expected = listOfNotNull("accepted", "established".takeIf { isRelay }, "key refused")
        assertEquals(expected, expected.map { next() })
        assertContains(problem(), "revoked")
    }

    @Test
    fun `a bad frame or an invalid station key fails the connection`() {
        establish().apply { send(byteArrayOf(-1)) }.awaitEnd()
        assertContains(problem(), "lost: bad frame")
        dial(2, station.copy(key = "short"))
        assertContains(problem(), "key is invalid")
    }

    @Test
    fun `a polite close sends the last frames, and ends even if the peer never answers`() {
        val peer = establish()
        onCore {
            links.send(1, data(1, 20_000))
            links.send(1, Detach(1))
            links.keep(emptyList(), isPolite = true)
            assertTrue(links.isClosing)
        }
        peer.send(Cbor.encode(listOf(14, 7)))
        peer.receive()
        assertContentEquals(encodeUp(Detach(1)), peer.receive())
        until { !onCore(links::isClosing) }
        peer.awaitEnd()
        assertNull(heard.poll())
    }

    @Test
    @Tag("long")
    fun `an outbox of more than OkHttp's 16 MiB waits for a peer that is not reading`() {
        val peer = establish()
        onCore { for (number in 1L..120) links.send(1, data(number, 250_000)) }
        Thread.sleep(11_000) // beyond OkHttp's default timeouts
        for (number in 1L..120) assertContentEquals(encodeUp(data(number, 250_000)), peer.receive())
        assertNull(heard.poll())
    }

    @Test
    fun `a peer that reads nothing neither blocks the core nor fills the memory`() {
        queuedBytesMax = 500_000
        val peer = establish()
        onCore { for (number in 1L..200) links.send(1, data(number, 250_000)) }
        assertContains(problem(), "too slow")
        peer.awaitEnd()
    }

    @Test
    fun `the socket is not read while the core is busy, and a close frees the waiting reader`() {
        val peer = establish()
        fun flood() {
            thread { runCatching { repeat(40) { peer.send(Cbor.encode(listOf(14, it, ByteArray(30_000)))) } } }
            until(::isReaderHeldBack)
        }
        onCore(::flood)
        for (number in 0L until 40) assertEquals(number, assertIs<Stale>(next()).highest)
        onCore {
            flood()
            links.close()
        }
        until { !isReaderHeldBack() }
        assertNull(onCore { heard.poll() })
    }

    @Test
    fun `a hanging resolver delays neither the core nor a close`() {
        val asked = CountDownLatch(1)
        val answer = CompletableFuture<List<InetAddress>>()
        resolve = {
            asked.countDown()
            answer.get()
        }
        dial()
        asked.await()
        onCore(links::close)
        assertFalse(onCore(links::isClosing))
        answer.complete(listOf(LOOPBACK))
    }

    @Test
    fun `a missing permission and an unknown name crash no thread, and the next dial resolves again`() {
        val crashes = recordCrashes()
        resolve = { throw SecurityException("Permission denied") }
        dial(1)
        assertContains(problem(), "INTERNET permission")
        resolve = { throw UnknownHostException(host) }
        dial(2)
        assertContains(problem(), "could not be resolved")
        resolve = { listOf(LOOPBACK) }
        establish(3)
        assertEquals(emptyList(), crashes.toList())
    }

    @Test
    fun `a name's next address is tried when the first refuses`() {
        val refusing = server
        server = listenOnIpv6(refusing.localPort)
        refusing.close()
        resolve = { listOf(LOOPBACK, server.inetAddress) }
        establish()
    }

    @Test
    fun `a silent address does not hold up the next one`() {
        silenceFirstAddress()
        establish()
    }

    @Test
    fun `only the connections that are not kept are closed`() {
        val (first, second) = listOf(1, 2).map(::establish)
        onCore {
            links.keep(listOf(2))
            for (number in 1..2) links.send(number, Detach(1))
        }
        first.awaitEnd()
        assertContentEquals(encodeUp(Detach(1)), second.receive())
    }
}
