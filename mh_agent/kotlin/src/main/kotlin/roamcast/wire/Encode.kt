// Encodes the frames that an agent sends.

package roamcast.wire

/** Stations put this before a body that has properties, or that starts with it. */
private val MARKER = latin1("\u00c1\u009e\u0052\u0043\u00f7\u0068\u000b\u00d4")
private const val MARKING_BYTES = 10

internal fun encodeUp(frame: UpFrame): ByteArray = Cbor.encode(frame.elements())

internal fun countedSize(content: Content): Int = countedSize(content.body, content.properties)

/** Returns the size that counts towards the limits on a body. */
internal fun countedSize(body: ByteArray, properties: Properties?): Int = when {
    properties != null -> body.size + Cbor.encode(plain(properties)).size + MARKING_BYTES
    body.startsWith(MARKER) -> body.size + MARKING_BYTES
    else -> body.size
}

/** Returns the properties as a value for [Cbor]. */
internal fun plain(properties: Properties?): List<Any?>? = properties?.run {
    listOf(headers.flatMap { listOf(it.key, it.value) }, inReplyTo?.run { listOf(sender, incarnation32, number) })
}

private fun UpFrame.elements(): List<Any?> = when (this) {
    is Hello -> requiredElements() + optionalElements()

    is Ack -> listOf(2, epoch, cursor) + trimmed(acked)

    is Data -> listOf(3, epoch, number, cursor, to, body) + trimmed(plain(properties), lifetime, arrival)

    is Ping -> listOf(4, epoch, cursor) + trimmed(acked, query, login)

    is Detach -> listOf(5, epoch)

    is Leave -> listOf(6, epoch)

    is Seen -> listOf(21, epoch, seen.flatMap { listOf(it.slot, it.n) }, ack, highestSent, stored)

    is TopicData ->
        listOf(24, epoch, number, cursor, kind.code, topic, body) +
            trimmed(timestamp, plain(properties), lifetime, arrival)

    is Heard -> listOf(26, epoch)

    is LiveData -> listOf(27, epoch, number, to, isTopic, deadline, body, tag) + trimmed(plain(properties), arrival)

    is Fragment -> listOf(90, offset, total, data) + trimmed(tag)

    is LiveFlow -> listOf(91, paused)

    is RetainedAck -> listOf(98, epoch, page)
}

private fun Hello.requiredElements(): List<Any?> =
    listOf(1, listOf(version.major, version.minor), name, incarnation.toULong(), ephemeral) +
        listOf(epoch, last, lastEpoch, cursor, firstUnacked, pingS)

private fun Hello.optionalElements(): List<Any?> {
    val added = trimmed(proof, unchangedFrom, sentTo, login)
    val vectors = token?.run { listOf(acked, given, past) }
    return trimmed(vectors, if (retained.first > 0 || added.isNotEmpty()) retained.toList() else null) + added
}

/** Omits optional elements from the end while they are null, empty or 0. */
private fun trimmed(vararg optional: Any?): List<Any?> = optional.dropLastWhile {
    when (it) {
        is ByteArray -> it.isEmpty()
        is List<*> -> it.isEmpty()
        else -> it == null || it == 0L
    }
}
