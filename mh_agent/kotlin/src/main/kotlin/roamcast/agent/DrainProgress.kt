package roamcast.agent

import roamcast.core.BacklogMark
import roamcast.core.MS
import roamcast.core.Session
import java.util.logging.Level

/** The stream need not reach the end that a PONG has named, so a silent station is asked again. */
private const val PROBE_INTERVAL = 200 * MS

/**
 * The progress of a drain, on the core's thread. It has three stages:
 *
 * 1. The messages queued before it are sent. They may cause events, such as the host's own broadcasts.
 * 2. The backlog of that moment is delivered and acknowledged.
 * 3. The station confirms the acknowledgements, and the messages that the handlers have sent. The drain takes no event
 *    then, because its handler could send another.
 */
internal class DrainProgress(private val driver: Driver, private val timeout: Long) {
    enum class Step { TAKE, WAIT, END }

    @Volatile
    var isComplete = false
        private set

    private val host = driver.core.host
    private val acknowledgements = driver.core.acknowledgements
    private var backlog: BacklogMark? = null
    private var confirmation: BacklogMark? = null

    /** Once the cursor has passed the backlog, the number of its last event. Parked ones may still be unfinished. */
    private var awaited: Long? = null
    private var queued = emptyList<ReceiptTracker>()
    private var deadline = 0L
    private var nextProbe = 0L

    private val isFlushed get() = queued.asReversed().none { it.isPending }

    fun begin() {
        deadline = driver.now + timeout
        queued = driver.receipts.ofOutbox(driver.core)
    }

    fun next(): Step {
        if (driver.hasReached(deadline)) return Step.END.also { logTimeout() }
        val session = driver.core.session ?: return Step.TAKE
        val backlog = backlogIn(session) ?: return Step.TAKE
        val confirmation = confirmation ?: confirmationOf(backlog) ?: return Step.TAKE
        isComplete = isAnswered(confirmation) && isFlushed
        return if (isComplete) Step.END else Step.WAIT
    }

    private fun logTimeout() = with(driver.core) {
        val held = if (confirmation == null) acknowledgements.held else 0
        val cause = when {
            held > 0 -> missing(held)

            session == null ->
                "a station" +
                    (driver.renewal.lapseProblem ?: attachment.problem)?.let { " ($it)" }.orEmpty()

            !isFlushed -> "queued messages to be sent"

            confirmation == null -> "the backlog"

            else -> "the station's confirmation"
        }
        log(if (held > 0) Level.WARNING else Level.INFO, "the drain has ended while it waited for $cause")
    }

    private fun backlogIn(session: Session): BacklogMark? {
        if (backlog?.session !== session) { // positions mean nothing in another session
            confirmation = null
            awaited = null
            backlog = if (isFlushed) BacklogMark(host, session) else null
        }
        return backlog
    }

    private fun confirmationOf(backlog: BacklogMark): BacklogMark? {
        if (isAnswered(backlog) && isHandled(backlog)) {
            queued = driver.receipts.ofOutbox(driver.core)
            confirmation = BacklogMark(host, backlog.session, backlog.session.isConfirmed)
        } else if (awaited == null) {
            keepProbing(backlog)
        }
        return confirmation
    }

    private fun isHandled(backlog: BacklogMark): Boolean {
        if (awaited == null && backlog.isAcknowledged && !host.inbox.hasOlderEntries) awaited = acknowledgements.newest
        return awaited?.let(acknowledgements::isFinishedThrough) == true
    }

    private fun isAnswered(mark: BacklogMark): Boolean {
        if (!mark.isAnswered) mark.session.askForBacklog()
        return mark.isAnswered
    }

    private fun keepProbing(backlog: BacklogMark) {
        while (driver.hasReached(nextProbe)) {
            nextProbe = driver.now + PROBE_INTERVAL
            if (host.inbox.buffer.isEmpty()) backlog.session.askForBacklog()
        }
    }
}
