package roamcast.courier

import android.app.Notification
import android.app.NotificationChannel
import android.app.NotificationManager
import android.app.PendingIntent
import android.content.BroadcastReceiver
import android.content.Context
import android.content.Intent
import android.net.Uri
import kotlinx.coroutines.launch
import roamcast.agent.MessageKey
import roamcast.courier.logic.Notifier
import roamcast.courier.logic.Order

private const val CHANNEL = "orders"
private const val ID = 1

/** Android drops a new notification if the app already shows 50, and some phones do so at 25. */
private const val SHOWN_MAX = 20

/** Shows one notification for each order, with the order's key as its tag. */
class AndroidNotifier(private val context: Context) : Notifier {
    private val manager = context.getSystemService(NotificationManager::class.java)

    override fun show(order: Order): Boolean {
        manager.createNotificationChannel(NotificationChannel(CHANNEL, "Orders", NotificationManager.IMPORTANCE_HIGH))
        val isBlocked = manager.getNotificationChannel(CHANNEL).importance == NotificationManager.IMPORTANCE_NONE
        if (isBlocked || !manager.areNotificationsEnabled()) return false
        val newestFirst = manager.activeNotifications.filter { it.id == ID }.sortedByDescending { it.postTime }
        for (old in newestFirst.drop(SHOWN_MAX - 1)) manager.cancel(old.tag, ID)
        manager.notify("${order.key}", ID, notificationOf(order))
        return true
    }

    override fun cancel(order: MessageKey) = manager.cancel("$order", ID)

    override fun cancelAll() = manager.cancelAll()

    private fun notificationOf(order: Order): Notification {
        val open = Intent(context, MainActivity::class.java)
        val dismiss = Intent(context, DismissalReceiver::class.java)
            .setData(Uri.fromParts("order", "${order.key}", null))
        return Notification.Builder(context, CHANNEL)
            .setSmallIcon(android.R.drawable.stat_notify_chat)
            .setContentTitle("New order")
            .setContentText(order.text)
            .setOnlyAlertOnce(true)
            .setContentIntent(PendingIntent.getActivity(context, 0, open, PendingIntent.FLAG_IMMUTABLE))
            .setDeleteIntent(PendingIntent.getBroadcast(context, 0, dismiss, PendingIntent.FLAG_IMMUTABLE))
            .build()
    }
}

/** Keeps a dismissed notification from coming back, in case the process died before it recorded showing it. */
class DismissalReceiver : BroadcastReceiver() {
    override fun onReceive(context: Context, intent: Intent) {
        val order = MessageKey.parse(intent.data?.schemeSpecificPart ?: return)
        val result = goAsync()
        context.app.scope.launch {
            context.app.courier.markAnnounced(order)
            result.finish()
        }
    }
}
