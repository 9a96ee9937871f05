package roamcast.courier.logic

import kotlinx.coroutines.flow.Flow
import kotlinx.coroutines.flow.conflate
import kotlinx.coroutines.flow.map
import kotlinx.coroutines.flow.merge
import roamcast.agent.Agent
import roamcast.agent.Discontinuity
import roamcast.agent.Message
import roamcast.agent.MessageKey
import roamcast.agent.ReceiptState
import roamcast.agent.StateLost

private const val DISPATCHER = "dispatcher"

/** The conversation of a signed-in courier with the dispatcher. The app may be killed between any two statements. */
class Shift(val agent: Agent, private val book: OrderBook, private val notifier: Notifier) {
    val screens: Flow<Screen> = merge(agent.status, agent.receiptChanges, book.orders, book.hasGap).conflate().map {
        val rows = book.orders.value.map { Row(it, receiptOf(it)) }
        agent.status.value.run {
            Screen(agent.name, problem ?: state.name.lowercase(), outbox, rows, book.hasGap.value)
        }
    }

    private suspend fun receiptOf(order: Order): ReceiptState? = when {
        order.needsReply -> ReceiptState.PENDING
        order.reply == null -> null
        else -> agent.receipt(order.reply).state.takeIf { it != ReceiptState.STORED }
    }

    suspend fun takeOrders() = agent.receive { event ->
        when (event) {
            is Message -> if (event.isOrder()) take(Order(event.key, event.text))
            is Discontinuity, is StateLost -> book.noteGap()
            else -> Unit
        }
    }

    private fun Message.isOrder() = mail && sender == DISPATCHER && headers["type"] == "job"

    /** The agent acknowledges the order after this, so no further push would announce it. */
    private fun take(order: Order) {
        book.addIfNew(order)
        announceOrders()
    }

    /** After a kill between the two steps, the order is shown again, which silently replaces its notification. */
    @Synchronized
    fun announceOrders() {
        for (order in book.orders.value.filter { it.needsAnnouncement }) {
            if (!notifier.show(order)) return
            markAnnounced(order.key)
        }
    }

    fun markAnnounced(key: MessageKey) = book.update(key) { it.copy(isAnnounced = true) }

    suspend fun answer(key: MessageKey, state: String) {
        saveAnswer(key, state)
        sendReplies()
    }

    /** A second tap changes nothing. The lock keeps a notification from appearing after its order is answered. */
    @Synchronized
    private fun saveAnswer(key: MessageKey, state: String) {
        notifier.cancel(key)
        book.update(key) { if (state in it.nextStates) it.copy(state = state, reply = null) else it }
    }

    /** Courier also calls this before every action, to finish an answer that a kill or a failure interrupted. */
    suspend fun sendReplies() {
        for (order in book.orders.value.filter { it.needsReply }) {
            val headers = mapOf("state" to order.state)
            val receipt = agent.reply(order.key, "", headers, idempotencyKey = "${order.key}:${order.state}")
            book.update(order.key) { it.copy(reply = receipt.key) }
        }
    }
}
