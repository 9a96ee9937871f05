package roamcast.core

import roamcast.wire.Kind
import roamcast.wire.PACK_MESSAGES_MAX
import roamcast.wire.Vector

/**
 * Recognises the events that the application may have been given before, also by an earlier run.
 *
 * The messages of one origin arrive in order, so one mark per slot covers all that were given. Before the first message
 * that the saved marks do not cover, they are raised over the whole buffer. The end of a session saves the exact marks.
 * A mark is an [Entry.rank]. It is stored as its entry's `n`, and the number of unread messages in that pack.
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

    init {
        host.context.state.cell("given", ::stored) {
            fields("marks", "isInDoubt", added = listOf("unread")) {
                val marks = vector()
                isInDoubt = flag()
                val unread = optional(emptyList()) { vector() }
                inherited = marks.mapIndexed { slot, n -> rankOf(n) - unread.at(slot) }
            }
        }
        given.addAll(inherited)
    }

    private fun stored(): Map<String, Any> {
        val ranks = if (ahead.isEmpty()) unacknowledged(given) else raised(given, ahead)
        val marks = ranks.map { (it + PACK_MESSAGES_MAX - 1) / PACK_MESSAGES_MAX }
        val record = mapOf("marks" to marks, "isInDoubt" to isInDoubt)
        if (ranks.all { it % PACK_MESSAGES_MAX == 0L }) return record
        return record + ("unread" to marks.zip(ranks) { n, rank -> rankOf(n) - rank })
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
        val isRepeated = entry.rank <= given.at(entry.slot)
        given.raise(entry.slot, entry.rank)
        if (!isRepeated && entry.rank > ahead.at(entry.slot)) ahead = coveringBuffer()
        if (kind == Kind.SUB) freshSub = if (isRepeated || isInDoubt) null else entry
        return isRepeated || isInDoubt || hasOrphans
    }

    /** [hasJoined] means that the stations know an older incarnation of this host. */
    fun sessionOpened(session: Session, station: Int, hasJoined: Boolean) {
        val past = session.welcome.grant?.past?.map(::rankOf)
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
        for ((slot, rank) in inherited.withIndex()) {
            if (rank <= past.at(slot)) continue
            hasOrphans = true
            given[slot] = past.at(slot)
        }
        inherited = inherited.mapIndexed { slot, rank -> minOf(rank, past.at(slot)) }
    }

    private fun endDoubt(marks: Vector) {
        isInDoubt = false
        backlog = null
        given = marks.toMutableList()
        inherited = unacknowledged(marks)
    }

    private fun coveringBuffer(): Vector {
        val marks = given.toMutableList()
        for ((entry) in host.inbox.buffer) if (!entry.isRetained) marks.raise(entry.slot, entry.rank)
        return marks
    }

    private fun unacknowledged(marks: Vector): Vector = with(host.inbox) {
        marks.mapIndexed { slot, rank ->
            if (rank > maxOf(rankOf(cursor.seen[slot] ?: 0), packs.ackedRanks.at(slot))) rank else 0
        }
    }
}
