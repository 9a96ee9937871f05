package roamcast.courier.logic

import roamcast.agent.ReceiptState

/** What the user sees. [name] is null while no agent is open. */
data class Screen(
    val name: String? = null,
    val link: String = "",
    val unsent: Int = 0,
    val rows: List<Row> = emptyList(),
    val hasGap: Boolean = false,
    val discarded: Int = 0,
    val problem: String? = null,
) {
    val heading get() = if (name == null) "No account is open" else "$name: $link, $unsent unsent"
    val warning get() = when {
        problem != null -> problem
        hasGap -> "Orders may be missing. Ask the dispatcher."
        discarded > 0 -> "Signed out. Unsent replies discarded: $discarded"
        else -> null
    }
}

/** An order, and the state of its reply unless a station has stored that. */
data class Row(val order: Order, val receipt: ReceiptState?) {
    val label get() = "${order.text} (${listOfNotNull(order.state, receipt?.name?.lowercase()).joinToString()})"
}
