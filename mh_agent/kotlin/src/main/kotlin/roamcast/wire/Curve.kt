package roamcast.wire

import java.nio.ByteBuffer

private const val WELCOME_BYTES = 160
private const val HANDSHAKE_BYTES_MAX = 1024
private const val SHORT_NONCE_BYTES = 8
private const val LONG_NONCE_BYTES = 16

/** The command's name, the nonce, the tag, the flags and the frame. */
private const val MESSAGE_BYTES_MAX = 8 + SHORT_NONCE_BYTES + TAG_BYTES + 1 + DOWN_FRAME_BYTES_MAX

/** RFC 26 reserves this flag of a MESSAGE. libzmq marks ZMTP's commands with it. */
private const val COMMAND_FLAG = 2
private const val PING_TTL_BYTES = 2
private const val PING_CONTEXT_BYTES_MAX = 16
private val METADATA = latin1("\u000bSocket-Type\u0000\u0000\u0000\u0006DEALER")
private val ZAP_STATUS = Regex("[0-9]{3}")

/** [Initiate] and [Pong] must be sent before any frame that is sealed later. */
internal sealed class CurveOutput(val bytes: ByteArray) {
    class Initiate(bytes: ByteArray) : CurveOutput(bytes)

    class Pong(bytes: ByteArray) : CurveOutput(bytes)

    /** A decrypted frame of the host link. */
    class Frame(bytes: ByteArray) : CurveOutput(bytes)
}

/** The station answered with ERROR, which is not authenticated. [status] is ZAP's, or empty. */
internal class HandshakeRefused(val status: String) :
    DecodeError("the station refused the handshake (${status.ifEmpty { "no reason" }})")

/**
 * One connection of a CurveZMQ client (ZeroMQ RFC 26), as a DEALER. It performs no input or output.
 *
 * Only one thread may use it at a time. After an exception it accepts and seals nothing more. The constructor throws
 * [DecodeError] if the station's key is invalid.
 *
 * It departs from RFC 26 on purpose in these ways:
 * - [seal] works before READY, because WELCOME has already proved the station's key. Only a relay holds such frames.
 * - The agent tries again after ERROR, which anybody on the path can forge.
 * - A dial that got no answer passes its client to the next dial. The transient key still serves at most one session,
 *   but an observer of both dials can tell that they come from one device.
 * - The station's nonces must be consecutive, frames have a limited size, and multipart messages are refused.
 *
 * It follows libzmq where that differs from RFCs 25, 26 and 37, or where they contradict themselves:
 * - A command's name follows its length, and HELLO has 72 bytes of padding.
 * - The nonce prefix of a MESSAGE ends in C or S, for its direction.
 * - A MESSAGE is sent without ZMTP's command flag. PING and PONG travel inside one, marked by a reserved flag.
 * - The greeting's as-server byte is not checked.
 *
 * A PING's time to live is ignored, because the host link has its own timeouts.
 */
internal class CurveClient(
    private val permanent: KeyPair,
    private val stationKey: ByteArray,
    private val randomBytes: RandomBytes = ::secureRandomBytes,
) {
    private enum class State { AWAITING_WELCOME, AWAITING_READY, OPEN, FAILED }

    private var state = State.AWAITING_WELCOME
    private val reader = FrameReader()
    private val transient = keyPairOf(randomBytes(KEY_BYTES))

    /** Between the transient key and the station's permanent one until WELCOME; then between the transient keys. */
    private var boxKey = sharedKey(stationKey, transient.secretKey)
    private var sent = 0L
    private var received = 0L

    /** The greeting and HELLO. */
    val opening: ByteArray = GREETING + hello()

    /** Whether READY has arrived. */
    val isOpen: Boolean get() = state == State.OPEN

    /** Encrypts a frame of the host link. That is allowed from INITIATE on, without waiting for READY. */
    fun seal(frame: ByteArray): ByteArray = message(flags = 0, frame)

    /** Processes the first [size] bytes of [data], and passes on what they complete. Throws [DecodeError]. */
    fun feed(data: ByteArray, size: Int = data.size, output: (CurveOutput) -> Unit) {
        if (state == State.FAILED) throw DecodeError("the connection has failed")
        val input = ByteBuffer.wrap(data, 0, size)
        try {
            while (state != State.FAILED) {
                val bytesMax = if (state == State.OPEN) MESSAGE_BYTES_MAX else HANDSHAKE_BYTES_MAX
                handle(reader.next(input, bytesMax) ?: break, output)
            }
        } catch (error: Throwable) {
            destroy()
            throw error
        }
    }

    /** Ends the connection, and overwrites this object's copies of its secrets. */
    fun destroy() {
        state = State.FAILED
        transient.secretKey.fill(0)
        boxKey.fill(0)
    }

    private fun handle(frame: ZmtpFrame, output: (CurveOutput) -> Unit) {
        val fields = ByteReader(frame.body)
        val name = fields.text()
        when {
            state == State.OPEN && name == "MESSAGE" -> readMessage(fields)?.let(output)
            state == State.OPEN || !frame.isCommand -> throw DecodeError("an unexpected frame")
            state == State.AWAITING_WELCOME && name == "WELCOME" -> output(readWelcome(fields))
            state == State.AWAITING_READY && name == "READY" -> readReady(fields)
            name == "ERROR" -> throw HandshakeRefused(zapStatusIn(fields.text()))
            else -> throw DecodeError("an unexpected command")
        }
    }

    /** A station learns the host's key from INITIATE, so an earlier ERROR says nothing about that key. */
    private fun zapStatusIn(reason: String): String =
        if (state == State.AWAITING_READY && ZAP_STATUS.matches(reason)) reason else ""

    private fun hello(): ByteArray {
        val version = byteArrayOf(1, 0)
        val padding = ByteArray(72)
        val signature = box("CurveZMQHELLO---", ByteArray(64))
        return framed(command("HELLO", version, padding, transient.publicKey, signature), isCommand = true)
    }

    private fun readWelcome(fields: ByteReader): CurveOutput {
        if (fields.remaining != WELCOME_BYTES) throw DecodeError("a WELCOME of the wrong size")
        val plain = ByteReader(openBox(boxKey, latin1("WELCOME-") + fields.take(LONG_NONCE_BYTES), fields.rest()))
        val stationTransient = plain.take(KEY_BYTES)
        val cookie = plain.rest()
        boxKey.fill(0)
        boxKey = sharedKey(stationTransient, transient.secretKey)
        transient.secretKey.fill(0)
        state = State.AWAITING_READY
        val box = box("CurveZMQINITIATE", concat(permanent.publicKey, vouch(stationTransient), METADATA))
        return CurveOutput.Initiate(framed(command("INITIATE", cookie, box), isCommand = true))
    }

    /** Binds the transient key to the host's permanent key, for this station and this connection. */
    private fun vouch(stationTransient: ByteArray): ByteArray {
        val nonce = randomBytes(LONG_NONCE_BYTES)
        val key = sharedKey(stationTransient, permanent.secretKey)
        return nonce + sealBox(key, latin1("VOUCH---") + nonce, transient.publicKey + stationKey).also { key.fill(0) }
    }

    private fun readReady(fields: ByteReader) {
        val socketType = socketTypeIn(unbox("CurveZMQREADY---", fields))
        if (socketType != "ROUTER") throw DecodeError("the other end is not a station")
        state = State.OPEN
    }

    private fun readMessage(fields: ByteReader): CurveOutput? {
        val plain = ByteReader(unbox("CurveZMQMESSAGES", fields))
        return when (plain.byte()) {
            0 -> CurveOutput.Frame(plain.rest())
            COMMAND_FLAG -> if (plain.text() == "PING") answerPing(plain) else null
            else -> throw DecodeError("a multipart message, or reserved flags")
        }
    }

    private fun answerPing(fields: ByteReader): CurveOutput {
        fields.take(PING_TTL_BYTES)
        val context = fields.take(minOf(fields.remaining, PING_CONTEXT_BYTES_MAX))
        return CurveOutput.Pong(message(COMMAND_FLAG, command("PONG", context)))
    }

    private fun message(flags: Int, payload: ByteArray): ByteArray {
        check(state == State.AWAITING_READY || state == State.OPEN) { "the connection has no session key" }
        val box = box("CurveZMQMESSAGEC", byteArrayOf(flags.toByte()) + payload)
        return framed(command("MESSAGE", box), isCommand = false)
    }

    private fun box(prefix: String, plain: ByteArray): ByteArray {
        val nonce = bigEndian(++sent)
        return nonce + sealBox(boxKey, latin1(prefix) + nonce, plain)
    }

    /** RFC 26 only needs nonces to increase. libzmq counts from 1, so a gap shows that a frame was removed. */
    private fun unbox(prefix: String, fields: ByteReader): ByteArray {
        val nonce = fields.take(SHORT_NONCE_BYTES)
        if (readBigEndian(nonce) != ++received) throw DecodeError("a frame was dropped, repeated or reordered")
        return openBox(boxKey, latin1(prefix) + nonce, fields.rest())
    }
}
