package roamcast.agent

import roamcast.core.Phase
import java.time.Instant
import kotlin.time.Duration
import kotlin.time.Duration.Companion.microseconds

/**
 * A snapshot of the connection and the queues. Its constructor and `copy` are internal, so that it can gain properties.
 *
 * @property state The state of the link.
 * @property station The id of the station that the agent is attached or attaching to, or null.
 * @property stations The ids of all known stations.
 * @property problem Why the last attempt failed, the session is stalled or the delivery has stopped. It is meant for
 * people, not for parsing.
 * @property keyRefused Whether a station has refused this host's key since the last session. The key is revoked or
 * replaced, or is too new for that station. A refusal in the handshake is not authenticated, so erase nothing for it.
 * @property ended Why the membership has ended, or null.
 * @property failure The error that has stopped the agent, such as a full disk, or null.
 * @property waiting Set while a station asks the agent to wait.
 * @property outbox The messages that no station has stored yet.
 * @property inHand The events that have arrived and are not read.
 * @property unacknowledged The events that have arrived and are not acknowledged, without the [parked] ones.
 * @property parked The unacknowledged events that the state holds, because later ones are acknowledged.
 * @property live The counters of live messages.
 * @property roundTrip The measured delay to the station and back, or null without a session.
 * @property pingIdle The current time between pings on an idle connection.
 * @property epoch The number of the latest attempt to attach.
 * @property incarnation The identity of the state, in hexadecimal.
 * @property lapsed Whether a station has refused the login since the last session or pass; see [Agent.renew].
 * @property signInRequired True from a [SignInRequiredException] in [Options.renew] until the next renewal.
 */
@ConsistentCopyVisibility
public data class Status internal constructor(
    val state: LinkState,
    val station: String?,
    val stations: List<String>,
    val problem: String?,
    val keyRefused: Boolean,
    val ended: EndReason?,
    val failure: RoamcastException?,
    val waiting: Waiting?,
    val outbox: Int,
    val inHand: Int,
    val unacknowledged: Int,
    val live: LiveCounts,
    val roundTrip: Duration?,
    val pingIdle: Duration,
    val epoch: Long,
    val incarnation: String,
    val parked: Int,
    val lapsed: Boolean,
    val signInRequired: Boolean,
)

/** A station's request to wait: its [reason], the [station] that it waits for, and [since] when, if it says so. */
@ConsistentCopyVisibility
public data class Waiting internal constructor(val reason: String, val station: String?, val since: Instant?)

/** The live messages of this run. [sent] and [dropped] are outgoing; [given] and [expired] are incoming. */
@ConsistentCopyVisibility
public data class LiveCounts internal constructor(val sent: Long, val dropped: Long, val given: Long, val expired: Long)

/** The state of an agent's link to the stations. */
public enum class LinkState {
    /** The agent is suspended. */
    OFF,

    /** The agent is dialling a station or waiting for its answer. */
    ATTACHING,

    /** The agent has a session. */
    OPEN,

    /** The agent is between attempts; see [Status.problem]. */
    PAUSED,

    /** The membership has ended; see [Status.ended]. */
    ENDED,

    /** The agent was closed, or was stopped by [Status.failure]. It has released its state. */
    CLOSED,
}

internal fun statusOf(driver: Driver): Status = with(driver.core) {
    val liveness = host.liveness
    val roaming = attachment.roaming
    val wait = liveness.waiting?.takeIf { context.now < liveness.waitUntil }
    val renewal = driver.renewal
    val incoming = host.inbox.live
    Status(
        state = linkStateOf(attachment.phase),
        station = if (context.connection == 0) null else roaming.nameOf(attachment.station),
        stations = roaming.stations.map { it.id },
        problem = renewal.lapseProblem ?: attachment.problem ?: badFrame ?: session?.problem ?: blockedProblem
            ?: renewal.problem,
        keyRefused = attachment.isKeyRefused || end?.reason == EndReason.REVOKED,
        ended = end?.reason,
        failure = null,
        waiting = wait?.let { Waiting(it.reason, roaming.nameOf(it.station), instantOf(it.since)) },
        outbox = host.outbox.size,
        inHand = host.inbox.buffer.size + acknowledgements.waiting,
        unacknowledged = host.inbox.unacknowledgedMessages,
        live = LiveCounts(driver.effects.liveSent, driver.effects.liveDropped, incoming.given, incoming.expired),
        roundTrip = session?.let { liveness.delay.roundTrip?.microseconds },
        pingIdle = liveness.pings.idle.interval.microseconds,
        epoch = attachment.epoch,
        incarnation = host.identity.incarnation32.toString(16).padStart(8, '0'),
        parked = acknowledgements.parking.events.size,
        lapsed = attachment.lapse != null,
        signInRequired = renewal.isSignInRequired,
    )
}

/** Derives the last status from the last durable one, because a core that has failed cannot be trusted. */
internal fun Status.closedBy(failure: RoamcastException?) = copy(
    state = LinkState.CLOSED,
    station = null,
    problem = failure?.message,
    failure = failure,
    waiting = null,
    roundTrip = null,
)

private fun linkStateOf(phase: Phase) = when (phase) {
    Phase.OFF -> LinkState.OFF
    Phase.ATTACHING -> LinkState.ATTACHING
    Phase.OPEN -> LinkState.OPEN
    Phase.PAUSED -> LinkState.PAUSED
    Phase.ENDED -> LinkState.ENDED
}
