package roamcast.core

import roamcast.wire.Content
import roamcast.wire.Kind
import roamcast.wire.MessageKey
import roamcast.wire.Properties
import roamcast.wire.countedSize

/** The recipient of a placeholder. No host can have this name, so every station refuses it. */
internal const val EXPIRED = "(expired)"

/** [to] is the recipient or topic; null for every host. */
internal class Outgoing(
    val kind: Kind,
    val to: String?,
    override val body: ByteArray,
    override val properties: Properties? = null,
) : Content {
    /** The size that counts towards the limits. */
    val size = countedSize(body, properties)
}

/**
 * An entry of the outbox. [ttl] is its lifetime, or 0 for none, and [queuedAt] is the start of that by the device's
 * wall clock. That clock counts only across restarts.
 */
internal data class Queued(val message: Outgoing, val timestamp: Long = 0, val ttl: Long = 0, val queuedAt: Long = 0) {
    val isPlaceholder: Boolean get() = message.kind == Kind.MAIL && message.to == EXPIRED
}

internal val QUEUED_FORMAT = RecordFormat<Queued>(
    write = { (message, timestamp, ttl, queuedAt) ->
        mapOf(
            "kind" to message.kind.code,
            "to" to message.to,
            "body" to message.body,
            "properties" to message.properties?.let(PROPERTIES_FORMAT.write),
            "timestamp" to timestamp,
            "ttl" to ttl,
            "queuedAt" to queuedAt,
        )
    },
    read = {
        fields("kind", "to", "body", "properties", "timestamp", "ttl", "queuedAt") {
            val message = Outgoing(Kind.of(int()), nullable { text() }, bytes(), nullable(PROPERTIES_FORMAT.read))
            Queued(message, timestamp = natural(), ttl = natural(), queuedAt = long())
        }
    },
)

internal val PROPERTIES_FORMAT = RecordFormat<Properties>(
    write = { (headers, inReplyTo) ->
        mapOf("headers" to headers, "inReplyTo" to inReplyTo?.run { listOf(sender, incarnation32, number) })
    },
    read = {
        fields("headers", "inReplyTo") {
            Properties(textMap(), nullable { record { MessageKey(text(), uint32(), natural()) } })
        }
    },
)
