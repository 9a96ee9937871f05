package roamcast.wire

import org.json.JSONObject
import kotlin.random.Random
import kotlin.test.Test
import kotlin.test.assertContains
import kotlin.test.assertContentEquals
import kotlin.test.assertEquals
import kotlin.test.assertFailsWith
import kotlin.test.assertIs
import kotlin.test.assertNotEquals

class CurveTest {
    /** A client with the keys and the messages of the recording. */
    private class Replay {
        val client = CurveClient(HOST, STATION.publicKey) { filled(it, 3) }
        val sent = mutableListOf(client.opening.toHexString())
        val frames = mutableListOf<String>()

        fun feed(chunks: List<ByteArray>) = apply {
            for (chunk in chunks) {
                client.feed(chunk.copyOf(chunk.size + 1), chunk.size) { output ->
                    (if (output is CurveOutput.Frame) frames else sent).add(output.bytes.toHexString())
                    if (output is CurveOutput.Initiate) MESSAGES.mapTo(sent) { client.seal(it).toHexString() }
                }
            }
        }
    }

    private fun replay(bytes: ByteArray) = Replay().feed(listOf(bytes))

    @Test
    fun `the connection recorded against libzmq is reproduced, however its bytes are split`() {
        for (chunks in listOf(listOf(RECEIVED), RECEIVED.map { byteArrayOf(it) }, Random(1).split(RECEIVED))) {
            val replay = Replay().feed(chunks)
            assertEquals(RECORDING.getJSONArray("sent").map { it.toString() }, replay.sent)
            assertEquals(ANSWERS, replay.frames)
        }
    }

    @Test
    fun `each connection has its own transient key`() {
        val (first, second) = List(2) { CurveClient(HOST, STATION.publicKey).opening.toHexString() }
        assertNotEquals(first, second)
    }

    @Test
    fun `what RFC 26 and the web link forbid is refused`() {
        listOf(
            "does not speak" to latin1("HTTP/1.1 200 OK".padEnd(64)),
            "does not speak" to (GREETING.copyOf(12) + latin1("NULL")).copyOf(64),
            "does not speak" to GREETING.copyOf().also { it[10] = 2 },
            "invalid public key" to GREETING + welcome(ByteArray(KEY_BYTES)),
            "wrong size" to GREETING + welcome(TRANSIENT.publicKey + 0),
            "unexpected" to GREETING + ready(METADATA),
            "unexpected" to WELCOMED + welcome(TRANSIENT.publicKey),
            "unexpected" to WELCOMED + message(1),
            "more than 1024" to WELCOMED + hex("06 0000000000000401"),
            "not a station" to WELCOMED + ready(latin1("\u000bSocket-Type\u0000\u0000\u0000\u0003PUB")),
            "not a station" to WELCOMED + ready(EMPTY),
            "unexpected" to OPENED + refusal("400"),
            "dropped, repeated" to OPENED + message(3),
            "dropped, repeated" to OPENED + message(2) + message(2),
            "authentication" to OPENED + framed(boxed("MESSAGE", "CurveZMQMESSAGEC", 2, hex("00")), isCommand = false),
            "ends inside" to OPENED + message(2, EMPTY),
            "multipart" to OPENED + message(2, hex("01")),
            "ends inside" to OPENED + message(2, latin1("\u0002\u0004PING\u0000")),
            "unexpected" to OPENED + ready(METADATA),
            "multipart" to OPENED + hex("01"),
            "reserved" to OPENED + hex("80"),
            "more than" to OPENED + hex("02 ffffffffffffffff"),
            "more than" to OPENED + hex("02 0000000100000000"),
        ).forEach { (expected, bytes) ->
            assertContains(assertFailsWith<DecodeError>(expected) { replay(bytes) }.message, expected)
        }
    }

    @Test
    fun `an ERROR has a status only if it is three digits that answer INITIATE`() {
        val streams = listOf("400", "4001", "400 call us", "").map { WELCOMED + refusal(it) } +
            listOf(GREETING + refusal("400"))
        val statuses = streams.map { assertFailsWith<HandshakeRefused> { replay(it) }.status }
        assertEquals(listOf("400", "", "", "", ""), statuses)
    }

    @Test
    fun `the transient secret is overwritten by WELCOME, by a failure and by destroy`() {
        listOf<CurveClient.() -> Unit>(
            { feed(WELCOMED) {} },
            { assertFailsWith<DecodeError> { feed(GREETING + refusal("")) {} } },
            { destroy() },
        ).forEach { end ->
            val drawn = mutableListOf<ByteArray>()
            CurveClient(HOST, STATION.publicKey) { filled(it, 3).also(drawn::add) }.end()
            assertContentEquals(ByteArray(KEY_BYTES), drawn.first())
        }
    }

    @Test
    fun `a PONG echoes at most 16 bytes`() {
        val pong = boxed("MESSAGE", "CurveZMQMESSAGEC", 5, latin1("\u0002\u0004PONGabc") + ByteArray(13))
        val sent = replay(OPENED + message(2, PING + ByteArray(14))).sent
        assertEquals(framed(pong, isCommand = false).toHexString(), sent.last())
    }

    @Test
    fun `the largest frame is accepted, and no larger one`() {
        fun receive(size: Int) = replay(OPENED + message(2, ByteArray(1 + size))).frames.single().length / 2
        assertEquals(DOWN_FRAME_BYTES_MAX, receive(DOWN_FRAME_BYTES_MAX))
        assertFailsWith<DecodeError> { receive(DOWN_FRAME_BYTES_MAX + 1) }
    }

    @Test
    fun `a PING is answered with its context, and other commands are ignored`() {
        val outputs = mutableListOf<CurveOutput>()
        replay(OPENED).client.feed(message(2, PING) + message(3, latin1("\u0002\u0003NEW"))) { outputs += it }
        val pong = boxed("MESSAGE", "CurveZMQMESSAGEC", 5, latin1("\u0002\u0004PONGabc"))
        assertContentEquals(framed(pong, isCommand = false), assertIs<CurveOutput.Pong>(outputs.single()).bytes)
    }

    @Test
    fun `nothing is sealed before WELCOME or after a failure`() {
        val client = Replay().client
        assertFailsWith<IllegalStateException> { client.seal(EMPTY) }
        assertFailsWith<DecodeError> { client.feed(OPENED + message(3)) {} }
        assertFailsWith<IllegalStateException> { client.seal(EMPTY) }
        assertFailsWith<DecodeError> { client.feed(message(3)) {} }
    }

    @Test
    fun `a mutated connection yields no frame that the station did not send`() = fuzz(cost = 30) {
        val replay = Replay()
        unlessRefused { replay.feed(split(mutate(RECEIVED))) }
        assertEquals(ANSWERS.take(replay.frames.size), replay.frames)
    }

    @Test
    fun `an authentic but mutated command is accepted or refused`() = fuzz(cost = 60) {
        unlessRefused { replay(OPENED + message(2, mutate(PING))) }
    }

    @Test
    fun `mutated metadata is accepted or refused`() = fuzz {
        unlessRefused { socketTypeIn(mutate(METADATA + METADATA)) }
    }

    private companion object {
        val RECORDING = JSONObject(VECTORS.resolve("curve-handshake.json").readText())
        val RECEIVED = hex(RECORDING.getString("received"))
        val MESSAGES = listOf(byteArrayOf(1, 2, 3), ByteArray(300) { it.toByte() })
        val ANSWERS = MESSAGES.map { it.reversedArray().toHexString() }
        val STATION = keyPairOf(filled(KEY_BYTES, 1))
        val HOST = keyPairOf(filled(KEY_BYTES, 2))
        val TRANSIENT = keyPairOf(filled(KEY_BYTES, 4))
        val WELCOME_KEY = sharedKey(STATION.publicKey, filled(KEY_BYTES, 3))
        val SESSION_KEY = sharedKey(TRANSIENT.publicKey, filled(KEY_BYTES, 3))
        val METADATA = latin1("\u000bsocket-type\u0000\u0000\u0000\u0006ROUTER")
        val PING = latin1("\u0002\u0004PING\u0000\u0000abc")
        val WELCOMED = GREETING + welcome(TRANSIENT.publicKey)
        val OPENED = WELCOMED + ready(METADATA)

        fun filled(size: Int, value: Byte) = ByteArray(size) { value }

        fun welcome(transientKey: ByteArray): ByteArray {
            val nonce = filled(16, 5)
            val box = sealBox(WELCOME_KEY, latin1("WELCOME-") + nonce, transientKey + filled(96, 6))
            return framed(command("WELCOME", nonce, box), isCommand = true)
        }

        fun refusal(reason: String) =
            framed(command("ERROR", byteArrayOf(reason.length.toByte()), latin1(reason)), isCommand = true)

        fun ready(metadata: ByteArray) = framed(boxed("READY", "CurveZMQREADY---", 1, metadata), isCommand = true)

        fun message(nonce: Long, plain: ByteArray = hex("00 01")) =
            framed(boxed("MESSAGE", "CurveZMQMESSAGES", nonce, plain), isCommand = false)

        fun boxed(name: String, prefix: String, nonce: Long, plain: ByteArray) =
            command(name, bigEndian(nonce), sealBox(SESSION_KEY, latin1(prefix) + bigEndian(nonce), plain))
    }
}
