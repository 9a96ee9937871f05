package roamcast.core

import roamcast.wire.Item
import roamcast.wire.Kind
import roamcast.wire.LiveMsg
import roamcast.wire.Msg
import roamcast.wire.RetainedPage
import roamcast.wire.Welcome
import roamcast.wire.isPack
import roamcast.wire.unpack

internal data class Buffered(val entry: Entry, val item: Item, val isOwn: Boolean)

internal sealed interface Delivery {
    /** The argument for [Inbox.acknowledge]. A live message has that of the delivery before it. */
    val number: Long

    class OfItem(override val number: Long, val entry: Entry, val item: Item, val isOwn: Boolean) : Delivery

    class OfLive(override val number: Long, val frame: LiveMsg, val deadline: Long) : Delivery

    class OfNotice(override val number: Long, val notice: Notice) : Delivery
}

/**
 * The host's incoming stream, which delivers each message once, across sessions and crashes.
 *
 * An entry is first buffered, then delivered, then acknowledged. With a valid resume token the next session starts
 * after the last delivered entry. Without one it replays everything after the cursor, and [Replay] finds the repeats.
 *
 * A retained message arrives at the position of its SUB and is outside the order. The cursor passes the SUB when both
 * are acknowledged. An expired message is skipped in its turn, and acknowledged with the delivery before it.
 *
 * Each message of a pack is buffered by itself. The last one has the pack's entry, and [OpenPacks] follows the others.
 */
internal class Inbox(private val context: Context, private val isOwn: (Item) -> Boolean) {
    val buffer = ArrayDeque<Buffered>()

    /** The number of entries that have left the buffer. It orders notices and live messages among them. */
    private var taken = 0L

    /** The delivered entries that are not acknowledged, oldest first. */
    private val delivered = ArrayDeque<Entry>()
    private var deliveries = 0L
    private var deliveriesBeforeSession = 0L
    val clock = StationClock()
    val cursor = Cursor(context.state)
    val token = TokenTracker(context.state)
    val pages = RetainedPages(context.state)
    val notices = Notices(context.state) { taken + buffer.size }
    val repeats = Repeats(context.state)
    val packs = OpenPacks(context.state)
    val live = LiveBuffer(context)
    private val replay = Replay(context.state)
    private val presence = PresenceOrder(context.state)

    /** The last position delivered. A SUB counts without its retained message, and a pack from its first message. */
    val deliveredPosition: Long
        get() {
            val first = buffer.firstOrNull()?.entry ?: return cursor.received
            if (first.epoch != cursor.epoch) return cursor.position
            return if (first.isRetained || packs.givenOf(first) > 0) first.position else first.position - 1
        }

    /** A pack counts as one. */
    val unacknowledged: Int get() = cursor.ahead.size + pages.unacknowledged

    val unacknowledgedMessages: Int
        get() = cursor.messagesAhead - (cursor.ahead.firstOrNull()?.let(packs::ackedOf) ?: 0) + pages.unacknowledged

    /** Whether an entry of an earlier session is unacknowledged. With a resume token, the cursor does not show that. */
    val hasOlderEntries: Boolean
        get() = delivered.any { it.epoch != cursor.epoch } || buffer.any { it.entry.epoch != cursor.epoch }

    /** Whether skipped entries take up room in the window. */
    val holdsSkipped: Boolean get() = delivered.any { it.isSkipped } || cursor.ahead.any { it.isSkipped }

    // ---- sessions ----

    fun open(welcome: Welcome) {
        cursor.open(welcome.epoch, welcome.at)
        cursor.raiseSeen(welcome.passed)
        clock.open(context.now, welcome.reading)
        live.open(welcome.reading)
        if (welcome.gap) {
            notices.add(Notice.Type.DISCONTINUITY)
            presence.clear()
            for (entry in delivered) entry.presence = null
        }
        notices.endSubscriptions(welcome.ended, welcome.epoch, isComplete = true)
        deliveriesBeforeSession = deliveries
        token.open(welcome.grant, welcome.at)
        pages.open()
        if (welcome.grant != null) repeats.open(welcome.grant.past, delivered)
        replay.open(if (token.isValid) emptyList() else delivered.filterNot { it.isUnrepeatable })
        advanceToken()
    }

    /** Drops everything undelivered, except the retained messages of a delivered SUB that no replay brings again. */
    fun close() {
        val dropped = buffer.removeFrom { (entry) -> !(entry.isRetained && (token.isValid || entry.transfer != null)) }
        for ((entry) in dropped) if (entry.isRetained) entry.transfer?.let { pages.release(it, entry.size) }
        live.clear()
        notices.bufferDropped()
        token.close()
        pages.close()
    }

    /** Starts a new incarnation, which has no session and has acknowledged nothing. */
    fun renew() {
        cursor.open(0, 0)
        cursor.seen.clear()
        taken += buffer.size
        buffer.clear()
        token.discard()
        pages.discard()
        notices.renew()
        for (entry in delivered) entry.transfer = null
    }

    // ---- frames ----

    fun putFrame(frame: Msg) {
        val added = ArrayList<Entry>(frame.entries.size)
        var previous: Buffered? = null
        for ((position, item) in frame.entries) {
            if (previous != null && previous.entry.position == position) {
                if (previous.isOwn) putRetained(previous.entry, item)
                previous = null
            } else {
                previous = put(position, item)
                added += previous.entry
            }
        }
        if (previous?.item?.kind == Kind.SUB && previous.item.topic.endsWith("*")) awaitPages(previous.entry)
        cursor.received = frame.last
        token.addFrame(added, frame.skipped, frame.last)
        advance()
    }

    fun putPage(page: RetainedPage) {
        val transfer = pages.receiving
        if (transfer != null) {
            for ((owner, item) in page.entries) {
                val entry = Entry(item.slot, item.n, item.body.size, isRetained = true)
                entry.transfer = transfer
                entry.number = owner
                entry.epoch = transfer.epoch
                entry.position = transfer.position
                pages.add(transfer, owner, entry.size)
                buffer += Buffered(entry, item, isOwn(item))
            }
        }
        pages.endPage(page.isLast)
    }

    /** Returns the time for which the message was held up on its way. */
    fun putLive(frame: LiveMsg): Long {
        token.extendPast(frame.past)
        return live.put(frame, taken + buffer.size, notices.taken + notices.waiting.size)
    }

    private fun put(position: Long, item: Item): Buffered {
        val replayed = replay.recall(item.slot, item.n)
        val entry = replayed ?: Entry(item.slot, item.n, item.body.size)
        val buffered = Buffered(entry, item, isOwn(item))
        entry.position = position
        entry.epoch = cursor.epoch
        entry.count = item.count
        cursor.add(entry)
        if (replayed == null) {
            if (item.isPack) entry.pack = packs.identify(item)
            if (token.isGranted && item.kind.isMessage) entry.fingerprint = entry.pack ?: fingerprintOf(item)
            if (item.kind == Kind.SUB) entry.number = item.number
            entry.isAcked = needsNoDelivery(buffered)
            entry.isSkipped = entry.isAcked
            if (entry.isAcked) return buffered
            if (item.isPack) bufferPack(buffered) else buffer += buffered
        }
        return buffered
    }

    private fun bufferPack(buffered: Buffered) {
        val (entry, pack, isOwn) = buffered
        val given = packs.givenOf(entry)
        pack.unpack().forEachIndexed { index, item ->
            val behind = pack.count - 1 - index
            when {
                behind == 0 -> buffer += Buffered(entry, item, isOwn)
                index >= given -> buffer += Buffered(entry.part(behind), item, isOwn)
            }
        }
    }

    private fun needsNoDelivery(buffered: Buffered): Boolean {
        val (entry, item, isOwn) = buffered
        entry.fingerprint?.let { return repeats.isOrphan(it) }
        if (item.kind == Kind.REFUSED) return true // a receipt reports it
        if (item.kind.isSubscription && !isOwn) return true // another incarnation's
        return item.kind == Kind.SUB && item.number == token.ackedSub // replayed only for its retained message
    }

    private fun putRetained(sub: Entry, item: Item) {
        val given = sub.retainedEntry?.takeIf { it.delivery > 0 && it.slot == item.slot && it.n == item.n }
        val entry = given ?: Entry(item.slot, item.n, 0, isRetained = true)
        if (given == null) buffer += Buffered(entry, item, isOwn(item))
        sub.retainedEntry = entry
        sub.size = item.body.size
        entry.position = sub.position
        entry.epoch = sub.epoch
    }

    /** Expects a wildcard's retained messages. They are discarded unless their SUB will be delivered. */
    private fun awaitPages(sub: Entry) {
        pages.isAwaited = true
        if (!sub.isPassed) sub.transfer = pages.begin(sub.number, sub.epoch, sub.position)
    }

    // ---- the application ----

    fun take(): Delivery? {
        while (true) {
            live.take(taken, notices.taken, deliveries)?.let { return it }
            notices.take(taken, deliveries + 1)?.let { return Delivery.OfNotice(++deliveries, it) }
            val (entry, item, isOwn) = buffer.firstOrNull() ?: return null
            val isOver = item.isPlaceholder || clock.hasExpired(item, context.now)
            if (isOver && clock.isInDoubt && !item.isPlaceholder) return null
            buffer.removeFirst()
            taken++
            if (isOver) {
                skipExpired(entry, item)
            } else if (admit(entry, item)) {
                entry.delivery = ++deliveries
                delivered += entry
                packs.delivered(entry)
                return Delivery.OfItem(entry.delivery, entry, item, isOwn)
            }
        }
    }

    /** Notes an entry that is about to be delivered. Skips it, and returns false, if it is outdated presence. */
    private fun admit(entry: Entry, item: Item): Boolean {
        if (item.kind == Kind.SUB) {
            notices.subDelivered(item.topic, entry.id)
            entry.transfer?.isStarted = true
        }
        if (!item.kind.isPresence) return true
        entry.presence = presence.admit(item, entry.isRetained)
        if (entry.presence != null) return true
        entry.isAcked = true
        entry.isSkipped = true
        entry.transfer?.let { pages.release(it, entry.size) }
        advance()
        return false
    }

    private fun skipExpired(entry: Entry, item: Item) {
        if (entry.behind > 0) return // the rest of its pack follows at once
        entry.delivery = deliveries
        entry.isSkipped = true
        // If the start of a pack was delivered, a resend that expires a little later must not bring that again.
        if (packs.givenOf(entry) == 0) entry.fingerprint = null
        if (item.isPlaceholder && !entry.isRetained) entry.size = ACK_BYTES // the window counts the omitted body
        delivered += entry
        if (delivered.size == 1 && !notices.hasUnacknowledged) acknowledge(entry.delivery)
    }

    /** Acknowledges all deliveries up to [number]. */
    fun acknowledge(number: Long) {
        val inSession = ArrayList<Entry>()
        delivered.removeWhile({ it.delivery <= number }) { entry ->
            entry.isAcked = true
            entry.transfer?.let { pages.acknowledge(it, if (entry.isRetained) entry.number else 0, entry.size) }
            entry.presence?.let(presence::acknowledged)
            repeats.acknowledged(entry)
            packs.acknowledged(entry)
            if (token.isValid) {
                if (!entry.isSettled) token.ackedSub = entry.number
            } else if (!entry.isUnrepeatable) {
                if (cursor.isFrozen ||
                    entry.epoch != cursor.epoch
                ) {
                    replay.acknowledgeLate(entry)
                } else {
                    inSession += entry
                }
            }
        }
        notices.acknowledge(number)
        advance()
        // A replay in another order, or an unacknowledged retained message, can keep the cursor from covering an entry.
        for (entry in inSession) if (entry.position > cursor.position) replay.acknowledgeLate(entry)
    }

    private fun advance() {
        cursor.advance(replay::forget)
        advanceToken()
    }

    /** Moves the token past the acknowledged entries. It becomes valid once no replay by id is outstanding. */
    private fun advanceToken() {
        if (token.isValid) {
            token.advance()
        } else if (token.isGranted && !cursor.isFrozen && token.advanceTo(cursor.position)) {
            replay.lateEntries.filterNot(token::mayFollow).forEach(replay::forget)
            val isOlderUnacknowledged = delivered.isNotEmpty() && delivered.first().delivery <= deliveriesBeforeSession
            if (replay.lateEntries.isNotEmpty() || isOlderUnacknowledged) return
            replay.end()
            token.isValid = true
        }
    }
}
