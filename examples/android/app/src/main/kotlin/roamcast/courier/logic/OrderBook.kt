package roamcast.courier.logic

import kotlinx.coroutines.flow.MutableStateFlow
import kotlinx.coroutines.flow.StateFlow
import org.json.JSONArray
import org.json.JSONObject
import roamcast.agent.MessageKey

private const val FILE = "orders.json"
private const val GAP_FILE = "gap"
private val NEXT_STATES = mapOf("new" to listOf("accepted", "declined"), "accepted" to listOf("delivered"))
val ANSWERS = NEXT_STATES.values.flatten()

/** A job from the dispatcher, under the [key] of its message. [reply] is set once the agent has queued the [state]. */
data class Order(
    val key: MessageKey,
    val text: String,
    val state: String = "new",
    val reply: MessageKey? = null,
    val isAnnounced: Boolean = false,
) {
    val nextStates get() = NEXT_STATES[state].orEmpty()
    val needsReply get() = state != "new" && reply == null
    val needsAnnouncement get() = state == "new" && !isAnnounced
}

/** The orders, oldest first. Each change rewrites the file, so an app with many would use a database. */
class OrderBook(private val storage: Storage) {
    private val saved = MutableStateFlow(load())
    private val gap = MutableStateFlow(storage.read(GAP_FILE) != null)
    val orders: StateFlow<List<Order>> = saved
    val hasGap: StateFlow<Boolean> = gap

    /** Records that orders may be missing. The notice can arrive in the background, where nobody sees it. */
    fun noteGap() {
        storage.write(GAP_FILE, ByteArray(0))
        gap.value = true
    }

    @Synchronized
    fun addIfNew(order: Order) {
        if (saved.value.none { it.key == order.key }) save(saved.value + order)
    }

    @Synchronized
    fun update(key: MessageKey, change: (Order) -> Order) {
        val changed = saved.value.map { if (it.key == key) change(it) else it }
        if (changed != saved.value) save(changed)
    }

    private fun save(orders: List<Order>) {
        val rows = orders.map {
            JSONObject().put("key", "${it.key}").put("text", it.text).put("state", it.state)
                .putOpt("reply", it.reply?.toString()).put("announced", it.isAnnounced)
        }
        storage.write(FILE, JSONArray(rows).toString().encodeToByteArray())
        saved.value = orders
    }

    private fun load(): List<Order> {
        val rows = JSONArray(storage.read(FILE)?.decodeToString() ?: "[]")
        return List(rows.length(), rows::getJSONObject).map {
            val reply = if (it.has("reply")) MessageKey.parse(it.getString("reply")) else null
            val key = MessageKey.parse(it.getString("key"))
            Order(key, it.getString("text"), it.getString("state"), reply, it.optBoolean("announced"))
        }
    }

    companion object {
        fun erase(storage: Storage) = listOf(FILE, GAP_FILE).forEach(storage::delete)
    }
}
