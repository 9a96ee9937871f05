// Validation of the arguments of the sending calls. It runs on the caller's thread.

package roamcast.agent

import roamcast.core.EXPIRED
import roamcast.wire.Kind
import roamcast.wire.Properties
import roamcast.wire.encodeText
import roamcast.wire.wellFormed
import kotlin.time.Duration
import kotlin.time.Duration.Companion.days

private const val HOST_BYTES_MAX = 64
private const val TOPIC_BYTES_MAX = 96
private const val HEADER_NAME_BYTES_MAX = 128
private const val HEADERS_MAX = 64
private const val HEADERS_BYTES_MAX = 8192
private const val KEY_BYTES_MAX = 1024

/** Control and format characters, lone surrogates, private use, and separators. */
private val UNPRINTABLE = setOf(
    Character.CONTROL,
    Character.FORMAT,
    Character.SURROGATE,
    Character.PRIVATE_USE,
    Character.SPACE_SEPARATOR,
    Character.LINE_SEPARATOR,
    Character.PARAGRAPH_SEPARATOR,
)

/** The checked arguments of a sending call, apart from its bodies. Times are microseconds. */
internal class Envelope(
    val kind: Kind,
    val to: String?,
    headers: Map<String, String> = emptyMap(),
    ttl: Duration? = null,
    val idempotencyKey: String? = null,
    deadline: Duration? = null,
    inReplyTo: MessageKey? = null,
) {
    val properties = propertiesOf(headers.toMap(), inReplyTo)
    val lifetime = ttl?.let { microsOf("ttl", it, 3650.days) } ?: 0
    val deadline = deadline?.let { microsOf("deadline", it) }

    init {
        if (to != null) checkAddressee(kind, to)
        // A lone surrogate would be stored as U+FFFD, so the key would be another one after a restart.
        require(idempotencyKey == null || isText(idempotencyKey, KEY_BYTES_MAX)) {
            "idempotencyKey must be valid Unicode of 1 to 1,024 bytes; use an id such as a UUID"
        }
        require(deadline == null || (kind != Kind.RETAINED && ttl == null && idempotencyKey == null)) {
            "a message with a deadline is never saved, so it takes no retain, ttl or idempotencyKey"
        }
    }
}

internal fun microsOf(name: String, duration: Duration, most: Duration = 1.days): Long {
    require(duration.isPositive() && duration <= most) { "$name must be above 0 and at most $most, not $duration" }
    return maxOf(1, duration.inWholeMicroseconds)
}

private fun checkAddressee(kind: Kind, to: String) {
    if (kind == Kind.MAIL && (!isText(to, HOST_BYTES_MAX) || to == EXPIRED)) {
        throw BadAddresseeException("a host's name must have 1 to 64 bytes, and cannot be $EXPIRED")
    }
    if (kind != Kind.MAIL && !isName(to, TOPIC_BYTES_MAX)) {
        throw BadAddresseeException("a topic's name must have 1 to 96 bytes of printable characters")
    }
}

private fun isText(text: String, bytesMax: Int) = encodeText(text).size in 1..bytesMax && wellFormed(text) == text

private fun isName(name: String, bytesMax: Int) = isText(name, bytesMax) &&
    name.codePoints().noneMatch { it != ' '.code && Character.getType(it).toByte() in UNPRINTABLE }

private fun propertiesOf(headers: Map<String, String>, inReplyTo: MessageKey?): Properties? {
    if (headers.isEmpty() && inReplyTo == null) return null
    if (!headers.keys.all { isName(it, HEADER_NAME_BYTES_MAX) }) {
        throw BadHeadersException("a header's name must have 1 to 128 bytes of printable characters")
    }
    val bytes = headers.entries.sumOf { (name, value) -> encodeText(name).size + encodeText(value).size }
    if (headers.size > HEADERS_MAX || bytes > HEADERS_BYTES_MAX) {
        throw BadHeadersException("a message can have 64 headers of 8,192 bytes together; move the rest to its body")
    }
    return Properties(headers, inReplyTo?.let { roamcast.wire.MessageKey(it.sender, it.incarnation32, it.number) })
}
