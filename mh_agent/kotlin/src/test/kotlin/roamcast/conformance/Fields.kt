// The agent's values in the JSON of the adapter protocol.

package roamcast.conformance

import org.json.JSONObject
import roamcast.agent.BodyEvent
import roamcast.agent.Discontinuity
import roamcast.agent.Event
import roamcast.agent.Live
import roamcast.agent.Message
import roamcast.agent.MessageKey
import roamcast.agent.Presence
import roamcast.agent.Receipt
import roamcast.agent.StateLost
import roamcast.agent.Subscription
import java.util.Base64
import kotlin.time.Duration
import kotlin.time.Duration.Companion.seconds

internal typealias Fields = Map<String, Any?>

/** Prints one line in UTF-8, whatever the locale. */
internal fun say(type: String, fields: Fields) {
    val line = JSONObject(fields.mapValues { it.value ?: JSONObject.NULL }).put("type", type)
    System.out.write("$line\n".toByteArray())
    System.out.flush()
}

internal fun JSONObject.text(name: String): String? = if (isNull(name)) null else getString(name)

internal fun JSONObject.duration(name: String): Duration? = if (isNull(name)) null else getDouble(name).seconds

internal fun JSONObject.messageKey() = getJSONArray("key").run { MessageKey(getString(0), getLong(1), getLong(2)) }

internal fun MessageKey.words() = listOf(sender, "$incarnation32", "$number")

internal fun fieldsOf(receipt: Receipt): Fields =
    mapOf("key" to receipt.key?.words(), "state" to receipt.state.name.lowercase(), "reason" to receipt.reason)

internal fun fieldsOf(event: Event): Fields = when (event) {
    is Message -> contentOf(event) + mapOf(
        "kind" to "message",
        "key" to event.key.words(),
        "own" to event.own,
        "retained" to event.retained,
        "expires_at" to event.expiresAt?.let { it.toEpochMilli() / 1000.0 },
    )

    is Live -> contentOf(event) + ("kind" to "live")

    is Subscription -> mapOf("kind" to "subscription", "topic" to event.topic, "state" to event.state.name.lowercase())

    is Presence -> mapOf("kind" to "presence", "host" to event.host, "online" to event.online)

    is Discontinuity -> mapOf("kind" to "discontinuity")

    is StateLost -> mapOf("kind" to "state-lost")
}

private fun contentOf(event: BodyEvent): Fields = mapOf(
    "sender" to event.sender,
    "body" to Base64.getEncoder().encodeToString(event.body),
    "mail" to event.mail,
    "topic" to event.topic,
    "headers" to event.headers,
    "in_reply_to" to event.inReplyTo?.words(),
)
