package roamcast.courier

import android.content.Context
import android.view.View
import android.widget.Button
import android.widget.LinearLayout
import android.widget.TextView
import roamcast.courier.logic.ANSWERS
import roamcast.courier.logic.Row

/** One order with its buttons. It is updated in place, because replacing a pressed button would lose the tap. */
class OrderView(context: Context, onAnswer: (String) -> Unit) : LinearLayout(context) {
    private val label = TextView(context).apply { setTextAppearance(android.R.style.TextAppearance_Material_Subhead) }
    private val buttons = ANSWERS.associateWith { state -> context.button(state) { onAnswer(state) } }

    init {
        orientation = VERTICAL
        setPadding(0, context.margin, 0, 0)
        addView(label)
        addView(LinearLayout(context).apply { buttons.values.forEach(::addView) })
    }

    fun show(row: Row) {
        label.text = row.label
        for ((state, button) in buttons) button.showIf(state in row.order.nextStates)
    }
}

val Context.margin get() = (16 * resources.displayMetrics.density).toInt()

fun Context.button(label: String, onClick: () -> Unit) = Button(this).apply {
    text = label
    setOnClickListener { onClick() }
}

fun View.showIf(isShown: Boolean) {
    visibility = if (isShown) View.VISIBLE else View.GONE
}
