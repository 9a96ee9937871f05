package roamcast.agent

/**
 * An error of the agent. An argument outside its range causes an [IllegalArgumentException] instead.
 *
 * @property code The name of the error in the other agents, such as `outbox-full`. It is not changed by shrinking.
 */
public sealed class RoamcastException(
    public val code: String,
    override val message: String,
    cause: Throwable? = null,
) : RuntimeException(message, cause)

/** Too many messages or bytes are waiting for a station. Call [Agent.flush] and try again. */
public class OutboxFullException(
    message: String,
) : RoamcastException("outbox-full", message)

/** The message's body, together with its headers, exceeds the size limit. */
public class MessageTooLargeException(
    message: String,
) : RoamcastException("message-too-large", message)

/** The name of a host or a topic is invalid. */
public class BadAddresseeException(
    message: String,
) : RoamcastException("bad-addressee", message)

/** A message's headers are invalid or exceed a limit. */
public class BadHeadersException(
    message: String,
) : RoamcastException("bad-headers", message)

/** The credential cannot be read, or does not fit the secret key or the route. */
public class BadCredentialException(
    message: String,
    cause: Throwable? = null,
) : RoamcastException("bad-credential", message, cause)

/**
 * Throw this in [Options.renew] if the user must sign in again before the backend issues a credential.
 *
 * The agent then reports [Status.signInRequired], and asks only every five to ten minutes. It erases nothing.
 */
public class SignInRequiredException(
    message: String = "the user's session has ended",
    cause: Throwable? = null,
) : RuntimeException(message, cause)

/** The agent knows no station with this id. */
public class UnknownStationException(
    message: String,
) : RoamcastException("unknown-station", message)

/** The state cannot be used: it is unreadable or damaged, has a newer format, or belongs to another host. */
public class StateException(
    message: String,
    cause: Throwable? = null,
) : RoamcastException("state", message, cause)

/** Another agent, in this process or another, has the state open. */
public class StateInUseException(
    message: String,
    cause: Throwable? = null,
) : RoamcastException("state-in-use", message, cause)

/** The state could not be written, usually because the disk is full. Everything that was saved before is intact. */
public class StateWriteException(
    message: String,
    cause: Throwable? = null,
) : RoamcastException("state-write", message, cause)

/** The agent was closed, or has stopped after the internal failure in [cause]. */
public class AgentClosedException(
    message: String,
    cause: Throwable? = null,
) : RoamcastException("closed", message, cause)

/**
 * The host's membership has ended.
 *
 * @property reason Why it has ended. After [EndReason.REPLACED], [Agent.rejoin] continues it.
 */
public class AgentEndedException(
    public val reason: EndReason,
    text: String,
) : RoamcastException(
    "ended",
    if (reason == EndReason.REPLACED) "$text; call rejoin() to continue in its place" else text,
)

/**
 * The reason why a host's membership has ended.
 *
 * @property code The name of the reason in the other agents.
 */
public enum class EndReason(
    public val code: String,
) {
    /** This agent has called [Agent.leave]. */
    LEFT("left"),

    /** Another state has attached with the same credential. */
    REPLACED("replaced"),

    /** An operator has revoked or replaced the host's key. */
    REVOKED("revoked"),

    /** The host has left earlier, or was removed. */
    GONE("gone"),

    /** The station speaks an incompatible version of the protocol. */
    VERSION("version"),

    /** The key belongs to a host with another name. */
    NAME("name"),

    /** The host has attached with another state, and [Options.mayTakeOver] is false. */
    TAKEN("taken"),
}
