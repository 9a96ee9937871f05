package roamcast.core

/**
 * The end of what waits for the host at one moment of a session, although new messages keep arriving.
 *
 * The answer to a later PING names a position that covers it. With `isAnswered`, the last PONG counts.
 */
internal class BacklogMark(private val host: Host, val session: Session, isAnswered: Boolean = false) {
    private val pongsNeeded = session.pongs.count + when {
        isAnswered -> 0
        host.liveness.awaitsPong -> 2
        else -> 1
    }
    private var end: Long? = null

    /** Whether a PING that was sent after the moment has been answered. */
    val isAnswered: Boolean get() = session.pongs.count >= pongsNeeded

    val isReceived: Boolean get() = with(host.inbox) { isCoveredBy(cursor.received) && !pages.isAwaited }

    /** Whether the application has acknowledged the backlog, and has been given all notices. */
    val isAcknowledged: Boolean
        get() = with(host.inbox) {
            isCoveredBy(cursor.position) && pages.unacknowledged == 0 && notices.waiting.isEmpty()
        }

    private fun isCoveredBy(position: Long): Boolean {
        if (!isAnswered) return false
        val lowest = listOfNotNull(end, session.pongs.end).minOrNull() ?: return false
        end = lowest
        return position >= lowest
    }
}
