package roamcast.core

/** The time after the start of a drain in which spares are dialled. */
private const val PERIOD = 8 * SECOND

/** The time in which a drain usually sends a PING of its own, unless it is waiting for its outbox. */
private const val PING_DELAY = 250 * MS

/** The time for which an answer may be missing. A fragment takes 3.3 s on the slowest supported link. */
private const val SILENCE = 4 * SECOND

/** A station that cannot answer repeats WAIT every 5 s. */
private const val SILENCE_AFTER_WAIT = 6 * SECOND

/** The time that replaces SILENCE in a session that a spare has opened, until its first PONG. */
private const val SILENCE_AFTER_SPARE = 10 * SECOND

/** During a transfer, the silence may last longer by this many of the measured gaps between fragments. */
private const val TRANSFER_GAPS = 4

/** The silence may also last longer by the time that the PING has spent behind other frames, up to this limit. */
private const val QUEUEING_MAX = 6 * SECOND

/** The time from a spare, or from any handshake that is still running, to the next spare. */
private const val DIAL_INTERVAL = 3 * SECOND

/**
 * Finds a working connection quickly, because a drain has begun and a push allows only a few seconds.
 *
 * Silence cannot tell a dead link from a slow one, so the agent keeps the silent connection, and dials a *spare*
 * connection beside it. A handshake needs more round trips than an answer, so the spare takes over if it is
 * established first. Handshakes that are already running continue, and the first one to complete is used.
 */
internal class FastReconnect(private val host: Host, private val attachment: Attachment) {
    /** The epoch of the last attempt in which a spare replaced a session; -1 if there was none. */
    var spareEpoch = -1L
    private var since = -NEVER
    private var until = -NEVER
    private var dialledAt = -NEVER
    private var pingAt = NEVER

    /** The index of the next spare's station. */
    private var turn = 0
    private var hasSpares = false

    private val now get() = host.context.now
    private val isAnswered get() = hasSpares && attachment.heardAt >= dialledAt
    private val lastDial get() = maxOf(dialledAt, attachment.newestDial)

    val nextDeadline: Long get() = if (isAnswered) now else minOf(pingAt, dialAt)

    private val dialAt: Long
        get() {
            val liveness = host.liveness
            val isOpen = attachment.phase == Phase.OPEN
            if (now > until || (isOpen && !liveness.awaitsPong)) return NEVER
            var at = maxOf(since, lastDial + DIAL_INTERVAL, attachment.backOffUntil)
            if (attachment.isEstablished) {
                val askedAt = if (isOpen) maxOf(since, liveness.askedAt) else since
                // A slow station completes a handshake sooner than an admission, so each drain would restart that.
                val extra = host.liveness.patience.extra(maxOf(askedAt, attachment.heardAt).toDouble())
                at = maxOf(at, maxOf(askedAt + SILENCE, attachment.heardAt + silence) + extra)
            }
            return if (at <= until) at else NEVER
        }

    /** The time after the last frame from which the current connection is in doubt. */
    private val silence: Long
        get() {
            val liveness = host.liveness
            val isOpen = attachment.phase == Phase.OPEN
            val transfer = if (isOpen && liveness.isTransferring) roundUp(TRANSFER_GAPS * liveness.delay.gap) else 0
            if (isOpen && liveness.isNew && attachment.epoch == spareEpoch) return SILENCE_AFTER_SPARE + transfer
            if (attachment.heardAt < liveness.waitUntil) return SILENCE_AFTER_WAIT + transfer
            val queuedAt = maxOf(liveness.askedAt, liveness.restartedAt)
            val queueing = if (isOpen) minOf(attachment.heardAt - queuedAt, QUEUEING_MAX) else 0
            return SILENCE + maxOf(transfer, queueing)
        }

    /** Starts the period, or prolongs the one that is running. */
    fun begin() {
        if (now > until) since = now
        until = now + PERIOD
        pingAt = minOf(pingAt, now + PING_DELAY)
        dialledAt = lastDial
    }

    /** Ends the period, because the agent has closed all connections. */
    fun stop() {
        until = -NEVER
        pingAt = NEVER
        hasSpares = false
    }

    /** Closes needless spares, tests the session, and dials a spare if that is due. */
    fun runTimers(session: Session?) {
        if (isAnswered) {
            hasSpares = false
            if (session != null) attachment.closeUnused()
        }
        if (now >= pingAt) {
            if (host.liveness.receivedAt <= pingAt - PING_DELAY || host.outbox.size > 0) session?.probe()
            pingAt = NEVER
        }
        if (now >= dialAt) dial()
    }

    /** Dials the stations in turn, beginning with that of the last session. */
    private fun dial() {
        if (dialledAt <= maxOf(since, if (attachment.isEstablished) attachment.heardAt else -NEVER)) turn = 0
        val stations = attachment.roaming.stations.sortedBy { it.slot != attachment.last }
        if (attachment.phase == Phase.PAUSED) attachment.startRound()
        attachment.dialSpare(stations[turn++ % stations.size])
        dialledAt = now
        hasSpares = attachment.isEstablished
    }
}
