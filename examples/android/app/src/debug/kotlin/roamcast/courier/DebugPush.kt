package roamcast.courier

import android.content.BroadcastReceiver
import android.content.Context
import android.content.Intent
import kotlin.concurrent.thread

/** Stands in for a push service in debug builds: `adb shell am broadcast -n roamcast.courier/.DebugPush`. */
class DebugPush : BroadcastReceiver() {
    override fun onReceive(context: Context, intent: Intent) {
        val result = goAsync()
        thread {
            onPush(context)
            result.finish()
        }
    }
}
