// The parts of Android that Robolectric lacks, or imitates too kindly.

package roamcast.robolectric

import android.app.Notification
import android.app.NotificationManager
import android.net.ConnectivityManager
import org.robolectric.annotation.Implementation
import org.robolectric.annotation.Implements
import org.robolectric.shadows.ShadowConnectivityManager
import org.robolectric.shadows.ShadowNotificationManager
import java.io.InputStream
import java.io.OutputStream
import java.security.Key
import java.security.KeyStoreSpi
import java.security.Provider
import java.security.SecureRandom
import java.security.cert.Certificate
import java.security.spec.AlgorithmParameterSpec
import java.util.concurrent.CopyOnWriteArrayList
import javax.crypto.KeyGenerator
import javax.crypto.KeyGeneratorSpi
import javax.crypto.SecretKey

private const val NOTIFICATIONS_MAX = 50

/** Records which notifications alert the user, and drops those that Android would drop. */
@Implements(NotificationManager::class)
class Shade : ShadowNotificationManager() {
    @Implementation
    public override fun notify(tag: String?, id: Int, notification: Notification) {
        val isUpdate = getNotification(tag, id) != null
        val isDropped = !areNotificationsEnabled() || getNotificationChannel(notification.channelId) == null
        if (isDropped || (!isUpdate && size() >= NOTIFICATIONS_MAX)) return
        if (!isUpdate || notification.flags and Notification.FLAG_ONLY_ALERT_ONCE == 0) alerts += notification.text
        super.notify(tag, id, notification)
        afterNotify()
    }

    companion object {
        val alerts = CopyOnWriteArrayList<String>()

        @Volatile
        var afterNotify = {}
    }
}

val Notification.text get() = "${extras.getCharSequence(Notification.EXTRA_TEXT)}"

/** Imitates the phones with Android 11 that refuse the callback although the app has the permission. */
@Implements(ConnectivityManager::class)
class RefusingConnectivity : ShadowConnectivityManager() {
    @Implementation
    override fun registerDefaultNetworkCallback(callback: ConnectivityManager.NetworkCallback): Unit =
        throw SecurityException("Package android does not belong to 10001")
}

/** Android's keystore, with one AES key in memory. */
@Suppress("DEPRECATION") // Android has only this constructor.
class KeystoreProvider : Provider("AndroidKeyStore", 1.0, "") {
    init {
        putService(service("KeyStore", "AndroidKeyStore", ::Store))
        putService(service("KeyGenerator", "AES", ::Generator))
    }

    private var key: SecretKey? = null

    private fun service(type: String, algorithm: String, create: () -> Any) =
        object : Service(this@KeystoreProvider, type, algorithm, "", null, null) {
            override fun newInstance(parameter: Any?) = create()
        }

    private inner class Generator : KeyGeneratorSpi() {
        override fun engineInit(spec: AlgorithmParameterSpec?, random: SecureRandom?) = Unit
        override fun engineInit(random: SecureRandom?) = unused()
        override fun engineInit(size: Int, random: SecureRandom?) = unused()
        override fun engineGenerateKey(): SecretKey = KeyGenerator.getInstance("AES").generateKey().also { key = it }
    }

    private inner class Store : KeyStoreSpi() {
        override fun engineLoad(stream: InputStream?, password: CharArray?) = Unit
        override fun engineGetKey(alias: String?, password: CharArray?) = key
        override fun engineGetCertificateChain(alias: String?) = unused()
        override fun engineGetCertificate(alias: String?) = unused()
        override fun engineGetCreationDate(alias: String?) = unused()
        override fun engineSetKeyEntry(alias: String?, key: Key?, word: CharArray?, chain: Array<out Certificate>?) =
            unused()
        override fun engineSetKeyEntry(alias: String?, key: ByteArray?, chain: Array<out Certificate>?) = unused()
        override fun engineSetCertificateEntry(alias: String?, certificate: Certificate?) = unused()
        override fun engineDeleteEntry(alias: String?) = unused()
        override fun engineAliases() = unused()
        override fun engineContainsAlias(alias: String?) = unused()
        override fun engineSize() = unused()
        override fun engineIsKeyEntry(alias: String?) = unused()
        override fun engineIsCertificateEntry(alias: String?) = unused()
        override fun engineGetCertificateAlias(certificate: Certificate?) = unused()
        override fun engineStore(stream: OutputStream?, password: CharArray?) = unused()
    }
}

private fun unused(): Nothing = throw UnsupportedOperationException()
