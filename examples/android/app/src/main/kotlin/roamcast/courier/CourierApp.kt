package roamcast.courier

import android.app.Application
import android.content.Context
import android.net.ConnectivityManager
import android.net.Network
import android.os.SystemClock
import android.util.Log
import kotlinx.coroutines.MainScope
import roamcast.courier.logic.Account
import roamcast.courier.logic.Courier
import roamcast.courier.logic.Storage

/** Use HTTPS in production, because the backend's answer tells the phone which stations to trust. */
private const val BACKEND = "http://127.0.0.1:8550"

val Context.app get() = applicationContext as CourierApp

class CourierApp : Application() {
    /** The scope of work that outlasts an activity. */
    val scope = MainScope()

    /** This is lazy because Android creates an Application in each of an app's processes. */
    val courier: Courier by lazy {
        val storage = Storage(noBackupFilesDir)
        val account = Account(storage, AndroidKeystore, BACKEND)
        Courier(storage, account, AndroidNotifier(this), SystemClock::elapsedRealtimeNanos).also(::followNetwork)
    }

    private fun followNetwork(courier: Courier) {
        val callback = object : ConnectivityManager.NetworkCallback() {
            override fun onAvailable(network: Network) = courier.networkChanged()
        }
        try {
            getSystemService(ConnectivityManager::class.java).registerDefaultNetworkCallback(callback)
        } catch (error: SecurityException) {
            // Some phones with Android 11 throw this although the app has the permission.
            Log.w("Courier", "The agent will notice a change of network only by its timeouts.", error)
        }
    }
}
