package roamcast.core

import roamcast.wire.EMPTY
import roamcast.wire.Hello
import roamcast.wire.LinkOptions
import roamcast.wire.Station
import roamcast.wire.VERSION

internal enum class Phase { OFF, ATTACHING, PAUSED, OPEN, ENDED }

/** A redial gets this time, plus twice the duration of the last handshake, before the next station is dialled too. */
private const val HEAD_START = 250 * MS

/** The pause after another process has attached with this identity is between this and twice as much. */
private const val HOLD = 15 * SECOND
private const val STALE_MAX = 3
private const val EPOCH_STEP_MAX = 1L shl 32
private const val REDIRECTED = "the station redirects its hosts to other stations"

/**
 * Attaches to a station: opens a connection, sends HELLO, times the attempt out, and pauses after a failed round.
 *
 *     OFF --start--> ATTACHING --WELCOME--> OPEN
 *                     |  ^  ^                 |
 *        round failed |  |  +--session lost---+
 *                     v  | pause over
 *                    PAUSED
 *
 * Suspending leads from any phase to OFF. A final refusal, or leaving, leads to ENDED.
 */
internal class Attachment(private val host: Host, stations: List<Station>, enrolledAt: Int) {
    private val context = host.context

    var phase = Phase.OFF
        private set

    /** The number of the latest attempt. */
    var epoch = 0L
        private set

    /** The slot of the last session's station. */
    var last = enrolledAt

    /** The slot of the current connection's station. */
    var station = 0
        private set

    /** The reason why the host is not attached. */
    var problem: String? = null

    /** Whether a handshake has been refused for this host's key since the last session. */
    var isKeyRefused = false
        private set

    /** The pass for HELLO. */
    var login = EMPTY

    /** A station's reason for refusing that pass, if one has done so since the last session. */
    var lapse: String? = null

    /** The options of the current connection. */
    var options: LinkOptions? = null

    /** The station that the application asked for. Its handshake continues during a session elsewhere. */
    var preferred: Int? = null
    val roaming = Roaming(context, stations)
    private val handshakes = Handshakes(context)
    private var current: Handshake? = null
    private var staleAnswers = 0

    /** Set if this round has met a station that is too old. That says more than the failures of the others. */
    private var versionProblem: String? = null

    /** The end of the attempt or the pause. */
    private var dueAt = NEVER
    private var timeoutStarted = 0L

    /** The end of the pause after another process has attached with this identity. */
    var backOffUntil = 0L
        private set

    init {
        context.state.cell("attachment", save = { mapOf("epoch" to epoch, "last" to last) }) {
            fields("epoch", "last") {
                epoch = natural()
                last = slot()
            }
        }
    }

    val nextDeadline: Long
        get() = when (phase) {
            Phase.ATTACHING -> maxOf(dueAt, host.liveness.waitUntil)
            Phase.PAUSED -> dueAt
            else -> NEVER
        }

    fun runTimers() {
        if (context.now < nextDeadline) return
        val current = current ?: return startRound()
        countTimeout()
        moveOn(if (current.isAccepted) "no answer from the station" else "no answer to the connection request")
    }

    // ---- connections ----

    /** Whether there is a current connection, and its handshake is complete. */
    val isEstablished: Boolean get() = current?.isEstablished == true

    /** The time of the last frame, or of the last HELLO if that is later. */
    val heardAt: Long get() = maxOf(host.liveness.receivedAt, timeoutStarted)

    /** The start of the newest unused connection; -NEVER if there is none. */
    val newestDial: Long get() = handshakes.unused.maxOfOrNull { it.started } ?: -NEVER

    /** Opens a connection beside the current one, unless the station has been dialled at this moment already. */
    fun dialSpare(station: Station) {
        if (handshakes.unused.any { it.station == station && it.started == context.now }) return
        if (isEstablished) handshakes.expire() // otherwise each attempt does this
        handshakes.open(station)
        select(current)
    }

    /** Returns whether the current connection has been silent for the whole of this handshake. */
    fun isOvertakenBy(handshake: Handshake): Boolean = handshake.started > heardAt

    /** Closes the unused connections, except those to the station that the application asked for. */
    fun closeUnused() {
        handshakes.keep { it.station.slot == preferred && it.station.slot != station }
        if (handshakes.unused.isEmpty()) preferred = null
        select(current)
    }

    fun accepted(connection: Int) {
        handshakes.find(connection)?.isAccepted = true
    }

    /** Handles a completed handshake. Returns it if it should replace the current connection. */
    fun established(connection: Int): Handshake? {
        val current = current
        val handshake = handshakes.find(connection) ?: return null
        handshakes.complete(handshake)
        when {
            handshake === current -> use(handshake)

            current == null || !current.isEstablished || isOvertakenBy(handshake) -> {
                countTimeout()
                return handshake
            }

            handshake.station.slot == preferred && current.station.slot != preferred -> return handshake

            phase == Phase.OPEN -> closeUnused()
        }
        return null
    }

    fun keyRefused() {
        if (phase != Phase.OPEN) isKeyRefused = true
    }

    /** Forgets a connection other than the current one. */
    fun unusedFailed(connection: Int, reason: String) {
        if (handshakes.find(connection) != null && phase != Phase.OPEN) problem = versionProblem ?: reason
        handshakes.keep { it.connection != connection }
    }

    /** Gives up all unused connections. The next attempt or [stop] closes them. */
    fun abandonHandshakes() {
        handshakes.keep { false }
        preferred = null
    }

    /** Closes the current connection, and enters a phase without one. */
    fun stop(phase: Phase, isPolite: Boolean = false) {
        this.phase = phase
        host.liveness.stopWaiting()
        select(null, isPolite)
    }

    // ---- attempts ----

    fun startRound(first: List<Int> = listOf(last), avoid: Int? = null) {
        versionProblem = null
        if (context.now < backOffUntil) {
            problem = "another process has attached with this host's identity"
            pauseFor(backOffUntil - context.now)
            return
        }
        roaming.beginRound(first, avoid)
        nextAttempt()
    }

    /** Makes this the current connection. HELLO follows once it is established. */
    fun attempt(handshake: Handshake) {
        phase = Phase.ATTACHING
        station = handshake.station.slot
        staleAnswers = 0
        options = null
        host.liveness.newConnection()
        host.liveness.patience.stations = roaming.stations.size
        select(handshake)
        restartTimeout()
        if (handshake.isEstablished) use(handshake)
    }

    /** Gives the station the full time to answer HELLO, from now. */
    fun restartTimeout() {
        if (phase != Phase.ATTACHING) return
        timeoutStarted = context.now
        val extra = if (isEstablished) host.liveness.patience.extra(context.now.toDouble()) else 0
        dueAt = roundUp(context.now + ATTACH_TIMEOUT + host.liveness.delay.allowance + extra)
    }

    /** Handles STALE: an earlier run or another process used the epoch [highest]. */
    fun stale(highest: Long) {
        if (highest - epoch > EPOCH_STEP_MAX) return failed("$BAD_FRAME: an epoch out of range")
        epoch = highest
        if (++staleAnswers > STALE_MAX) failed("stale") else hello()
    }

    /** Enters the open phase. The list in WELCOME shows if another station has taken the dialled address and key. */
    fun welcomed(stations: List<Station>) {
        val dialled = current?.station
        if (dialled != null && stations.none { it.slot == station }) {
            station = stations.find { it.endpoint == dialled.endpoint && it.key == dialled.key }?.slot ?: station
        }
        val dialledAt = current?.started ?: context.now
        host.liveness.patience.welcomed(dialledAt.toDouble(), host.liveness.delay.shortest)
        phase = Phase.OPEN
        last = station
        problem = null
        versionProblem = null
        isKeyRefused = false
        lapse = null
        roaming.attached(station)
        roaming.update(stations)
        closeUnused()
        host.liveness.pings.idle.attached(station, dialledAt)
    }

    /**
     * Declines the WELCOME of a station below host link 1.7. To the group that looks like a lost WELCOME, so it keeps
     * the host's messages.
     */
    fun outdated(stations: List<Station>) {
        val reason = "station ${current?.station?.id} is too old for this agent; " +
            "upgrade the group's stations to Roamcast 0.6.0 or newer"
        versionProblem = reason
        roaming.update(stations)
        failed(reason)
    }

    /** Gives up the current connection, and tries the next station. */
    fun failed(reason: String) {
        handshakes.keep { it !== current }
        moveOn(reason)
    }

    /** Backs off after a failed round or a refusal. */
    fun pause() = pauseFor(roaming.pauseAfterRound())

    // ---- after a session ----

    fun afterSession(age: Long) {
        val pause = roaming.pauseAfterSession(age)
        if (pause > 0) pauseFor(pause) else startRound()
    }

    /**
     * Attaches again with a resume token. A silent station looks like a gap in radio coverage, so it is redialled
     * first, but with only a short head start. One that answers pings and accepts no messages is stuck, and comes last.
     */
    fun failOver(age: Long, isStuck: Boolean) {
        val pause = roaming.pauseAfterFailure(station, age)
        when {
            pause > 0 -> pauseFor(pause)
            isStuck -> startRound(emptyList(), avoid = last)
            else -> redial(headStart = HEAD_START + 2 * (current?.duration ?: 0))
        }
    }

    /** Handles MOVE. [age] is that of the session, or null for an attempt. */
    fun redirected(stations: List<Station>, age: Long?) {
        roaming.update(stations)
        problem = REDIRECTED
        when {
            roaming.redirected(station, age ?: 0, host.inbox.token.isValid) -> startRound()
            age != null -> afterSession(age)
            else -> failed(REDIRECTED)
        }
    }

    /** Pauses, because another process has attached with this identity. The two would otherwise alternate rapidly. */
    fun backOffAfterReplacement() {
        backOffUntil = context.now + HOLD + context.randomUpTo(HOLD)
        abandonHandshakes()
        startRound()
    }

    private fun redial(headStart: Long) {
        startRound()
        val dialled = current ?: return
        val isRedial = dialled.station.slot == last && !dialled.isEstablished
        if (isRedial && roaming.stations.size > 1) dueAt = minOf(dueAt, context.now + headStart)
    }

    /** Records that the current connection is given up for its silence, if it is established. */
    private fun countTimeout() {
        val duration = current?.duration ?: return
        val isBlocked = host.liveness.waiting != null && duration <= ATTACH_TIMEOUT
        val askedAt = if (phase == Phase.OPEN) host.liveness.askedAt else timeoutStarted
        host.liveness.patience.timedOut(askedAt.toDouble(), isBlocked)
    }

    private fun use(handshake: Handshake) {
        handshakes.keep { it.station != handshake.station }
        select(handshake)
        host.liveness.delay.addRoundTrip((handshake.duration ?: 0).toDouble() / ROUND_TRIPS)
        hello()
    }

    /** Sets the current connection, and closes those that are neither current nor unused. */
    private fun select(handshake: Handshake?, isPolite: Boolean = false) {
        current = handshake
        context.connection = handshake?.connection ?: 0
        context.emit(Effect.Keep(listOf(context.connection) + handshakes.unused.map { it.connection }, isPolite))
    }

    private fun moveOn(reason: String) {
        problem = versionProblem ?: reason
        nextAttempt()
    }

    private fun nextAttempt() {
        val next = handshakes.ready() ?: roaming.nextStation()?.let(handshakes::reuseOrOpen)
        if (next != null) attempt(next) else pause()
    }

    private fun pauseFor(duration: Long) {
        dueAt = context.now + duration
        stop(Phase.PAUSED)
    }

    private fun hello() {
        val inbox = host.inbox
        val token = inbox.token.forHello()
        inbox.cursor.isFrozen = true
        restartTimeout()
        val hello = Hello(
            version = VERSION,
            name = context.name,
            incarnation = host.identity.incarnation,
            ephemeral = false,
            epoch = ++epoch,
            last = last,
            lastEpoch = inbox.cursor.epoch,
            cursor = inbox.cursor.report(),
            firstUnacked = host.outbox.firstUnacked,
            pingS = (context.settings.pingIdle - 1) / SECOND + 1,
            token = token,
            retained = inbox.pages.forHello(),
            proof = host.identity.proof,
            unchangedFrom = if (token != null) host.outbox.lastChange + 1 else 0,
            sentTo = host.outbox.sentToForHello(),
            login = login,
        )
        context.send(hello)
    }
}
