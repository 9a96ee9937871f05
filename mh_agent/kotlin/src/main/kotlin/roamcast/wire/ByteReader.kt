package roamcast.wire

/** Reads the fields of a ZMTP command in order. Throws [DecodeError] if the command is too short. */
internal class ByteReader(private val bytes: ByteArray) {
    private var at = 0

    val remaining: Int get() = bytes.size - at

    fun take(size: Int): ByteArray {
        if (size !in 0..remaining) throw DecodeError("a command ends inside a field")
        at += size
        return bytes.copyOfRange(at - size, at)
    }

    fun rest(): ByteArray = take(remaining)

    fun byte(): Int = readBigEndian(take(1)).toInt()

    /** Reads a text that follows its length. */
    fun text(lengthBytes: Int = 1): String = String(take(readBigEndian(take(lengthBytes)).toInt()), Charsets.ISO_8859_1)
}
