package roamcast.robolectric

import android.Manifest
import android.content.pm.PackageManager
import android.net.ConnectivityManager
import android.os.Build
import android.os.SystemClock
import org.junit.Assert.assertEquals
import org.junit.Assert.assertFalse
import org.junit.Assert.assertTrue
import org.junit.Rule
import org.junit.Test
import org.junit.runner.RunWith
import org.robolectric.RobolectricTestRunner
import org.robolectric.Shadows.shadowOf
import org.robolectric.annotation.Config
import org.robolectric.shadows.ShadowNetwork
import java.io.File

/** The example's life cycle: its activity, pushes, the job, the network callback and signing out. */
@RunWith(RobolectricTestRunner::class)
@Config(sdk = [26, 36], shadows = [Shade::class])
class AppTest {
    @get:Rule
    val phone = Phone()

    @Test
    fun `the activity shows an order, announces it and sends the answer`() {
        val name = phone.signIn()
        Office.assign(name, "one")
        phone.shows("one (new)")
        phone.until("the notification") { phone.showing == listOf("one") }
        phone.accept()
        phone.until("the reply") { Office.replies(name).isNotEmpty() }
        phone.push()
        assertEquals(listOf("one accepted"), Office.replies(name))
        assertEquals(listOf("one"), Shade.alerts)
        assertEquals(emptyList<String>(), phone.showing)
    }

    @Test
    fun `a push announces each order once, and the agent detaches again`() {
        val name = phone.signInAndLeave()
        Office.assign(name, "one", "two")
        phone.push()
        assertEquals(listOf("one", "two"), Shade.alerts)
        assertTrue(phone.runJob())
        phone.until("the agent detaches") { !Office.isConnected(name) }
        val tap = shadowOf(phone.notifications).allNotifications.first().contentIntent
        phone.launch()
        phone.shows("two (new)")
        assertEquals(phone.activity.get().componentName, shadowOf(tap).savedIntent.component)
        assertEquals(listOf("one", "two"), Shade.alerts)
    }

    @Test
    fun `the job announces an order that the push could not fetch`() {
        val name = phone.signInAndLeave()
        Office.cut(name)
        Office.assign(name, "one")
        phone.push()
        assertEquals(emptyList<String>(), Shade.alerts)
        Office.restore(name)
        assertTrue(phone.runJob())
        assertEquals(listOf("one"), Shade.alerts)
    }

    @Test
    fun `a push replaces a connection that has silently died`() {
        val name = phone.signIn()
        phone.push()
        Office.silence(name)
        Office.assign(name, "one")
        phone.push()
        assertEquals(listOf("one"), Shade.alerts)
    }

    @Test
    fun `the job sends an answer that was given offline`() {
        val name = phone.signIn()
        Office.assign(name, "one")
        phone.shows("one (new)")
        Office.cut(name)
        phone.accept()
        phone.until("the job is scheduled") { phone.scheduler.allPendingJobs.isNotEmpty() }
        phone.leave()
        val left = SystemClock.elapsedRealtime()
        phone.until("the agent is suspended") { SystemClock.elapsedRealtime() > left + 4000 }
        Office.restore(name)
        assertTrue(phone.runJob())
        phone.until("the reply") { Office.replies(name) == listOf("one accepted") }
    }

    @Test
    fun `the job outlasts a reboot, and is expedited where Android allows it`() {
        phone.push()
        assertTrue(phone.job.isPersisted)
        if (Build.VERSION.SDK_INT < 31) return
        assertTrue(phone.job.isExpedited)
        phone.scheduler.cancelAll()
        shadowOf(phone.scheduler).failExpeditedJob(true)
        phone.push()
        assertTrue(phone.job.isPersisted && !phone.job.isExpedited)
    }

    @Test
    fun `an order from a stranger is not announced, and blocks nothing`() {
        val name = phone.signInAndLeave()
        assertEquals("stored", Office.forge(name))
        Office.assign(name, "real")
        phone.push()
        assertEquals(listOf("real"), Shade.alerts)
    }

    @Test
    fun `the job is not repeated for a host that was revoked`() {
        val name = phone.signIn()
        phone.push()
        Office.revoke(name)
        phone.until("the app tells the user") { phone.texts.any { "revoked" in it } }
        repeat(3) { assertTrue(phone.runJob()) }
    }

    /** Robolectric enforces no permissions, whereas Android throws if one of the first three is missing. */
    @Test
    fun `the app declares its permissions, and asks to notify`() {
        val info = phone.app.packageManager.getPackageInfo(phone.app.packageName, PackageManager.GET_PERMISSIONS)
        val needed = listOf("INTERNET", "ACCESS_NETWORK_STATE", "RECEIVE_BOOT_COMPLETED", "POST_NOTIFICATIONS")
        assertEquals(needed.map { "android.permission.$it" }.toSet(), info.requestedPermissions!!.toSet())
        phone.launch()
        val asked = shadowOf(phone.activity.get()).lastRequestedPermission?.requestedPermissions?.single()
        assertEquals(Manifest.permission.POST_NOTIFICATIONS.takeIf { Build.VERSION.SDK_INT >= 33 }, asked)
    }

    @Test
    fun `the network callback replaces a silent connection`() {
        val name = phone.signIn()
        phone.push()
        Office.silence(name)
        Office.assign(name, "one")
        val callbacks = shadowOf(phone.app.getSystemService(ConnectivityManager::class.java)).networkCallbacks
        callbacks.single().onAvailable(ShadowNetwork.newInstance(2))
        phone.shows("one (new)") // the next ping is due only after minutes
    }

    @Test
    @Config(shadows = [RefusingConnectivity::class])
    fun `the app works although Android refuses the network callback`() {
        Office.assign(phone.signIn(), "one")
        phone.shows("one (new)")
    }

    @Test
    fun `rotations keep the typed code and the connection`() {
        phone.launch()
        phone.field.setText("HALF")
        phone.activity.recreate()
        phone.shows("HALF")
        val name = phone.signIn()
        Office.assign(name, "one")
        phone.shows("one (new)")
        val dials = Office.dials(name)
        repeat(5) {
            phone.activity.recreate()
            phone.shows("one (new)")
        }
        Office.assign(name, "two")
        phone.shows("two (new)")
        assertEquals(dials, Office.dials(name))
    }

    @Test
    fun `signing out sends the last answer, and leaves nothing for the next user`() {
        val name = phone.signIn()
        Office.assign(name, "first secret")
        phone.shows("first secret (new)")
        phone.until("the notification") { phone.showing == listOf("first secret") }
        phone.accept()
        Office.assign(name, "second secret")
        phone.until("the notification") { phone.showing == listOf("second secret") }
        phone.signOut()
        phone.until("the host leaves") { Office.hasLeft(name) }
        val successor = phone.signIn()
        Office.assign(successor, "next")
        phone.until("only the next notification") { phone.showing == listOf("next") }
        phone.shows("next (new)")
        assertFalse(phone.texts.any { "secret" in it })
        phone.until("the reply") { Office.replies(name) == listOf("first secret accepted") }
    }

    @Test
    fun `after signing out offline the job sends the answer, and nothing signs in again`() {
        val name = phone.signIn()
        Office.assign(name, "one")
        phone.shows("one (new)")
        Office.cut(name)
        phone.accept()
        phone.signOut()
        phone.activity.recreate()
        phone.shows("Signed out. Replies that are still being sent: 1")
        Office.restore(name)
        assertTrue(phone.runJob())
        phone.until("the reply") { Office.replies(name) == listOf("one accepted") }
        val dials = Office.dials(name)
        phone.push()
        phone.activity.recreate()
        phone.shows("No account is open")
        assertEquals(dials, Office.dials(name))
    }

    @Test
    fun `signing out sends the last answer although the connection has silently died`() {
        val name = phone.signIn()
        Office.assign(name, "one")
        phone.shows("one (new)")
        phone.push()
        Office.silence(name)
        phone.accept()
        phone.signOut()
        phone.leave()
        phone.until("the reply") { Office.replies(name) == listOf("one accepted") }
    }

    @Test
    fun `no file has the credential or an order after signing out`() {
        val name = phone.signIn()
        Office.assign(name, "private order")
        phone.shows("private order (new)")
        phone.signOut()
        phone.until("the host leaves") { Office.hasLeft(name) }
        phone.push()
        val files = phone.app.noBackupFilesDir.walk().filter { it.isFile }.toList()
        assertEquals(emptyList<File>(), files.filter { it.readText().run { "private order" in this || name in this } })
    }
}
