package roamcast.courier

import android.app.Activity
import android.app.AlertDialog
import android.os.Bundle
import android.widget.Button
import android.widget.EditText
import android.widget.LinearLayout
import android.widget.ScrollView
import android.widget.TextView
import kotlinx.coroutines.Job
import kotlinx.coroutines.launch
import roamcast.courier.logic.Order
import roamcast.courier.logic.Screen

class MainActivity : Activity() {
    private val column by lazy { LinearLayout(this).apply { orientation = LinearLayout.VERTICAL } }
    private val code by lazy { EditText(this).apply { hint = "Enrolment code" } }
    private var shown = Screen()
    private var whileVisible: Job? = null

    override fun onCreate(savedInstanceState: Bundle?) {
        super.onCreate(savedInstanceState)
        val page = ScrollView(this)
        page.fitsSystemWindows = true
        page.addView(column)
        setContentView(page)
    }

    override fun onStart() {
        super.onStart()
        whileVisible = app.scope.launch {
            launch { app.courier.stayConnected() }
            app.courier.screens.collect(::show)
        }
    }

    override fun onStop() {
        whileVisible?.cancel()
        if (shown.unsent > 0) scheduleSync(this)
        super.onStop()
    }

    private fun show(screen: Screen) {
        shown = screen
        column.removeAllViews()
        listOfNotNull(screen.heading, screen.warning).forEach(::addText)
        if (screen.name == null) {
            column.addView(code)
            addButton("Sign in") { app.scope.launch { if (app.courier.signIn("${code.text}")) code.text.clear() } }
        }
        for (row in screen.rows) {
            addText(row.label)
            for (state in row.order.nextStates) addButton(state) { answer(row.order, state) }
        }
        if (screen.name != null || screen.problem != null) addButton("Sign out", ::confirmSignOut)
    }

    private fun answer(order: Order, state: String) = app.scope.launch {
        app.courier.answer(order.key, state)
        scheduleSync(app)
    }

    private fun confirmSignOut() {
        AlertDialog.Builder(this)
            .setMessage("This erases your orders and any replies that cannot be sent now.")
            .setPositiveButton("Sign out") { _, _ -> app.scope.launch { app.courier.signOut() } }
            .setNegativeButton("Cancel", null)
            .show()
    }

    private fun addText(label: String) = column.addView(TextView(this).apply { text = label })

    private fun addButton(label: String, onClick: () -> Unit) {
        val button = Button(this)
        button.text = label
        button.setOnClickListener { onClick() }
        column.addView(button)
    }
}
