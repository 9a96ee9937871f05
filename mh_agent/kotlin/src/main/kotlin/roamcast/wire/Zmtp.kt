// The greeting, framing and metadata of ZMTP 3.1 (ZeroMQ RFC 37).

package roamcast.wire

import java.nio.ByteBuffer

private const val MORE = 1
private const val LONG = 2
private const val COMMAND = 4
private const val SHORT_BYTES_MAX = 255
private val SIGNATURE = byteArrayOf(-1, 0, 0, 0, 0, 0, 0, 0, 0, 0x7f)
private val MECHANISM = 12 until 32
internal val GREETING = concat(SIGNATURE, byteArrayOf(3, 1), latin1("CURVE")).copyOf(64)

internal class ZmtpFrame(val isCommand: Boolean, val body: ByteArray)

internal fun framed(body: ByteArray, isCommand: Boolean): ByteArray {
    val flags = if (isCommand) COMMAND else 0
    if (body.size <= SHORT_BYTES_MAX) return concat(byteArrayOf(flags.toByte(), body.size.toByte()), body)
    return concat(byteArrayOf((flags or LONG).toByte()), bigEndian(body.size.toLong()), body)
}

internal fun command(name: String, vararg data: ByteArray): ByteArray =
    concat(byteArrayOf(name.length.toByte()), latin1(name), *data)

/** Splits the peer's bytes into frames. It checks a frame's length before it allocates the body. */
internal class FrameReader {
    private enum class Part { OPENING, FLAGS, LENGTH, BODY }

    private var part = Part.OPENING
    private var bytes = ByteArray(GREETING.size)
    private var filled = 0
    private var isCommand = false

    /** Consumes [input] up to the end of the next frame. Returns null if it is incomplete. Throws [DecodeError]. */
    fun next(input: ByteBuffer, bytesMax: Int): ZmtpFrame? {
        while (fill(input)) {
            when (part) {
                Part.OPENING -> readGreeting()
                Part.FLAGS -> readFlags()
                Part.LENGTH -> readLength(bytesMax)
                Part.BODY -> return ZmtpFrame(isCommand, bytes).also { expect(Part.FLAGS, 1) }
            }
        }
        return null
    }

    /** The as-server byte is not checked, because libzmq leaves it 0. */
    private fun readGreeting() {
        val isZmtp3 = bytes[0] == SIGNATURE[0] && bytes[9] == SIGNATURE[9] && bytes[10].toUByte() >= 3u
        if (!isZmtp3 || MECHANISM.any { bytes[it] != GREETING[it] }) {
            throw DecodeError("the other end does not speak ZMTP 3 with CURVE")
        }
        expect(Part.FLAGS, 1)
    }

    private fun readFlags() {
        val flags = bytes[0].toInt()
        if (flags and MORE != 0) throw DecodeError("a multipart message")
        if (flags and (LONG or COMMAND).inv() != 0) throw DecodeError("a frame with reserved flags")
        isCommand = flags and COMMAND != 0
        expect(Part.LENGTH, if (flags and LONG != 0) Long.SIZE_BYTES else 1)
    }

    private fun readLength(bytesMax: Int) {
        val length = readBigEndian(bytes)
        if (length !in 0..bytesMax) throw DecodeError("a frame of more than $bytesMax bytes")
        expect(Part.BODY, length.toInt())
    }

    private fun expect(next: Part, size: Int) {
        part = next
        bytes = ByteArray(size)
        filled = 0
    }

    /** Returns whether the current part is complete. */
    private fun fill(input: ByteBuffer): Boolean {
        val size = minOf(input.remaining(), bytes.size - filled)
        input.get(bytes, filled, size)
        filled += size
        return filled == bytes.size
    }
}

/** Returns the value of the property Socket-Type, if there is one. Throws [DecodeError]. */
internal fun socketTypeIn(metadata: ByteArray): String? {
    val fields = ByteReader(metadata)
    var socketType: String? = null
    while (fields.remaining > 0) {
        val name = fields.text().ifEmpty { throw DecodeError("a property without a name") }
        val value = fields.text(lengthBytes = 4)
        if (name.equals("Socket-Type", ignoreCase = true)) socketType = value
    }
    return socketType
}
