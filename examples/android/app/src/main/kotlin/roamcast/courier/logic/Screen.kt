package roamcast.courier.logic

import roamcast.agent.ReceiptState

/** What the user sees. [name] is null while nobody is signed in. Only then does [left] have former users' outboxes. */
data class Screen(
    val name: String? = null,
    val link: String = "",
    val unsent: Int = 0,
    val rows: List<Row> = emptyList(),
    val hasGap: Boolean = false,
    val left: List<Outbox> = emptyList(),
    val problem: String? = null,
) {
    val heading get() = if (name == null) "No account is open" else "$name: $link, $unsent unsent"
    val leftUnsent get() = left.sumOf { it.unsent }
    private val leftProblem get() = left.firstNotNullOfOrNull { it.problem }
    val warning get() = when {
        problem != null -> problem
        hasGap -> "Orders may be missing. Ask the dispatcher."
        leftProblem != null -> "Signed out. Replies that could not be sent: $leftUnsent ($leftProblem)"
        leftUnsent > 0 -> "Signed out. Replies that are still being sent: $leftUnsent"
        else -> null
    }
}

/** An order, and the state of its reply unless a station has stored that. */
data class Row(val order: Order, val receipt: ReceiptState?) {
    val label get() = "${order.text} (${listOfNotNull(order.state, receipt?.name?.lowercase()).joinToString()})"
}
