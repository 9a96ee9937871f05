package roamcast.courier.logic

import roamcast.agent.ReceiptState

/** What the user sees. [name] is null while nobody is signed in. Only then may [left] be this user's outbox. */
data class Screen(
    val name: String? = null,
    val link: String = "",
    val unsent: Int = 0,
    val rows: List<Row> = emptyList(),
    val hasGap: Boolean = false,
    val left: Outbox? = null,
    val problem: String? = null,
) {
    val heading get() = if (name == null) "No account is open" else "$name: $link, $unsent unsent"
    val leftUnsent get() = left?.unsent ?: 0
    val warning get() = listOfNotNull(problem ?: gapWarning, leftWarning).joinToString("\n").ifEmpty { null }
    private val gapWarning get() = "Orders may be missing. Ask the dispatcher.".takeIf { hasGap }
    private val leftWarning get() = when {
        left?.problem != null -> "Signed out. Replies that could not be sent: $leftUnsent (${left.problem})"
        leftUnsent > 0 -> "Signed out. Replies that are still being sent: $leftUnsent"
        else -> null
    }
}

/** An order, and the state of its reply unless a station has stored that. */
data class Row(val order: Order, val receipt: ReceiptState?) {
    val label get() = "${order.text} (${listOfNotNull(order.state, receipt?.name?.lowercase()).joinToString()})"
}
