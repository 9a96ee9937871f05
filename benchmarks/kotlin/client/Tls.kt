package roamcast.benchmark

import java.io.File
import java.security.KeyFactory
import java.security.KeyStore
import java.security.cert.CertificateFactory
import java.security.spec.PKCS8EncodedKeySpec
import java.util.Base64
import javax.net.ssl.KeyManagerFactory
import javax.net.ssl.SSLContext
import javax.net.ssl.SSLSocketFactory
import javax.net.ssl.TrustManagerFactory
import javax.net.ssl.X509TrustManager

/** The JDK's TLS 1.3, with the files that tests/support/certificates.py has written to [folder]. */
class Tls(private val folder: File) {
    private val password = CharArray(0)
    private val store = KeyStore.getInstance("JKS").apply {
        load(null)
        setCertificateEntry("broker", certificate("broker.crt"))
        setKeyEntry("client", key("client.key"), password, arrayOf(certificate("client.crt")))
    }
    private val keys = KeyManagerFactory.getInstance("PKIX").apply { init(store, password) }.keyManagers
    val trust = TrustManagerFactory.getInstance("PKIX").apply { init(store) }.trustManagers.single() as X509TrustManager
    val sockets: SSLSocketFactory = SSLContext.getInstance("TLSv1.3").run {
        init(keys, arrayOf(trust), null)
        socketFactory
    }

    private fun certificate(name: String) =
        folder.resolve(name).inputStream().use(CertificateFactory.getInstance("X.509")::generateCertificate)

    private fun key(name: String) = KeyFactory.getInstance("EC").run {
        val encoded = folder.resolve(name).readLines().filterNot { it.startsWith("-") }.joinToString("")
        generatePrivate(PKCS8EncodedKeySpec(Base64.getDecoder().decode(encoded)))
    }
}
