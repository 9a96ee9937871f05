package roamcast.courier.logic

import roamcast.agent.MessageKey

/** The phone's notifications. They outlast the app's process. */
interface Notifier {
    /** Returns false if the user allows no notifications. An order that is still showing does not alert again. */
    fun show(order: Order): Boolean

    fun cancel(order: MessageKey)

    fun cancelAll()
}
