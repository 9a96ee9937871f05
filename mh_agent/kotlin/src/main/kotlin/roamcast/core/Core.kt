package roamcast.core

import roamcast.agent.AgentEndedException
import roamcast.agent.EndReason
import roamcast.wire.Ask
import roamcast.wire.DownFrame
import roamcast.wire.EMPTY
import roamcast.wire.Fragment
import roamcast.wire.JOINED_AT
import roamcast.wire.LIVE_BYTES_MAX
import roamcast.wire.Left
import roamcast.wire.LinkOptions
import roamcast.wire.Move
import roamcast.wire.Msg
import roamcast.wire.NoSession
import roamcast.wire.Pong
import roamcast.wire.Refused
import roamcast.wire.Replaced
import roamcast.wire.Reset
import roamcast.wire.Stale
import roamcast.wire.Station
import roamcast.wire.VERSION
import roamcast.wire.Wait
import roamcast.wire.Welcome

/** If a timer is this late, the device has slept. The link is then tested by a PING with a short timeout. */
private const val FREEZE = 10 * SECOND
private const val SUSPECT_TIMEOUT = 2 * SECOND
private const val RECOVERING = "a station is lost; another one is recovering this host's messages"

/** The start of the reason for losing a connection on which an invalid frame has arrived. */
internal const val BAD_FRAME = "bad frame"

/** [last] is the slot of the station that enrolled the host, and [login] is the credential's pass. */
internal class Enrolment(
    val stations: List<Station>,
    val last: Int,
    val publicKey: String,
    val login: ByteArray = EMPTY,
)

/**
 * The protocol of one host, without input or output (docs/internals/host-link.md). It is not thread-safe.
 *
 * The driver calls [setClocks] before every input, and [flush] after one or more. It makes the changes that [flush]
 * returns durable before it performs the effects, or passes on anything that [take] has returned.
 *
 * This package is a port of mh_agent/typescript/src/core. tests/simulation/ports checks that both behave alike.
 * The Python core in middleware/mobile_host follows the same rules. Its comments explain what goes wrong without each.
 */
internal class Core(val context: Context, private val enrolment: Enrolment) {
    data class End(val reason: EndReason, val text: String)

    data class Output(val changes: Changes, val effects: List<Effect>)

    data class Submitted(val queued: List<Numbered>, val isRepeat: Boolean)

    data class Next(val delivery: Delivery, val isRedelivered: Boolean)

    /** An end after which no run of this incarnation with the same key can attach. */
    private class Exclusion(val reason: EndReason, val text: String, val key: String) {
        val saved = mapOf("reason" to reason.code, "text" to text, "key" to key)
    }

    val host = Host(context)
    val attachment = Attachment(host, enrolment.stations, enrolment.last)
    val acknowledgements = Acknowledgements(this)
    var session: Session? = null
        private set
    var end: End? = null
        private set

    /** The reason of the last invalid frame, until the stream advances. Each new session may fail at the same frame. */
    var badFrame: String? = null
        private set
    private var exclusion: Exclusion? = null
    private val redelivery = Redelivery(host, attachment.last)
    private val fastReconnect = FastReconnect(host, attachment)
    private var isLeaving = false

    /** Whether the incarnation was replaced and has not had a session yet. */
    private var isRenewed = false
    private var sleptInEpoch = 0L
    private var liveMessages = 0L

    init {
        attachment.login = enrolment.login
        context.state.cell("exclusion", save = { exclusion?.saved }) {
            exclusion = nullable {
                fields("reason", "text", "key") { Exclusion(oneOf(EndReason.entries) { it.code }, text(), text()) }
            }
        }
        exclusion?.let { if (it.key == enrolment.publicKey) exclude(it.reason, it.text) }
    }

    // ---- time ----

    /** [hasJumped] means that the monotonic clock includes a step of the wall clock, which may have been sleep. */
    fun setClocks(clocks: Clocks, hasJumped: Boolean = false) {
        val due = maxOf(context.now, session?.nextDeadline ?: attachment.nextDeadline)
        context.clocks = clocks
        if (!hasJumped && clocks.now - FREEZE <= due) return
        if (attachment.phase == Phase.ATTACHING) sleptInEpoch = attachment.epoch
        if (hasJumped) host.inbox.clock.jumped(clocks.now)
        val session = session ?: return
        host.liveness.restart()
        session.ping(SUSPECT_TIMEOUT)
    }

    /** The time at which to call [runTimers], or at which the status changes by itself. */
    val nextDeadline: Long
        get() {
            val reconnectAt = fastReconnect.nextDeadline
            val session = session ?: return minOf(attachment.nextDeadline, host.outbox.nextExpiry, reconnectAt)
            val stalledAt = host.liveness.stalledAt
            val statusAt = minOf(if (stalledAt > context.now) stalledAt else NEVER, acknowledgements.nextDeadline)
            return minOf(session.nextDeadline, statusAt, reconnectAt)
        }

    fun runTimers() {
        host.expireUnsent()
        runLinkTimers()
        fastReconnect.runTimers(session)
        acknowledgements.runTimers()
    }

    private fun runLinkTimers() {
        val session = session ?: return attachment.runTimers()
        val reason = host.liveness.checkTimeouts()
        when {
            reason != null -> connectionOver(reason)
            context.now >= host.liveness.nextPing -> session.ping()
        }
    }

    fun flush(): Output {
        session?.flush()
        return Output(context.state.takeChanges(), context.takeEffects())
    }

    // ---- commands ----

    fun resume() {
        if (attachment.phase == Phase.OFF) attachment.startRound()
    }

    /** Sends pending acknowledgements and DETACH, and stops until [resume]. */
    fun suspend() {
        if (end != null) return
        session?.detach()
        stop(Phase.OFF, isPolite = session != null)
    }

    fun networkChanged() {
        host.liveness.pings.idle.reset()
        host.liveness.patience.reset()
        if (attachment.phase == Phase.OFF || end != null) return
        closeSession()
        attachment.abandonHandshakes()
        attachment.roaming.forgetFailures()
        attachment.startRound()
    }

    /** Uses a new pass. An open session continues with it, and a host without one attaches at once. */
    fun renewLogin(login: ByteArray) {
        attachment.login = login
        attachment.lapse = null
        session?.ping(login = login) ?: networkChanged()
    }

    /** Tests the link, and replaces it within seconds if it is dead, because a drain has begun. */
    fun reconnectIfDead() {
        if (attachment.phase != Phase.OFF && end == null) fastReconnect.begin()
    }

    fun move(id: String) {
        val slot = attachment.roaming.select(id)
        attachment.preferred = slot
        if (end != null || (attachment.station == slot && context.connection != 0)) return
        closeSession()
        attachment.startRound(listOf(slot, attachment.last))
    }

    /** Asks to end the membership. LEAVE is repeated in every session until it is answered. */
    fun leave() {
        isLeaving = true
        session?.leave()
        resume()
    }

    /** After being replaced, continues as a new incarnation. Throws [AgentEndedException] after any other end. */
    fun rejoin() {
        if (end?.reason != EndReason.REPLACED) return checkMember()
        end = null
        attachment.problem = null
        isLeaving = false
        host.outcomes.setExclusion("")
        renew(0)
    }

    // ---- messages ----

    /** Queues all messages, or throws a RoamcastException and queues none. [ttl] is 0 for no limit. */
    fun submit(messages: List<Outgoing>, ttl: Long): List<Numbered> {
        checkMember()
        val numbers = host.outbox.extend(messages, ttl)
        session?.uplink?.sendNew(numbers)
        return numbers.map(host.outcomes::numbered)
    }

    /** As [submit], but if the key is known, returns the earlier call's messages, even if no more could be queued. */
    fun submitOnce(messages: List<Outgoing>, ttl: Long, idempotencyKey: String?): Submitted {
        val keys = host.outcomes.idempotencyKeys
        val earlier = idempotencyKey?.let(keys::find)
        if (earlier != null) return Submitted(earlier, isRepeat = true)
        val queued = submit(messages, ttl)
        if (idempotencyKey != null) keys.add(idempotencyKey, queued)
        return Submitted(queued, isRepeat = false)
    }

    /** Sends a live message now, or drops it. [hasRoom] is false if the driver cannot take another. */
    fun sendLive(outgoing: Outgoing, deadline: Long, hasRoom: Boolean): Outcome {
        checkMember()
        checkSize(outgoing, LIVE_BYTES_MAX)
        val tag = ++liveMessages
        val message = Numbered(0, -tag)
        val session = session ?: return Outcome(message, ReceiptState.DROPPED, "not-attached")
        if (!hasRoom || session.isCongested) return Outcome(message, ReceiptState.DROPPED, "congested")
        session.sendLive(outgoing, deadline, tag)
        return Outcome(message, ReceiptState.SENT)
    }

    /** Returns the stream's next event. An agent takes its events through [acknowledgements]. */
    fun take(): Next? = host.inbox.take()?.let { Next(it, redelivery.check(it)) }

    /** Asks a station for the host's subscriptions, and returns the query's number. */
    fun listSubscriptions(): Long {
        checkMember()
        return host.listing.ask()
    }

    private fun checkMember() {
        end?.let { throw AgentEndedException(it.reason, it.text) }
        if (isLeaving) throw AgentEndedException(EndReason.LEFT, "the host is leaving")
    }

    // ---- the link ----

    fun established(connection: Int) {
        val better = attachment.established(connection) ?: return
        val isDead = session != null && attachment.isOvertakenBy(better)
        if (isDead) recordLoss()
        closeSession()
        attachment.attempt(better)
        if (isDead) fastReconnect.spareEpoch = attachment.epoch
    }

    /** Handles the loss of a connection, or the failure to establish it. */
    fun lost(connection: Int, reason: String) = when {
        connection != context.connection -> attachment.unusedFailed(connection, reason)
        session != null -> connectionOver(reason)
        else -> attachment.failed(reason)
    }

    /** Processes a frame. Before WELCOME, only answers to HELLO have an effect. */
    fun receive(connection: Int, frame: DownFrame) {
        if (connection != context.connection) return
        when (frame) {
            is LinkOptions -> attachment.options = frame
            is Welcome -> if (session == null && frame.epoch == attachment.epoch) welcomed(frame)
            is Stale -> if (session == null && frame.highest >= attachment.epoch) attachment.stale(frame.highest)
            is Reset -> if (frame.epoch == attachment.epoch) renew(frame.lastNumber)
            is Replaced -> replaced(frame.epoch)
            is Refused -> refused(frame.code, frame.text)
            is NoSession -> noSession()
            is Left -> if (isLeaving) left()
            is Wait -> askedToWait(frame)
            is Ask -> if (frame.epoch == attachment.epoch) askedForProgress()
            is Move -> attachment.redirected(frame.stations, closeSession())
            is Fragment if session == null -> attachment.restartTimeout()
            else -> receiveInSession(frame)
        }
    }

    private fun noSession() {
        host.liveness.receivedAt = context.now
        lost(context.connection, "no session")
    }

    private fun askedToWait(frame: Wait) {
        attachment.problem = null // an earlier attempt's failure is not what the host waits for
        host.liveness.wait(frame)
    }

    private fun askedForProgress() {
        if (session == null) host.liveness.wait(Wait(RECOVERING, station = 0, since = 0))
        host.sendSeen(attachment.epoch)
    }

    private fun receiveInSession(frame: DownFrame) {
        val session = session ?: return
        val reason = session.receive(frame)
        if (reason != null) {
            sessionOver(reason)
        } else if (frame is Msg || frame is Pong) {
            badFrame = null
            redelivery.streamAdvanced(session)
        }
    }

    private fun welcomed(frame: Welcome) {
        val hasJoined = frame.at == JOINED_AT && host.inbox.cursor.epoch == 0L // there was an older incarnation
        val (major, minor) = frame.version
        when {
            major != VERSION.major -> finish(EndReason.VERSION, "the station speaks version $major.$minor")

            // A station of 0.6.0 names a lower version in WELCOME, so only this field shows that it has accepted 1.7.
            !frame.lifetimes -> attachment.outdated(frame.stations)

            hasJoined && !context.settings.mayTakeOver && !isRenewed ->
                finish(EndReason.TAKEN, "this host has attached with another state, which this one would replace")

            // By this old reading of the clock, nothing would have expired.
            sleptInEpoch == attachment.epoch -> attachment.failed("frozen while attaching")

            // The state was rolled back.
            frame.lastNumber > host.outbox.highestSent -> renew(frame.lastNumber)

            else -> openSession(frame, hasJoined)
        }
    }

    private fun openSession(welcome: Welcome, hasJoined: Boolean) {
        attachment.welcomed(welcome.stations)
        if (hasJoined && !isRenewed) host.inbox.notices.add(Notice.Type.STATE_LOST)
        isRenewed = false
        val opened = Session(host, welcome, attachment.station, attachment.options)
        session = opened
        if (isLeaving) opened.leave()
        redelivery.sessionOpened(opened, attachment.station, hasJoined)
    }

    // ---- endings ----

    /** Returns the age of the session, or null if there was none. */
    private fun closeSession(): Long? {
        val closed = session ?: return null
        session = null
        host.liveness.stopWaiting()
        host.inbox.close()
        redelivery.sessionClosed()
        return context.now - closed.openedAt
    }

    private fun recordLoss() =
        host.liveness.pings.idle.connectionLost(attachment.station, context.now, host.liveness.idleTime)

    private fun connectionOver(reason: String) {
        recordLoss()
        if (!host.inbox.token.isValid || reason.startsWith(BAD_FRAME)) {
            sessionOver(reason)
        } else {
            attachment.failOver(closeSession() ?: 0, isStuck = reason == NO_PROGRESS)
        }
    }

    private fun sessionOver(reason: String) {
        if (reason.startsWith(BAD_FRAME)) badFrame = reason
        attachment.afterSession(closeSession() ?: 0)
    }

    private fun replaced(epoch: Long) {
        if (epoch == 0L) {
            exclude(EndReason.REPLACED, "a newer incarnation of this host has joined")
        } else if (epoch == attachment.epoch) {
            closeSession()
            attachment.backOffAfterReplacement()
        }
    }

    private fun refused(code: String, text: String) = when (code) {
        "gone" -> if (isLeaving) left() else exclude(EndReason.GONE, text)

        // Before WELCOME, a key that counts as revoked may only be too new for this station.
        "revoked" -> if (session != null) exclude(EndReason.REVOKED, text) else finish(EndReason.REVOKED, text)

        "version" -> finish(EndReason.VERSION, text)

        "name" -> finish(EndReason.NAME, text)

        // Another station may accept the pass: this one may not know its signer yet, or its clock may be fast.
        "lapsed" if session == null -> {
            attachment.lapse = text
            attachment.failed("refused: $code: $text")
        }

        else -> {
            closeSession()
            attachment.problem = "refused: $code: $text"
            attachment.pause()
        }
    }

    private fun left() = exclude(EndReason.LEFT, "the host has left")

    /** Continues as a new incarnation. If that happens twice in a row, pauses first. */
    private fun renew(lastNumber: Long) {
        closeSession()
        exclusion = null
        attachment.last = enrolment.last
        host.outcomes.renew(lastNumber)
        host.inbox.renew()
        host.listing.follow()
        host.inbox.notices.add(Notice.Type.STATE_LOST)
        if (isRenewed) attachment.pause() else attachment.startRound(listOf(attachment.station))
        isRenewed = true
    }

    private fun stop(phase: Phase, isPolite: Boolean = false) {
        closeSession()
        fastReconnect.stop()
        attachment.abandonHandshakes()
        attachment.stop(phase, isPolite)
    }

    private fun finish(reason: EndReason, text: String) {
        stop(Phase.ENDED)
        end = End(reason, text)
        attachment.problem = "${reason.code}: $text"
    }

    private fun exclude(reason: EndReason, text: String) {
        finish(reason, text)
        exclusion = Exclusion(if (reason == EndReason.LEFT) EndReason.GONE else reason, text, enrolment.publicKey)
        host.outcomes.setExclusion("${reason.code}: $text")
    }
}
