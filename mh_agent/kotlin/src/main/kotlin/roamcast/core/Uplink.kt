package roamcast.core

import roamcast.wire.Data
import roamcast.wire.Item
import roamcast.wire.Kind
import roamcast.wire.MessageId
import roamcast.wire.Rejected
import roamcast.wire.TopicData
import roamcast.wire.Uack
import roamcast.wire.UpFrame
import roamcast.wire.Welcome
import kotlin.math.roundToLong

/** The starts of the reasons with which the stations of each release refuse a placeholder. */
private val PLACEHOLDER_REFUSALS = listOf("not sent in time $EXPIRED", "host '$EXPIRED' ", "no member host '$EXPIRED'")

/** The sending half of a session, which transmits the outbox and turns the station's answers into receipts. */
internal class Uplink(private val host: Host, private val welcome: Welcome, private val slot: Int) {
    private class Refusal(val id: MessageId, val reason: String)

    private val context = host.context
    private val outbox = host.outbox
    private val outcomes = host.outcomes
    private val liveness = host.liveness

    /** Set when DATA is sent. The session clears it. */
    var hasSent = false

    /** Null if the station sets the timestamps. */
    val timestamps = welcome.grant?.let { grant ->
        Timestamps(host.identity.incarnation32).apply {
            setWallClock(context.now, welcome.reading)
            follow(grant.clock)
            for ((_, entry) in outbox.queued.entries()) follow(entry.timestamp)
        }
    }

    /** By number, the position that had been delivered when a message was queued in this session. */
    private val cursors = HashMap<Long, Long>()

    /** By number, until the UACK that makes them final. */
    private val refusals = HashMap<Long, Refusal>()

    /** The station's clock at which a frame arrives unless it is held up; 0 if that is unknown. */
    val arrival: Long
        get() {
            val wall = host.inbox.clock.at(context.now)
            return if (wall == 0L) 0 else (wall + liveness.delay.shortest).roundToLong()
        }

    /** Applies WELCOME to the outbox. An absent message is not sent again: hosts of the lost station may have it. */
    fun settle() {
        host.expireUnsent()
        outbox.bodyBytesMax = welcome.messageBytesMax
        outcomes.lose(welcome.absent, welcome.absentFrom)
        val listed = welcome.absent.toSet()
        val unlisted = if (welcome.absentFrom > 0) welcome.absentFrom..<(listed.firstOrNull() ?: 0) else LongRange.EMPTY
        for (number in outbox.removeUpTo(welcome.lastNumber)) {
            val isAbsent = number in listed || number in unlisted
            if (isAbsent) outcomes.fail(number, ReceiptState.UNKNOWN) else outcomes.stored(number, null)
        }
    }

    fun sendAll() {
        liveness.progress(outbox.size > 0)
        for (number in outbox.firstUnacked..outbox.highest) send(number)
    }

    /** Sends messages that have just been queued. */
    fun sendNew(numbers: List<Long>) {
        if (numbers.isNotEmpty() && numbers.size == outbox.size) liveness.progress(isOutstanding = true)
        for (number in numbers) {
            cursors[number] = host.inbox.deliveredPosition
            send(number)
        }
    }

    fun acknowledged(frame: Uack) {
        liveness.dataAnswered()
        host.identity.keepProof(frame.proof)
        accepted(frame.lastNumber, if (frame.n != 0L) MessageId(frame.slot, frame.n) else null)
        if (liveness.waiting != null) {
            // The station accepts messages again, and has ignored those sent meanwhile.
            liveness.stopWaiting()
            sendAll()
        }
    }

    fun rejected(frame: Rejected) {
        val entry = outbox.queued[frame.number] ?: return
        if (!entry.isPlaceholder) refusals[frame.number] = Refusal(MessageId(frame.slot, frame.n), frame.reason)
    }

    /** Handles the host's own message in its stream: it and all earlier ones are stored, even without a UACK. */
    fun returned(item: Item) {
        val id = MessageId(item.slot, item.n)
        if (item.kind == Kind.REFUSED || item.kind == Kind.NOSUB) {
            val refusal = Refusal(id, item.body.decodeToString())
            if (item.number >= outbox.firstUnacked) refusals[item.number] = refusal else fail(item.number, refusal)
        }
        accepted(item.number, id)
    }

    private fun accepted(last: Long, id: MessageId?) {
        val first = outbox.firstUnacked
        if (last < first) return
        for (number in outbox.removeUpTo(last)) {
            val refusal = refusals[number]
            if (refusal != null) fail(number, refusal) else outcomes.stored(number, id.takeIf { number == last })
        }
        for (number in first..last) {
            refusals.remove(number)
            cursors.remove(number)
        }
        liveness.progress(outbox.size > 0)
    }

    private fun fail(number: Long, refusal: Refusal) {
        if (PLACEHOLDER_REFUSALS.any { refusal.reason.startsWith(it) }) {
            outcomes.fail(number, ReceiptState.EXPIRED)
        } else {
            outcomes.fail(number, ReceiptState.REFUSED, refusal.reason, refusal.id)
        }
    }

    private fun send(number: Long) {
        var entry = outbox.queued[number] ?: return
        val kind = entry.message.kind
        if (timestamps != null && entry.timestamp == 0L && (kind == Kind.TOPIC || kind == Kind.RETAINED)) {
            entry = entry.copy(timestamp = timestamps.next(context.now))
            outbox.queued[number] = entry
        }
        outbox.markSent(number, slot)
        context.send(entry.message.toFrame(number, entry.timestamp))
        liveness.pings.recordSent()
        hasSent = true
    }

    private fun Outgoing.toFrame(number: Long, timestamp: Long): UpFrame {
        val cursor = cursors[number] ?: welcome.at
        val lifetime = outbox.lifetimeOf(number)
        val arrival = if (lifetime > 0) arrival else 0
        return if (kind < Kind.TOPIC) {
            Data(welcome.epoch, number, cursor, to, body, properties, lifetime, arrival)
        } else {
            TopicData(welcome.epoch, number, cursor, kind, to.orEmpty(), body, timestamp, properties, lifetime, arrival)
        }
    }
}
