package roamcast.link

import okio.Buffer
import okio.ByteString.Companion.encodeUtf8
import okio.buffer
import okio.source
import roamcast.wire.GREETING
import roamcast.wire.KEY_BYTES
import roamcast.wire.bigEndian
import roamcast.wire.command
import roamcast.wire.framed
import roamcast.wire.keyPairOf
import roamcast.wire.latin1
import roamcast.wire.openBox
import roamcast.wire.readBigEndian
import roamcast.wire.sealBox
import roamcast.wire.sharedKey
import java.net.Socket
import java.net.SocketException
import java.util.Base64
import kotlin.experimental.xor
import kotlin.test.assertEquals
import kotlin.test.assertTrue

internal val STATION_KEYS = keyPairOf(ByteArray(KEY_BYTES) { 1 })

/** The station's end of a connection, optionally inside a WebSocket. It reads and writes only when a test says so. */
internal class Peer(val socket: Socket, private val isRelay: Boolean) {
    private val input = socket.source().buffer()
    private val unwrapped = Buffer()
    private lateinit var key: ByteArray
    private var nonce = 0L

    val request by lazy { generateSequence { input.readUtf8LineStrict().ifEmpty { null } }.toList() }

    fun answer(status: String, vararg headers: String) {
        assertTrue(request.first().startsWith("GET "))
        socket.getOutputStream().write(latin1(listOf("HTTP/1.1 $status", *headers, "\r\n").joinToString("\r\n")))
    }

    /** Returns the client's greeting and HELLO. */
    fun open(vararg headers: String): ByteArray {
        if (!isRelay) return read(266)
        val challenge = request.single { it.startsWith("Sec-WebSocket-Key") }.substringAfter(' ')
        val proof = "${challenge}258EAFA5-E914-47DA-95CA-C5AB0DC85B11".encodeUtf8().sha1().base64()
        answer("101 Switching", "Connection: Upgrade", "Upgrade: websocket", "Sec-WebSocket-Accept: $proof", *headers)
        return Base64.getUrlDecoder().decode(request.first().substringAfter("?open=").substringBefore(' '))
    }

    /** Runs the handshake up to INITIATE. The station's permanent key doubles as its transient one. */
    fun welcome() {
        key = sharedKey(open().copyOfRange(146, 146 + KEY_BYTES), STATION_KEYS.secretKey)
        val box = sealBox(key, latin1("WELCOME-") + ByteArray(16), STATION_KEYS.publicKey + ByteArray(96))
        write(GREETING + framed(command("WELCOME", ByteArray(16), box), isCommand = true))
        readCommand()
    }

    fun ready() = writeBox("READY", "CurveZMQREADY---", latin1("\u000bSocket-Type\u0000\u0000\u0000\u0006ROUTER"))

    fun send(frame: ByteArray) = writeBox("MESSAGE", "CurveZMQMESSAGES", byteArrayOf(0) + frame)

    fun receive(): ByteArray {
        val body = readCommand()
        val plain = openBox(key, latin1("CurveZMQMESSAGEC") + body.copyOfRange(8, 16), body.copyOfRange(16, body.size))
        return plain.copyOfRange(1, plain.size)
    }

    /** Throws a timeout unless the client closes the socket. */
    fun awaitEnd() {
        try {
            input.readByteArray()
        } catch (_: SocketException) {
            // A reset ends it too.
        }
    }

    fun write(bytes: ByteArray, opcode: Int = 2) {
        val output = Buffer()
        if (isRelay) {
            output.writeByte(0x80 + opcode)
            if (bytes.size < 126) output.writeByte(bytes.size) else output.writeByte(126).writeShort(bytes.size)
        }
        output.write(bytes).writeTo(socket.getOutputStream())
    }

    fun read(size: Long): ByteArray {
        if (!isRelay) return input.readByteArray(size)
        while (unwrapped.size < size) {
            assertEquals(0x82.toByte(), input.readByte(), "a binary message")
            val length = (input.readByte().toLong() and 127).let { if (it == 126L) input.readShort().toLong() else it }
            assertTrue(length in 1..16_384, "the relay's limit")
            val mask = input.readByteArray(4)
            val masked = input.readByteArray(length)
            unwrapped.write(ByteArray(masked.size) { masked[it] xor mask[it and 3] })
        }
        return unwrapped.readByteArray(size)
    }

    private fun readCommand(): ByteArray {
        val isLong = read(1).single().toInt() and 2 != 0
        return read(readBigEndian(read(if (isLong) 8 else 1)))
    }

    private fun writeBox(name: String, prefix: String, plain: ByteArray) {
        val number = bigEndian(++nonce)
        write(framed(command(name, number, sealBox(key, latin1(prefix) + number, plain)), name != "MESSAGE"))
    }
}
