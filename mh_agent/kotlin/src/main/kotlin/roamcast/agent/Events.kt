// The events that an application receives, and their conversion from the core's deliveries.

package roamcast.agent

import roamcast.core.Delivery
import roamcast.core.Notice
import roamcast.wire.Content
import roamcast.wire.Item
import roamcast.wire.Kind
import roamcast.wire.LiveMsg
import java.time.Instant
import java.time.temporal.ChronoUnit

/** An entry of the host's incoming stream. No event shows a body or a header in its `toString`. */
public sealed class Event {
    internal abstract val ackHandle: AckHandle

    /** Whether the application may have been given this event before, without acknowledging it. */
    public val redelivered: Boolean get() = ackHandle.isRedelivered

    /**
     * Acknowledges only this event, and returns once that is durable.
     *
     * Any thread may call it, in any order. It does nothing for a live or an already acknowledged event.
     */
    public suspend fun ack(): Unit = ackHandle.receiver.acknowledge(listOf(this))
}

/** A [Message] or a [Live] message. */
public sealed class BodyEvent : Event() {
    internal abstract val content: Content

    /** The name of the sending host, which its station has authenticated. */
    public abstract val sender: String

    /** Whether this is a direct message to this host. */
    public abstract val mail: Boolean

    /** The topic on which the message was published, or null. */
    public abstract val topic: String?

    /** The body. The array belongs to the application: changing it does not affect [text] or a redelivery. */
    public val body: ByteArray by lazy { content.body.copyOf() }

    /** The body as UTF-8, with U+FFFD for invalid bytes. It is decoded once. */
    public val text: String by lazy { content.body.decodeToString() }

    /** The sender's headers. */
    public val headers: Map<String, String> get() = content.properties?.headers.orEmpty()

    /** The key of the message that this one answers, or null. */
    public val inReplyTo: MessageKey?
        get() = content.properties?.inReplyTo?.let { MessageKey(it.sender, it.incarnation32, it.number) }
}

/**
 * A durable message: a broadcast, a direct message, or a message on a topic.
 *
 * @property own Whether this host sent it. A sender receives its own broadcasts, in their place in the order.
 * @property retained Whether it was delivered because this host subscribed. It may be older than earlier events.
 */
public class Message internal constructor(
    override val ackHandle: AckHandle,
    override val content: Item,
    public val own: Boolean,
    public val retained: Boolean,
) : BodyEvent() {
    override val sender: String get() = content.sender
    override val mail: Boolean get() = content.kind == Kind.MAIL
    override val topic: String? get() = content.topic.ifEmpty { null }

    /** The message's identity. Use it to reply, and to recognise a redelivery. */
    public val key: MessageKey get() = MessageKey(sender, content.incarnation32, content.number)

    /** The message's place at the station that accepted it. */
    public val id: MessageId get() = MessageId(content.slot, content.n)

    /** The message's rank on its topic. */
    public val stamp: Stamp get() = Stamp(content.hlc, content.slot)

    /** When a station accepted the message, by that station's clock; null if the station does not say. */
    public val time: Instant? get() = instantOf(content.time)

    /** When the message's `ttl` ends, by the same clock; null if it has none. */
    public val expiresAt: Instant? get() = instantOf(content.expires)

    override fun toString(): String = "Message(key=$key, topic=$topic, bytes=${content.body.size})"
}

/** A message with a deadline. It is delivered at most once, and needs no acknowledgement. */
public class Live internal constructor(override val ackHandle: AckHandle, override val content: LiveMsg) : BodyEvent() {
    override val sender: String get() = content.sender
    override val mail: Boolean get() = content.kind == Kind.MAIL
    override val topic: String? get() = content.topic.ifEmpty { null }

    override fun toString(): String = "Live(sender=$sender, topic=$topic, bytes=${content.body.size})"
}

/**
 * A change of one of this host's subscriptions.
 *
 * @property topic The topic. With [SubscriptionState.ENDED], an empty one means all of them.
 * @property state The new state.
 * @property reason The cause of a refusal or an end; otherwise empty.
 */
public class Subscription internal constructor(
    override val ackHandle: AckHandle,
    public val topic: String,
    public val state: SubscriptionState,
    public val reason: String,
) : Event() {
    override fun toString(): String = "Subscription(topic=$topic, state=$state, reason=$reason)"
}

/** The state that a [Subscription] event reports. */
public enum class SubscriptionState {
    /** The topic's messages follow from here on. */
    SUBSCRIBED,

    /** The host's request to unsubscribe has taken effect. */
    UNSUBSCRIBED,

    /** The station has refused the request. */
    REFUSED,

    /** The stations have ended the subscription. */
    ENDED,
}

/**
 * A host has attached or gone away. Subscribe to a [presenceTopic] for these events.
 *
 * @property retained Whether this is the host's state at the time of subscribing, rather than a change.
 */
public class Presence internal constructor(
    override val ackHandle: AckHandle,
    item: Item,
    public val retained: Boolean,
) : Event() {
    /** The name of the host. */
    public val host: String = item.sender

    /** Whether the host is attached. */
    public val online: Boolean = item.kind == Kind.ONLINE

    /** The host's count of its attempts to attach. */
    public val attempt: Long = item.number

    /** The event's rank on its topic. */
    public val stamp: Stamp = Stamp(item.hlc, item.slot)

    override fun toString(): String = "Presence(host=$host, online=$online)"
}

/** Messages for this host were discarded at this point in the stream. */
public class Discontinuity internal constructor(override val ackHandle: AckHandle) : Event() {
    override fun toString(): String = "Discontinuity"
}

/** The state was lost or rolled back. The host continues as a new incarnation, and keeps its subscriptions. */
public class StateLost internal constructor(override val ackHandle: AckHandle) : Event() {
    override fun toString(): String = "StateLost"
}

/** Returns the topic that reports the presence of [host], or with `"*"` that of all hosts. */
public fun presenceTopic(host: String): String = "\$presence/$host"

/** What an event needs from its delivery: its flag `redelivered`, and the means to acknowledge it. */
internal class AckHandle(val isRedelivered: Boolean, val receiver: Receiver, val delivery: Delivery)

internal fun eventOf(delivery: Delivery, ackHandle: AckHandle): Event = when (delivery) {
    is Delivery.OfItem -> eventOfItem(delivery, ackHandle)
    is Delivery.OfLive -> Live(ackHandle, delivery.frame)
    is Delivery.OfNotice -> eventOfNotice(delivery.notice, ackHandle)
}

private fun eventOfItem(delivery: Delivery.OfItem, ackHandle: AckHandle): Event {
    val item = delivery.item
    val state = when (item.kind) {
        Kind.SUB -> SubscriptionState.SUBSCRIBED
        Kind.UNSUB -> SubscriptionState.UNSUBSCRIBED
        Kind.NOSUB -> SubscriptionState.REFUSED
        Kind.ONLINE, Kind.OFFLINE -> return Presence(ackHandle, item, delivery.entry.isRetained)
        else -> return Message(ackHandle, item, delivery.isOwn, delivery.entry.isRetained)
    }
    return Subscription(ackHandle, item.topic, state, item.body.decodeToString())
}

private fun eventOfNotice(notice: Notice, ackHandle: AckHandle): Event = when (notice.type) {
    Notice.Type.DISCONTINUITY -> Discontinuity(ackHandle)
    Notice.Type.STATE_LOST -> StateLost(ackHandle)
    Notice.Type.ENDED -> Subscription(ackHandle, notice.topic, SubscriptionState.ENDED, ENDED_REASON)
}

private const val ENDED_REASON = "any messages that had not yet arrived are discarded"

/** Converts Unix microseconds, in which 0 stands for no time. */
internal fun instantOf(micros: Long): Instant? =
    if (micros == 0L) null else Instant.EPOCH.plus(micros, ChronoUnit.MICROS)
