package roamcast.courier

import android.Manifest
import android.app.Activity
import android.app.AlertDialog
import android.os.Build
import android.os.Bundle
import android.widget.EditText
import android.widget.LinearLayout
import android.widget.ScrollView
import android.widget.TextView
import kotlinx.coroutines.Job
import kotlinx.coroutines.launch
import roamcast.agent.MessageKey
import roamcast.courier.logic.Row
import roamcast.courier.logic.Screen

class MainActivity : Activity() {
    private val heading by lazy { TextView(this) }
    private val warning by lazy { TextView(this) }
    private val code by lazy { EditText(this) }
    private val signIn by lazy { button("Sign in") { app.scope.launch { app.courier.signIn("${code.text}") } } }
    private val orders by lazy { column() }
    private val signOut by lazy { button("Sign out", ::confirmSignOut) }
    private val discard by lazy { button("Discard", ::confirmDiscard) }
    private val orderViews = HashMap<MessageKey, OrderView>()
    private var unsent = 0
    private var whileVisible: Job? = null

    override fun onCreate(savedInstanceState: Bundle?) {
        super.onCreate(savedInstanceState)
        heading.setTextAppearance(android.R.style.TextAppearance_Material_Title)
        code.id = android.R.id.edit // A view with an id keeps its text when the activity is recreated.
        code.hint = "Enrolment code"
        code.isSingleLine = true
        val content = column()
        content.setPadding(margin, margin, margin, margin)
        listOf(heading, warning, code, signIn, orders, signOut, discard).forEach(content::addView)
        val page = ScrollView(this)
        page.fitsSystemWindows = true
        page.addView(content)
        setContentView(page)
        if (savedInstanceState == null && Build.VERSION.SDK_INT >= Build.VERSION_CODES.TIRAMISU) {
            requestPermissions(arrayOf(Manifest.permission.POST_NOTIFICATIONS), 0)
        }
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
        if (unsent > 0) scheduleSync(this)
        super.onStop()
    }

    private fun show(screen: Screen) {
        val isSignedIn = screen.name != null
        unsent = screen.unsent + screen.leftUnsent
        heading.text = screen.heading
        warning.text = screen.warning
        if (isSignedIn) code.text.clear()
        code.showIf(!isSignedIn)
        signIn.showIf(!isSignedIn)
        signOut.showIf(isSignedIn)
        discard.showIf(!isSignedIn && (screen.problem != null || screen.left != null))
        showOrders(screen.rows)
    }

    private fun showOrders(rows: List<Row>) {
        for (key in orderViews.keys - rows.map { it.order.key }.toSet()) orders.removeView(orderViews.remove(key))
        for (row in rows) {
            val key = row.order.key
            orderViews.getOrPut(key) { OrderView(this) { answer(key, it) }.also(orders::addView) }.show(row)
        }
    }

    private fun answer(order: MessageKey, state: String) = app.scope.launch {
        scheduleSync(app) // This comes first, in case of a kill. The job starts on this thread, and so runs afterwards.
        app.courier.answer(order, state)
    }

    private fun confirmSignOut() {
        AlertDialog.Builder(this)
            .setMessage("This erases your orders. Your unsent replies are still sent, unless you discard them.")
            .setPositiveButton("Sign out") { _, _ -> signOut() }
            .setNeutralButton("Discard and sign out") { _, _ -> app.scope.launch { app.courier.discard() } }
            .setNegativeButton("Cancel", null)
            .show()
    }

    private fun signOut() = app.scope.launch {
        scheduleSync(app) // As for an answer, because the replies must leave even if the app is killed.
        app.courier.signOut()
    }

    private fun confirmDiscard() {
        AlertDialog.Builder(this)
            .setMessage("This erases all accounts on this phone, with their unsent replies.")
            .setPositiveButton("Discard") { _, _ -> app.scope.launch { app.courier.discardAll() } }
            .setNegativeButton("Cancel", null)
            .show()
    }

    private fun column() = LinearLayout(this).apply { orientation = LinearLayout.VERTICAL }
}
