package roamcast.wire

import java.nio.ByteBuffer

internal val EMPTY = ByteArray(0)

internal fun concat(vararg parts: ByteArray): ByteArray {
    val whole = ByteBuffer.allocate(parts.sumOf { it.size })
    parts.forEach(whole::put)
    return whole.array()
}

/** Returns one byte for each character. */
internal fun latin1(text: String): ByteArray = text.toByteArray(Charsets.ISO_8859_1)

internal fun bigEndian(value: Long): ByteArray = ByteBuffer.allocate(Long.SIZE_BYTES).putLong(value).array()

internal fun readBigEndian(bytes: ByteArray): Long =
    bytes.fold(0L) { value, byte -> (value shl 8) or byte.toUByte().toLong() }

/** Compares in variable time: not for secrets. */
internal fun ByteArray.startsWith(prefix: ByteArray): Boolean =
    size >= prefix.size && prefix.indices.all { this[it] == prefix[it] }

/** Encodes as UTF-8. A lone surrogate becomes U+FFFD, where the JVM would write a question mark. */
internal fun encodeText(text: String): ByteArray = wellFormed(text).toByteArray()

/** Replaces each lone surrogate with U+FFFD. */
internal fun wellFormed(text: String): String {
    if (text.none { it.isSurrogate() }) return text
    return buildString(text.length) {
        text.forEachIndexed { at, char ->
            val isPaired = text.hasSurrogatePairAt(at) || text.hasSurrogatePairAt(at - 1)
            append(if (char.isSurrogate() && !isPaired) '\ufffd' else char)
        }
    }
}
