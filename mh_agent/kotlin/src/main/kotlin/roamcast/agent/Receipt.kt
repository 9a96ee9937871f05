package roamcast.agent

import kotlinx.coroutines.flow.StateFlow
import kotlinx.coroutines.flow.first

/**
 * The outcome of a sent message. The agent updates it as it learns more, and any thread may read it.
 *
 * @property repeated Whether the call that returned this receipt queued nothing, because its idempotency key was known.
 */
public class Receipt internal constructor(private val tracker: ReceiptTracker, public val repeated: Boolean = false) {
    /** The current state. */
    public val state: ReceiptState get() = tracker.state.value

    /** The current state and its changes, for a user interface. */
    public val states: StateFlow<ReceiptState> = CoreStateFlow(tracker.state)

    /** The cause of a refusal or a drop; otherwise empty. */
    public val reason: String get() = tracker.outcome.reason

    /** As [Message.key]; null for a live message. It changes if the host continues as a new incarnation. */
    public val key: MessageKey?
        get() = tracker.outcome.message
            .takeIf { it.number >= 0 }
            ?.let { MessageKey(tracker.host, it.incarnation32, it.number) }

    /** As [Message.id], or null while the agent does not know it. */
    public val id: MessageId? get() = tracker.outcome.id?.let { MessageId(it.slot, it.n) }

    /** Waits for the outcome, and returns it. The result is [ReceiptState.PENDING] if the agent stops or ends first. */
    public suspend fun await(): ReceiptState {
        awaitCore { tracker.isAwaitable.first { !it } }
        return state
    }

    override fun toString(): String = "Receipt(key=$key, state=$state, reason=$reason)"
}

/** What has become of a sent message. */
public enum class ReceiptState {
    /** The message is saved on this device, and no station has confirmed it yet. */
    PENDING,

    /** A station has stored the message. This does not mean that a recipient has read it. */
    STORED,

    /** The stations will not deliver the message; see [Receipt.reason]. */
    REFUSED,

    /** The message's `ttl` ended before a station stored it. */
    EXPIRED,

    /** The only station that had stored the message was lost, or its refusal expired with the backlog. */
    LOST,

    /** The agent cannot tell whether a station has stored the message. */
    UNKNOWN,

    /** The live message was passed to the link. */
    SENT,

    /** The live message was discarded; see [Receipt.reason]. */
    DROPPED,
}
