// The parts that an app may put into its OkHttp client, for tests of the relay's transport.

package roamcast.link

import okhttp3.OkHttpClient
import java.io.File
import java.net.InetAddress
import java.net.Socket
import java.nio.file.Files
import java.security.KeyStore
import java.util.concurrent.CopyOnWriteArrayList
import javax.net.SocketFactory
import javax.net.ssl.KeyManagerFactory
import javax.net.ssl.SSLContext
import javax.net.ssl.SSLSocketFactory
import javax.net.ssl.TrustManagerFactory
import javax.net.ssl.X509TrustManager
import kotlin.test.assertEquals
import kotlin.test.fail

/** A socket factory that remembers the sockets that [create] has made. */
internal class RecordingSockets(private val create: () -> Socket = ::Socket) : SocketFactory() {
    val made = CopyOnWriteArrayList<Socket>()

    override fun createSocket() = create().also(made::add)

    override fun createSocket(host: String, port: Int) = fail("OkHttp connects its sockets itself")

    override fun createSocket(host: String, port: Int, local: InetAddress, localPort: Int) = createSocket(host, port)

    override fun createSocket(host: InetAddress, port: Int) = createSocket("$host", port)

    override fun createSocket(host: InetAddress, port: Int, local: InetAddress, localPort: Int) =
        createSocket(host, port)
}

/** A client's TLS that trusts as [trust] does, and first shows each underlying socket to [inspect]. */
internal class InspectingTls(trust: X509TrustManager, private val inspect: (Socket) -> Unit) : SSLSocketFactory() {
    private val tls = SSLContext.getInstance("TLS").apply { init(null, arrayOf(trust), null) }.socketFactory

    override fun createSocket(socket: Socket, host: String, port: Int, autoClose: Boolean): Socket =
        tls.createSocket(socket.also(inspect), host, port, autoClose)

    override fun getDefaultCipherSuites(): Array<String> = tls.defaultCipherSuites

    override fun getSupportedCipherSuites(): Array<String> = tls.supportedCipherSuites

    override fun createSocket(host: String, port: Int) = fail("OkHttp layers TLS over its own sockets")

    override fun createSocket(host: String, port: Int, local: InetAddress, localPort: Int) = createSocket(host, port)

    override fun createSocket(host: InetAddress, port: Int) = createSocket("$host", port)

    override fun createSocket(host: InetAddress, port: Int, local: InetAddress, localPort: Int) =
        createSocket(host, port)
}

internal fun OkHttpClient.Builder.trusting(
    trust: X509TrustManager = StationCertificate.trust,
    inspect: (Socket) -> Unit = {},
) = sslSocketFactory(InspectingTls(trust, inspect), trust)

/** A self-signed certificate for the name station.test. */
internal object StationCertificate {
    private const val PASSWORD = "changeit"
    private val keys = Files.createTempDirectory("roamcast").toFile().let { folder ->
        val keytool = File(System.getProperty("java.home"), "bin/keytool").path
        val options = "-J-XX:TieredStopAtLevel=1 -genkeypair -keyalg EC -dname CN=station -ext SAN=dns:station.test " +
            "-keystore keys.p12 -storepass $PASSWORD"
        try {
            assertEquals(0, ProcessBuilder(listOf(keytool) + options.split(" ")).directory(folder).start().waitFor())
            KeyStore.getInstance(File(folder, "keys.p12"), PASSWORD.toCharArray())
        } finally {
            folder.deleteRecursively()
        }
    }
    val trust = TrustManagerFactory.getInstance("PKIX").apply { init(keys) }.trustManagers.single() as X509TrustManager
    val server: SSLSocketFactory = SSLContext.getInstance("TLS").apply {
        init(KeyManagerFactory.getInstance("PKIX").apply { init(keys, PASSWORD.toCharArray()) }.keyManagers, null, null)
    }.socketFactory
}
