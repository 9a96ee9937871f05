package roamcast.core

import roamcast.wire.Kind
import roamcast.wire.Vector

/**
 * Recognises the events that the application may have been given before, also by an earlier run.
 *
 * The messages of one origin arrive in order, so one mark per slot covers all that were given. Before the first message
 * that the saved marks do not cover, they are raised over the whole buffer. The end of a session saves the exact marks.
 *
 * An incarnation that replaces an older one is in doubt about all messages, until its backlog has arrived. With a
 * resume token, the station's `past` covers that backlog. It also replaces the marks at another station, which may know
 * a resent message under another id.
 */
internal class Redelivery(private val host: Host, private var lastStation: Int) {
    private var given = mutableListOf<Long>()

    /** The marks that this session has saved ahead of [given]. */
    private var ahead: Vector = emptyList()

    /** The marks of messages that an earlier run may have left unacknowledged. */
    private var inherited: Vector = emptyList()
    private var isInDoubt = false

    /** Whether such a message was lost with a station, so that its sender may resend it at any time. */
    private var hasOrphans = false

    /** The last SUB, if it was given for the first time. */
    private var freshSub: Entry? = null
    private var backlog: BacklogMark? = null

    private val savedMarks get() = if (ahead.isEmpty()) unacknowledged(given) else raised(given, ahead)

    init {
        host.context.state.cell("given", save = { mapOf("marks" to savedMarks, "isInDoubt" to isInDoubt) }) {
            fields("marks", "isInDoubt") {
                inherited = vector()
                isInDoubt = flag()
            }
        }
        given.addAll(inherited)
    }

    /** Records that [delivery] is being given. Returns whether it may have been given before. */
    fun check(delivery: Delivery): Boolean = when (delivery) {
        is Delivery.OfLive -> false
        is Delivery.OfNotice -> checkNotice(delivery.notice)
        is Delivery.OfItem -> checkEntry(delivery.entry, delivery.item.kind)
    }

    /** Repeats of the end of all subscriptions look like new ones. */
    private fun checkNotice(notice: Notice) =
        notice.isInherited || (notice.type == Notice.Type.ENDED && notice.topic.isEmpty())

    private fun checkEntry(entry: Entry, kind: Kind): Boolean {
        // A retained message is outside the order of its origin. It is new if its SUB is.
        if (entry.isRetained) return entry.epoch != freshSub?.epoch || entry.position != freshSub?.position
        val isRepeated = entry.n <= given.at(entry.slot)
        given.raise(entry.slot, entry.n)
        if (!isRepeated && entry.n > ahead.at(entry.slot)) ahead = coveringBuffer()
        if (kind == Kind.SUB) freshSub = if (isRepeated || isInDoubt) null else entry
        return isRepeated || isInDoubt || hasOrphans
    }

    /** [hasJoined] means that the stations know an older incarnation of this host. */
    fun sessionOpened(session: Session, station: Int, hasJoined: Boolean) {
        val past = session.welcome.grant?.past
        inherited = unacknowledged(inherited)
        if (hasJoined) isInDoubt = true
        if (past != null) {
            findOrphans(past)
            if (isInDoubt || (inherited.any { it > 0 } && station != lastStation)) {
                lastStation = station
                endDoubt(raised(given, past))
            }
        } else if (isInDoubt) {
            backlog = BacklogMark(host, session)
            session.ping()
        }
    }

    /** Follows the backlog after a MSG or PONG, until its end is known. Later messages are certainly new. */
    fun streamAdvanced(session: Session) {
        val backlog = backlog ?: return
        when {
            backlog.isReceived -> endDoubt(coveringBuffer())
            session.pongs.idle == 1L -> session.probe()
        }
    }

    fun sessionClosed() {
        ahead = emptyList()
        backlog = null
    }

    /** Lowers the inherited marks of messages that the station lacks. */
    private fun findOrphans(past: Vector) {
        for ((slot, n) in inherited.withIndex()) {
            if (n <= past.at(slot)) continue
            hasOrphans = true
            given[slot] = past.at(slot)
        }
        inherited = inherited.mapIndexed { slot, n -> minOf(n, past.at(slot)) }
    }

    private fun endDoubt(marks: Vector) {
        isInDoubt = false
        backlog = null
        given = marks.toMutableList()
        inherited = unacknowledged(marks)
    }

    private fun coveringBuffer(): Vector {
        val marks = given.toMutableList()
        for ((entry) in host.inbox.buffer) if (!entry.isRetained) marks.raise(entry.slot, entry.n)
        return marks
    }

    private fun unacknowledged(marks: Vector): Vector =
        marks.mapIndexed { slot, n -> if (n > (host.inbox.cursor.seen[slot] ?: 0)) n else 0 }
}
