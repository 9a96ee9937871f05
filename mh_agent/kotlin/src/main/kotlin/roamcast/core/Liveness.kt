package roamcast.core

import roamcast.wire.Wait

/** The reason for ending a session whose station answers pings, but accepts no messages. */
internal const val NO_PROGRESS = "no progress"

private const val ANSWER_TIMEOUT = 10.0 * SECOND
private const val FAILOVER_TIMEOUT = 3 * SECOND
private const val STALL_NOTICE = 3 * SECOND
private const val WAIT_GRACE = 15 * SECOND

/** A quarter of 10 kbit/s. */
private const val SLOWEST_BYTES_PER_SECOND = 300.0

/** A wait for an answer. Its start is a Double like the estimates, and infinite if no answer is outstanding. */
private class Timeout(private val context: Context) {
    var since = Double.POSITIVE_INFINITY
        private set

    val isRunning: Boolean get() = since.isFinite()

    fun start() {
        since = context.now.toDouble()
    }

    fun stop() {
        since = Double.POSITIVE_INFINITY
    }

    fun restartIfRunning() {
        if (isRunning) start()
    }

    fun extend(by: Double) {
        if (isRunning) since = minOf(since + by, context.now.toDouble())
    }
}

/** A time that is added to the timeouts after one has interrupted a transfer, which could else restart for ever. */
private class Backoff {
    var extra = 0.0

    /** Whether a fragment has passed since the last PONG. */
    var isTransferring = false

    /** Whether the session has had no PONG yet, and whether an earlier one has timed out like that. */
    var isNew = false
    private var hasNewFailed = false

    fun ponged() {
        isTransferring = false
        isNew = false
        hasNewFailed = false
    }

    /** A session that fails before its first PONG suggests a slow link. With a token, only the second one does. */
    fun timedOut(hasToken: Boolean) {
        val blamesLink = isNew && (hasNewFailed || !hasToken)
        if (isNew) hasNewFailed = true
        if (isTransferring || blamesLink) extra = (2 * extra).coerceIn(3 * ANSWER_TIMEOUT, BACKOFF_MAX.toDouble())
    }
}

/**
 * The timeouts of a session, which ends when a PING, DATA or LEAVE stays unanswered.
 *
 * An answer can be queued behind minutes of data, so time in which the link makes progress does not count. A fragment
 * restarts the timeouts. A small frame extends them only by its line time: it must not hide a dead uplink.
 *
 * A host with a resume token can continue elsewhere, so it gives up on a silent station sooner, and pings early when
 * DATA is unanswered. A station that answers that PING has the whole timeout, because it may await a second copy.
 */
internal class Liveness(private val context: Context, private val hasToken: () -> Boolean) {
    val pings = PingSchedule(context, hasToken)
    val patience = Patience(context)
    var delay = LinkDelay()
        private set
    var waiting: Wait? = null
        private set
    var waitUntil = 0L
        private set

    /** The arrival of the last frame. */
    var receivedAt = 0L

    /** The time of the oldest unanswered PING, or of the last one. A second is outstanding only after a freeze. */
    var askedAt = 0L
        private set

    /** The end of the last freeze. */
    var restartedAt = 0L
        private set
    private val ping = Timeout(context)
    private val data = Timeout(context)
    private val leave = Timeout(context)
    private val timeouts = listOf(ping, data, leave)
    private var lastPingAt = 0.0
    private var lastPingTimeout: Long? = null

    /** Runs while the station confirms none of the outstanding DATA. Downloads do not extend it. */
    private val uplink = Timeout(context)
    private var hasPongSinceProgress = false
    private val backoff = Backoff()

    fun newConnection() {
        stopWaiting()
        delay = LinkDelay()
    }

    fun open() {
        stopWaiting()
        timeouts.forEach { it.stop() }
        uplink.stop()
        backoff.isTransferring = false
        backoff.isNew = true
        receivedAt = context.now
        pings.open()
    }

    /** Suspends the timeouts. */
    fun wait(frame: Wait) {
        val remaining = if (frame.remaining > 0) frame.remaining else WAIT_GRACE
        waiting = frame
        receivedAt = context.now
        waitUntil = roundUp(context.now.saturatingPlus(remaining) + delay.allowance)
    }

    fun stopWaiting() {
        waiting = null
        waitUntil = 0
    }

    /** Restarts the DATA timeout, or stops it if nothing is outstanding. That can postpone the next PING. */
    fun progress(isOutstanding: Boolean) {
        for (timeout in arrayOf(data, uplink)) if (isOutstanding) timeout.start() else timeout.stop()
        hasPongSinceProgress = false
        val needsPong = backoff.isNew || backoff.isTransferring || backoff.extra > 0 || awaitsPong
        if (!needsPong) pings.skip(lastPingAt)
    }

    /** Restarts the timeouts, because a fragment has arrived. Its gap is measured only if the link was not idle. */
    fun fragmentPassed(isUpload: Boolean, continuesFrame: Boolean = false) {
        when {
            continuesFrame -> delay.addGap(context.now - receivedAt.toDouble())
            silentSince.isFinite() -> delay.addGap(waited)
        }
        backoff.isTransferring = true
        if (isUpload) uplink.restartIfRunning()
        timeouts.forEach { it.restartIfRunning() }
        pings.recordTraffic()
    }

    /** Extends the timeouts by the time for which this many bytes may have occupied the downlink. */
    fun received(bytes: Int) {
        val lineTime = bytes * SECOND / SLOWEST_BYTES_PER_SECOND
        // A backlog of small messages has no fragments. Its slow link would count as fast, and not survive a stall.
        if (silentSince.isFinite()) delay.addFrameGap(waited, lineTime)
        timeouts.forEach { it.extend(lineTime) }
    }

    /** Restarts the timeouts of PING and LEAVE, which may be queued behind more DATA. */
    fun dataAnswered() {
        patience.answered(data.since, delay.shortest)
        ping.restartIfRunning()
        leave.restartIfRunning()
        pings.recordAnswer()
    }

    fun leaving() = leave.start()

    fun pinged(hasUnacknowledged: Boolean, timeout: Long?) {
        if (!awaitsPong) askedAt = context.now
        ping.start()
        lastPingAt = ping.since
        lastPingTimeout = timeout
        pings.pinged(hasUnacknowledged)
    }

    /** The round trip is measured unless the PING or its answer was queued behind data. */
    fun ponged() {
        patience.answered(ping.since, delay.shortest)
        val roundTrip = context.now - lastPingAt
        val isClean = ping.since == lastPingAt
        val isPrompt = hasToken() && !backoff.isTransferring && roundTrip < silenceTimeout / 3
        if (isClean) delay.addRoundTrip(roundTrip)
        if (isClean || isPrompt) backoff.extra = 0.0
        delay.frameGap /= 2
        backoff.ponged()
        hasPongSinceProgress = true
        ping.stop()
        pings.idle.answered(context.now)
    }

    /** Restarts the timeouts: the process was frozen, so the elapsed time is no evidence about the link. */
    fun restart() {
        progress(data.isRunning)
        timeouts.forEach { it.restartIfRunning() }
        receivedAt = context.now
        restartedAt = context.now
        backoff.ponged()
        backoff.extra = 0.0
    }

    /** Returns why the session has timed out, or null. */
    fun checkTimeouts(): String? {
        if (context.now < overAt) return null
        val answersPings = !(isProbing && awaitsPong) && context.now < pingBy + slack
        backoff.timedOut(hasToken())
        patience.timedOut(silentSince)
        return if (answersPings && data.since <= leave.since) NO_PROGRESS else "no answer"
    }

    val awaitsPong: Boolean get() = ping.isRunning

    /** Whether a fragment has passed since the last PONG. */
    val isTransferring: Boolean get() = backoff.isTransferring

    /** Whether the session has had no PONG yet. */
    val isNew: Boolean get() = backoff.isNew

    /** The time for which the connection had been idle before the first unanswered frame, or before now. */
    val idleTime: Double get() = maxOf(0.0, minOf(silentSince, context.now.toDouble()) - receivedAt)

    val nextPing: Long
        get() = when {
            awaitsPong -> NEVER
            !data.isRunning -> pings.whenConfirmed(lastPingAt)
            isProbing -> minOf(pings.at, roundUp(data.since + silenceTimeout / 3))
            else -> pings.at
        }

    /** The time at which an answer is late enough to be reported in the status. */
    val stalledAt: Long
        get() {
            val late = minOf(silentSince + STALL_NOTICE, uplink.since + ANSWER_TIMEOUT)
            return maxOf(roundUp(late + delay.allowance), waitUntil)
        }

    val overAt: Long
        get() {
            var answerBy = minOf(minOf(data.since, leave.since) + ANSWER_TIMEOUT, pingBy)
            if (isProbing && awaitsPong) {
                // A PING that left late, because the process was not running, still gets time for its answer.
                answerBy = minOf(answerBy, maxOf(data.since + silenceTimeout, ping.since + silenceTimeout / 2))
            }
            return maxOf(roundUp(answerBy + slack), waitUntil)
        }

    private val slack get() = delay.allowance + maxOf(backoff.extra, patience.extra(silentSince).toDouble())

    /** The time for which an answer has been outstanding without any frame. */
    private val waited: Double get() = context.now - maxOf(silentSince, receivedAt.toDouble())

    /** The time for which a station may answer nothing at all. A narrow link needs many round trips for a fragment. */
    private val silenceTimeout: Double
        get() {
            val withToken = FAILOVER_TIMEOUT + 16 * delay.shortest + 8 * maxOf(delay.gap, delay.frameGap)
            return if (hasToken()) minOf(ANSWER_TIMEOUT, withToken) else ANSWER_TIMEOUT
        }

    /** Whether outstanding DATA has the shorter timeout, because no PONG has shown that the station is alive. */
    private val isProbing get() = data.isRunning && !hasPongSinceProgress && silenceTimeout < ANSWER_TIMEOUT

    private val pingBy get() = ping.since + (lastPingTimeout?.toDouble() ?: silenceTimeout)

    private val silentSince get() = minOf(ping.since, data.since, leave.since)
}
