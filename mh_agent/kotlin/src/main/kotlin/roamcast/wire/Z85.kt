// Keys as text: Z85 (ZeroMQ RFC 32).

package roamcast.wire

import java.nio.ByteBuffer

internal const val KEY_CHARS = 40
private const val DIGITS = "0123456789abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ.-:+=^!/*?&<>()[]{}@%$#"
private const val WORD_CHARS = 5
private const val WORD_MAX = 0xffff_ffffL

internal fun encodeKey(key: ByteArray): String = buildString {
    val words = ByteBuffer.wrap(key)
    while (words.hasRemaining()) {
        val start = length
        var word = words.getInt().toLong() and WORD_MAX
        for (place in 1..WORD_CHARS) {
            insert(start, DIGITS[word.mod(DIGITS.length)])
            word /= DIGITS.length
        }
    }
}

/** Returns the 32 bytes of a key, or null if the text is not one. */
internal fun decodeKey(text: String): ByteArray? {
    if (text.length != KEY_CHARS || text.any { it !in DIGITS }) return null
    val key = ByteBuffer.allocate(KEY_BYTES)
    for (digits in text.chunked(WORD_CHARS)) {
        val word = digits.fold(0L) { value, digit -> value * DIGITS.length + DIGITS.indexOf(digit) }
        if (word > WORD_MAX) return null
        key.putInt(word.toInt())
    }
    return key.array()
}
