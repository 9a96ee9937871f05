// Packs: consecutive messages of one sender in one item (docs/internals/host-link.md). This agent sends none.
//
// The body has the size of each message's body in two bytes, followed by those bodies. The item's id, sequence number
// and timestamp are those of the last message.

package roamcast.wire

internal const val PACK_MESSAGES_MAX = 128
private const val PACK_BYTES_MAX = 16 shl 10

/** The `n` in a message's id exceeds its entry's by this for each later message in its pack. */
private const val ID_STEP = 1L shl 40

/** The refusal of a pack also has a count, but its body is the reason. */
internal val Item.isPack: Boolean get() = count > 1 && kind != Kind.REFUSED

private fun Item.sizeAt(index: Int) = 256 * body[2 * index].toUByte().toInt() + body[2 * index + 1].toUByte().toInt()

/** Throws [DecodeError]. */
internal fun Item.checkPack() {
    if (kind > Kind.TOPIC || number < count) throw DecodeError("a pack has an invalid kind or number")
    if (isPlaceholder) return
    val bytes = body.size - 2 * count
    val addsUp = bytes >= 0 && (0..<count).sumOf(::sizeAt) == bytes
    if (!addsUp || bytes + count * countedSize(EMPTY, properties) > PACK_BYTES_MAX) {
        throw DecodeError("the body is not a pack of $count messages and at most $PACK_BYTES_MAX bytes")
    }
}

/** Returns the messages of a valid pack. They share nothing that can be changed. */
internal fun Item.unpack(): List<Item> {
    var end = 2 * count
    return List(count) { index ->
        val behind = count - 1 - index
        val start = end
        if (!isPlaceholder) end += sizeAt(index)
        copy(
            n = n + behind * ID_STEP,
            number = number - behind,
            hlc = maxOf(0, hlc - behind),
            body = if (isPlaceholder) EMPTY else body.copyOfRange(start, end),
            properties = properties?.run { copy(headers = headers.toMap()) },
            count = 1,
        )
    }
}
