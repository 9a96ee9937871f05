package roamcast.link

import okhttp3.ConnectionPool
import okhttp3.HttpUrl.Companion.toHttpUrl
import okhttp3.Interceptor
import okhttp3.OkHttpClient
import okhttp3.Request
import roamcast.wire.Station
import java.util.Base64
import java.util.concurrent.TimeUnit

/** The version in pom.xml. Android's packaging drops the JAR's manifest, so it cannot be read from there. */
internal const val VERSION = "0.7.0"
internal const val EXTENSIONS = "Sec-WebSocket-Extensions"
private const val SUBPROTOCOL = "roamcast.1"
private val DEFAULT_CLIENT by lazy { OkHttpClient() }

/** WebSockets through one relay (docs/internals/web-link.md). */
internal class RelayTransport(private val relay: String, appClient: OkHttpClient? = null) : Transport {
    /** Building a client reads the system's certificates, so the first dial does it, on its own thread. */
    private val client by lazy { clientLike(appClient ?: DEFAULT_CLIENT) }

    override val holdsEarlyFrames = true

    override fun open(station: Station, opening: ByteArray, listener: PipeListener): Pipe {
        val pipe = RelayPipe(relay, listener)
        LinkThreads.blocking.execute {
            runCatching { pipe.connect(client, requestFor(station, opening)) }.onFailure { pipe.end(problemOf(it)) }
        }
        return pipe
    }

    private fun requestFor(station: Station, opening: ByteArray): Request {
        val url = relay.replaceFirst("ws", "http").toHttpUrl().newBuilder()
            .addPathSegment(station.id)
            .addQueryParameter("open", Base64.getUrlEncoder().withoutPadding().encodeToString(opening))
        return Request.Builder()
            .url(url.build())
            .header("Sec-WebSocket-Protocol", SUBPROTOCOL)
            .header("User-Agent", "roamcast/$VERSION")
            .build()
    }
}

/** Keeps the app's trust, proxy, resolver and interceptors. [RelayPipe] adds the threads and sockets of each dial. */
private fun clientLike(app: OkHttpClient): OkHttpClient = app.newBuilder().apply {
    // The socket of a refused upgrade must not outlive a suspension or a change of network.
    connectionPool(ConnectionPool(0, 1, TimeUnit.SECONDS))
    // The core's timers adapt to a slow link and spare the radio. The connect timeout leads to the next proxy.
    callTimeout(0, TimeUnit.SECONDS)
    readTimeout(0, TimeUnit.SECONDS)
    writeTimeout(0, TimeUnit.SECONDS)
    pingInterval(0, TimeUnit.SECONDS)
    retryOnConnectionFailure(true)
    app.x509TrustManager?.let { sslSocketFactory(TlsOverWinner(app.sslSocketFactory), it) }
    followRedirects(false)
    cache(null)
    interceptors().add(0, Interceptor { failingAsIo { it.proceed(it.request()) } })
    // Encrypted bytes do not compress, and OkHttp sets no limit on the size of an inflated message.
    addInterceptor { it.proceed(it.request().newBuilder().removeHeader(EXTENSIONS).build()) }
}.build()
