package roamcast.wire

internal const val FRAGMENT_BYTES = 4096

/**
 * The codec of one connection. Large frames travel in fragments, so that both ends see a slow link make progress.
 *
 * libzmq does not notice a dropped frame, so a relay could join the start of one message to the end of another. The
 * station detects that by the fragments' tags. This side needs none, because [CurveClient] requires consecutive nonces.
 */
internal class FragmentingCodec {
    private var isAccepted = false
    private var partial = EMPTY
    private var received = 0
    private var framesCut = 0L

    /** Returns the encoded frame, or its fragments if the station accepts those. */
    fun encode(frame: UpFrame): List<ByteArray> {
        val whole = encodeUp(frame)
        val maySplit = isAccepted && (frame is Data || frame is TopicData)
        if (!maySplit || whole.size <= FRAGMENT_BYTES) return listOf(whole)
        val tag = ++framesCut
        return (whole.indices step FRAGMENT_BYTES).map { offset ->
            val data = whole.copyOfRange(offset, minOf(offset + FRAGMENT_BYTES, whole.size))
            encodeUp(Fragment(offset, whole.size, data, tag))
        }
    }

    /** Returns the frame and, after a last fragment, the frame that it completes. Throws [DecodeError]. */
    fun decode(encoded: ByteArray): List<DownFrame> {
        val frame = decodeDown(encoded)
        if (frame is LinkOptions) isAccepted = true
        return listOfNotNull(frame, if (frame is Fragment) reassemble(frame) else null)
    }

    private fun reassemble(fragment: Fragment): DownFrame? {
        val (offset, total, data) = fragment
        if (received == 0) partial = ByteArray(total)
        if (offset != received || total != partial.size || offset + data.size > total) {
            throw DecodeError("a fragment does not continue its frame")
        }
        val whole = data.copyInto(partial, offset)
        received += data.size
        if (received < total) return null
        partial = EMPTY
        received = 0
        return decodeDown(whole)
    }
}
