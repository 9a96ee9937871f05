package roamcast.courier

import android.app.Application
import android.content.Context
import android.net.ConnectivityManager
import android.net.Network
import android.os.SystemClock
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
        val courier = Courier(storage, Account(storage, AndroidKeystore, BACKEND), SystemClock::elapsedRealtimeNanos)
        val callback = object : ConnectivityManager.NetworkCallback() {
            override fun onAvailable(network: Network) = courier.networkChanged()
        }
        getSystemService(ConnectivityManager::class.java).registerDefaultNetworkCallback(callback)
        courier
    }
}
