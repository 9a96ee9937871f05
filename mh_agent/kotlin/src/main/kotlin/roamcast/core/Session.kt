package roamcast.core

import roamcast.wire.Ack
import roamcast.wire.Detach
import roamcast.wire.DownFrame
import roamcast.wire.EMPTY
import roamcast.wire.Fragment
import roamcast.wire.Heard
import roamcast.wire.Item
import roamcast.wire.Kind
import roamcast.wire.Leave
import roamcast.wire.LinkOptions
import roamcast.wire.LiveData
import roamcast.wire.LiveFlow
import roamcast.wire.LiveMsg
import roamcast.wire.LiveRefused
import roamcast.wire.Msg
import roamcast.wire.Ping
import roamcast.wire.Pong
import roamcast.wire.Progress
import roamcast.wire.Rejected
import roamcast.wire.RetainedAck
import roamcast.wire.RetainedPage
import roamcast.wire.Uack
import roamcast.wire.Unsubscribed
import roamcast.wire.UpFrame
import roamcast.wire.Vector
import roamcast.wire.Welcome

private const val ACK_MESSAGES = 256L
private const val ACK_DELAY = SECOND

/** An ACK follows a message while the radio is awake anyway, but not every message of a rapid exchange. */
private const val ACK_WITH_DATA_INTERVAL = 100 * MS

/** When a live message arrives this late, live delivery pauses until the link's queue is empty. */
private const val LIVE_BACKLOG = 2 * SECOND

/** The most bytes that a station's window counts for a message beside its body. */
private const val ITEM_HEADER_MAX = 256L

/** The longest time for which a drain's first PING waits for the messages that accompany WELCOME to be acknowledged. */
private const val FIRST_MESSAGES_WAIT = SECOND
private const val LOST = "frame lost"
private const val NEVER_SENT = "$BAD_FRAME: a number that was never sent"

/**
 * One session, from its WELCOME on: the frames of both directions, flow control and acknowledgements.
 *
 * The constructor acknowledges the session, and sends the whole outbox. Nothing is repaired within a session. If a
 * frame is lost or invalid, [receive] returns why the session is over. [options] is null if that frame was lost.
 */
internal class Session(private val host: Host, val welcome: Welcome, slot: Int, private val options: LinkOptions?) {
    /** The number of PONGs, the `end` of the last, and how many in a row found nothing unacknowledged. */
    class Pongs(var count: Long = 0, var end: Long? = null, var idle: Long = 0)

    private val context = host.context
    private val inbox = host.inbox
    private val outbox = host.outbox
    private val liveness = host.liveness
    private val epoch = welcome.epoch

    val openedAt = context.now
    val uplink = Uplink(host, welcome, slot)
    val pongs = Pongs()

    /** The query of the last PING. */
    private var query = 0L
    private var isLastReportPing = false
    private var ackAt = NEVER
    private var ackWithDataAt = 0L
    private val livePause = PingBarrier()
    private val liveUplink = LiveUplink(openedAt)

    init {
        uplink.settle()
        host.identity.keepProof(welcome.proof)
        inbox.open(welcome)
        liveness.open()
        sendAck()
        uplink.sendAll()
    }

    /** The reason why nothing gets through although the session is open, or null. */
    val problem: String?
        get() = when {
            context.now >= liveness.stalledAt -> "stalled: the station's answer is overdue"
            context.now >= liveness.waitUntil -> null
            else -> liveness.waiting?.let { "the station accepts no messages: ${it.reason}" }
        }

    /** Whether the next message may not fit beside this content. */
    fun isWindowTight(entries: Int, bytes: Long): Boolean =
        bytes + welcome.messageBytesMax + (entries + 1) * ITEM_HEADER_MAX > (options?.windowBytes ?: NEVER)

    /** Whether the station sends nothing beyond this content. Only a PONG can tell that a large message is waiting. */
    fun isWindowFull(entries: Int, bytes: Long): Boolean {
        val hasMore = inbox.pages.isAwaited || (pongs.end ?: Long.MIN_VALUE) > inbox.cursor.received
        return entries >= welcome.windowEntries || (hasMore && isWindowTight(entries, bytes))
    }

    /** Whether a PING has reported all acknowledgements, and has been answered. */
    val isConfirmed: Boolean get() = isLastReportPing && !hasUnreported && !liveness.awaitsPong

    val nextDeadline: Long get() = minOf(liveness.overAt, liveness.nextPing, ackAt)

    // ---- receiving ----

    /** Processes a frame. Returns why the session is over, or null. */
    fun receive(frame: DownFrame): String? {
        val reason = dispatch(frame)
        liveness.receivedAt = context.now
        val isDownload = frame !is Progress && frame !is Uack
        if (reason == null && isDownload && liveness.awaitsPong && context.now >= liveness.pings.at) {
            sendAck() // the PONG is queued behind a long download, and the station disconnects silent hosts
            liveness.pings.postpone()
        }
        return reason
    }

    private fun dispatch(frame: DownFrame): String? {
        when (frame) {
            is Msg -> return receiveMessages(frame)
            is LiveMsg -> return receiveLive(frame)
            is RetainedPage -> return receivePage(frame)
            is Pong -> return receivePong(frame)
            is Uack -> if (frame.epoch == epoch) return receiveUack(frame)
            is Rejected -> if (frame.epoch == epoch) uplink.rejected(frame)
            is Unsubscribed -> if (frame.epoch == epoch) receiveUnsubscribed(frame)
            is Fragment -> receiveFragment(frame)
            is Progress -> liveness.fragmentPassed(isUpload = true)
            is LiveRefused -> context.report(Outcome(Numbered(0, -frame.tag), ReceiptState.DROPPED, frame.code))
            else -> Unit
        }
        return null
    }

    private fun receiveUack(frame: Uack): String? {
        if (frame.lastNumber > outbox.highest) return NEVER_SENT
        uplink.acknowledged(frame)
        return null
    }

    private fun receiveUnsubscribed(frame: Unsubscribed) {
        inbox.token.extendPast(frame.past)
        inbox.notices.endSubscriptions(frame.ended, epoch, isComplete = false)
        context.send(Heard(epoch))
    }

    private fun receiveFragment(frame: Fragment) {
        liveness.fragmentPassed(isUpload = false, continuesFrame = frame.offset > 0)
        liveUplink.downloadAdvanced(context.now)
    }

    private fun receiveMessages(frame: Msg): String? {
        if (frame.prev != inbox.cursor.received || inbox.pages.isAwaited) return LOST
        // A retained message shares the position of its SUB, and says nothing about the outbox.
        val own = frame.entries.filterIndexed { index, (position, item) ->
            host.identity.isOwn(item) && frame.entries.getOrNull(index - 1)?.first != position
        }
        if (own.any { (_, item) -> item.number > outbox.highest }) return NEVER_SENT
        // Only the UACK has the proof, without which nobody could show that a lone station has gone back.
        if (welcome.isAlone && own.any { (_, item) -> item.number >= outbox.firstUnacked }) return LOST
        for ((_, item) in own) uplink.returned(item)
        uplink.timestamps?.follow(frame.clock)
        inbox.putFrame(frame)
        if (frame.entries.isEmpty()) liveness.pings.recordAnswer() else liveness.pings.recordReceived()
        itemsArrived(frame.entries.map { (_, item) -> item })
        return if (inbox.unacknowledged > welcome.windowEntries.toDouble() * WINDOW_EXCESS) "window exceeded" else null
    }

    private fun receivePage(frame: RetainedPage): String? {
        val items = frame.entries.map { (_, item) -> item }
        if (!inbox.pages.accepts(frame.page)) return LOST
        if (!items.all { it.kind.isValue }) return "$BAD_FRAME: a page with other than retained messages"
        inbox.putPage(frame)
        liveness.pings.recordTraffic()
        itemsArrived(items)
        return null
    }

    private fun itemsArrived(items: List<Item>) {
        val bytes = items.sumOf { ITEM_OVERHEAD + it.sender.length + it.topic.length + it.body.size }
        liveness.received(FRAME_OVERHEAD + bytes)
        pongs.idle = 0
        // If the station sends the body of a message that has expired by the estimate, its clock may have gone back.
        if (items.any { !it.isPlaceholder && inbox.clock.hasExpired(it, context.now) }) {
            inbox.clock.isInDoubt = true
            probe()
        }
    }

    private fun receiveLive(frame: LiveMsg): String? {
        if (frame.last != inbox.cursor.received) return LOST
        uplink.timestamps?.follow(frame.clock)
        if (inbox.putLive(frame) > LIVE_BACKLOG && !livePause.isPending) {
            context.send(LiveFlow(paused = true))
            livePause.start(liveness.awaitsPong)
            probe()
        }
        if (livePause.isPending) liveness.received(FRAME_OVERHEAD + ITEM_OVERHEAD + frame.body.size)
        if (inbox.token.isValid) liveness.pings.recordTraffic()
        return null
    }

    private fun receivePong(frame: Pong): String? {
        if (frame.reading != 0L) uplink.timestamps?.setWallClock(context.now, frame.reading)
        inbox.clock.observe(context.now, frame.reading, liveness.askedAt)
        liveness.ponged()
        liveness.pings.limitIdle(frame.pingMax)
        liveUplink.ponged(context.now, liveness.delay.shortest)
        if (livePause.ponged()) context.send(LiveFlow(paused = false))
        if (liveUplink.barrier.isPending || livePause.isPending || inbox.clock.isInDoubt) ping()
        host.outcomes.replicated(frame.safe)
        host.listing.receive(frame)
        host.identity.keepProof(frame.proof)
        inbox.repeats.forget(frame.stable)
        inbox.cursor.raiseSeen(frame.passed)
        if (frame.sent > inbox.cursor.received || frame.pages > inbox.pages.received) return LOST
        inbox.pages.repeatReport()
        pongs.count++
        pongs.end = frame.end
        pongs.idle = if (inbox.unacknowledged > 0) 0 else pongs.idle + 1
        return null
    }

    // ---- sending ----

    /** Whether live messages must be dropped. */
    val isCongested: Boolean
        get() = liveUplink.isCongested(context.now, liveness.delay.shortest) || context.now >= liveness.stalledAt

    fun sendLive(message: Outgoing, deadline: Long, tag: Long) {
        val frame = with(message) {
            LiveData(epoch, outbox.highest, to, kind == Kind.TOPIC, deadline, body, tag, properties, uplink.arrival)
        }
        context.send(frame)
        liveness.pings.recordTraffic()
        liveUplink.bytes += FRAME_OVERHEAD + message.body.size
        if (liveUplink.isProbeDue(context.now)) probe()
    }

    /** [login] is a new pass. */
    fun ping(timeout: Long? = null, login: ByteArray = EMPTY) {
        query = host.listing.due
        report { epoch, cursor, acked -> Ping(epoch, cursor, acked, query, login) }
        isLastReportPing = true
        liveUplink.pinged(context.now)
        liveness.pinged(outbox.size > 0 || inbox.unacknowledged > 0, timeout)
    }

    /** Sends a PING, unless one is outstanding. */
    fun probe() {
        if (!liveness.awaitsPong) ping()
    }

    /** Asks where the backlog ends. The first PING is held back, so that it can also confirm the acknowledgements. */
    fun askForBacklog() {
        val isFirstHandled = inbox.cursor.position >= (welcome.sent ?: welcome.at)
        if (isFirstHandled || context.now >= openedAt + FIRST_MESSAGES_WAIT) probe()
    }

    fun detach() {
        if (hasUnreported) sendAck()
        context.send(Detach(epoch))
    }

    fun leave() {
        context.send(Leave(epoch))
        liveness.leaving()
    }

    /** Sends the query and the acknowledgements that are due. */
    fun flush() {
        if (host.listing.due > query) probe()
        val now = context.now
        val goesWithData = uplink.hasSent && now >= ackWithDataAt
        uplink.hasSent = false
        if (!hasUnreported) {
            ackAt = NEVER
        } else if (isWindowFilling || goesWithData || now >= ackAt) {
            sendAck()
            if (goesWithData) ackWithDataAt = now + ACK_WITH_DATA_INTERVAL
        } else {
            ackAt = minOf(ackAt, now + ACK_DELAY)
        }
        val page = inbox.pages.takeReport(welcome.windowEntries, options?.windowBytes ?: ACK_BYTES.toLong())
        if (page != null) context.send(RetainedAck(epoch, page))
    }

    private val isWindowFilling: Boolean
        get() = with(inbox.cursor) {
            unreportedMessages >= (welcome.windowEntries / 4).coerceIn(1, ACK_MESSAGES) ||
                unreportedBytes >= ACK_BYTES ||
                (options != null && 4 * unreportedBytes >= options.windowBytes)
        }

    private val hasUnreported get() = inbox.cursor.unreportedMessages > 0 || inbox.token.isUnreported

    private fun sendAck() {
        report(::Ack)
        isLastReportPing = false
        liveness.pings.recordAnswer()
    }

    private inline fun report(frameOf: (epoch: Long, cursor: Long, acked: Vector) -> UpFrame) {
        ackAt = NEVER
        context.send(frameOf(epoch, inbox.cursor.report(), inbox.token.report()))
    }
}
