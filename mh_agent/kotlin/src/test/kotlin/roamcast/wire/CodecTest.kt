package roamcast.wire

import kotlin.random.Random
import kotlin.test.Test
import kotlin.test.assertContentEquals
import kotlin.test.assertEquals
import kotlin.test.assertFailsWith
import kotlin.test.assertNull
import kotlin.test.assertTrue

class CodecTest {
    private val edges = listOf(0, 10, 16, 31, 32, 40, 63).map { 1L shl it }.flatMap { listOf(it - 1, it, -it) } +
        listOf(ULong.MAX_VALUE, null, true, "", EMPTY, emptyList<Any>(), mapOf("a" to 1))

    private fun frame(vararg elements: Any?) = Cbor.encode(elements.toList())

    private fun item(kind: Kind, topic: String = "t") = listOf(1, 1, "anna", 7, 1, kind.code, EMPTY, topic, 0)

    @Test
    fun `every golden vector of an agent's frame is reproduced`() {
        assertEquals(GoldenVector.UP_KINDS.toSet(), GoldenVector.UP.map { it.kind }.toSet())
        for (vector in GoldenVector.UP) {
            assertEquals(vector.bytes.toHexString(), encodeUp(vector.frame() as UpFrame).toHexString(), vector.name)
        }
    }

    @Test
    fun `every golden vector of a station's frame is decoded`() {
        assertEquals(GoldenVector.DOWN_KINDS.toSet(), GoldenVector.DOWN.map { it.kind }.toSet())
        for (vector in GoldenVector.DOWN) {
            // A data class compares arrays by identity, but prints their content.
            assertEquals(vector.frame().toString(), decodeDown(vector.bytes).toString(), vector.name)
        }
    }

    @Test
    fun `later kinds and further elements are skipped`() {
        assertNull(decodeDown(frame(200, 1)))
        assertNull(decodeDown(frame((1L shl 32) + 14, 1)))
        assertEquals(Stale(5), decodeDown(frame(14, 5, "later", listOf(ULong.MAX_VALUE))))
    }

    @Test
    fun `values outside their range are refused, also if a sum overflows`() {
        val most = Long.MAX_VALUE
        val none = emptyList<Any>()
        assertEquals(Stale(most), decodeDown(frame(14, most)))
        listOf(
            frame(14),
            frame(14, -1),
            frame(14, most.toULong() + 1u),
            frame(10, 1, 1, SLOT_MAX + 1, 1),
            frame(9, 2, 1, none),
            frame(9, 1, 2, listOf(2, item(Kind.TOPIC))),
            frame(9, 1, most, listOf(most, item(Kind.TOPIC))),
            frame(9, 1, most, none, listOf(most, 1, 1)),
            frame(9, 0, 2, none, listOf(1, 1, 1L shl 39, 1, 1, 1L shl 39)),
            frame(92, 1L shl 32, 2, ByteArray(1)),
            frame(92, 0, DOWN_FRAME_BYTES_MAX + 1, ByteArray(1)),
        ).forEach { assertFailsWith<DecodeError>(it.toHexString()) { decodeDown(it) } }
    }

    @Test
    fun `a vector has at most one counter for each slot`() {
        fun decode(size: Int) = decodeDown(frame(25, 1, emptyList<Any>(), List(size) { 1 })) as Unsubscribed
        assertEquals(1024, decode(1024).past.size)
        assertFailsWith<DecodeError> { decode(1025) }
    }

    @Test
    fun `only a subscription's retained message shares its position`() {
        fun decode(first: Any, second: Any) = decodeDown(frame(9, 0, 1, listOf(1, first, 0, second))) as Msg
        assertEquals(listOf(1L, 1L), decode(item(Kind.SUB), item(Kind.RETAINED)).entries.map { it.first })
        assertFailsWith<DecodeError> { decode(item(Kind.SUB), item(Kind.RETAINED, "other")) }
        assertFailsWith<DecodeError> { decode(item(Kind.SUB), item(Kind.TOPIC)) }
        assertFailsWith<DecodeError> { decode(item(Kind.TOPIC), item(Kind.RETAINED)) }
    }

    @Test
    fun `properties and the marker count towards a body's size`() {
        assertEquals(8, countedSize(ByteArray(8), null))
        assertEquals(18, countedSize(hex("c19e5243f7680bd4"), null))
        assertEquals(8 + 9 + 10, countedSize(ByteArray(8), Properties(mapOf("a" to "雪"), null)))
    }

    @Test
    fun `a large frame is cut once the station accepts that, and each has its own tag`() {
        val codec = FragmentingCodec()
        val data = Data(1, 1, 0, null, Random(1).nextBytes(9000))
        val whole = codec.encode(data).single()
        codec.decode(frame(93, 1 shl 20))
        for (tag in 1..2) {
            val expected = listOf(0, 4096, 8192, whole.size).zipWithNext { from, to ->
                frame(90, from, whole.size, whole.copyOfRange(from, to), tag).toHexString()
            }
            assertEquals(expected, codec.encode(data).map { it.toHexString() })
        }
        assertEquals(1, codec.encode(LiveData(1, 1, null, false, 1, data.body, 1)).size)
    }

    @Test
    fun `a fragment must continue its frame`() {
        for ((offset, total, size) in listOf(Triple(3, 6, 2), Triple(2, 7, 2), Triple(0, 6, 2), Triple(2, 6, 5))) {
            val codec = FragmentingCodec()
            codec.decode(frame(92, 0, 6, ByteArray(2)))
            assertFailsWith<DecodeError> { codec.decode(frame(92, offset, total, ByteArray(size))) }
        }
    }

    @Test
    fun `fragments of any size are joined, and their mutations are decoded or refused`() = fuzz(cost = 20) {
        val whole = GoldenVector.DOWN.random(this).bytes
        val parts = split(whole).filter { it.isNotEmpty() }
        val offsets = parts.runningFold(0) { offset, part -> offset + part.size }
        val fragments = parts.zip(offsets) { part, offset -> frame(92, offset, whole.size, part) }
        val codec = FragmentingCodec()
        assertEquals(decodeDown(whole).toString(), fragments.flatMap(codec::decode).last().toString())
        unlessRefused { fragments.map { codec.decode(if (nextInt(4) == 0) mutate(it) else it) } }
    }

    @Test
    fun `a frame with mutated bytes is decoded or refused`() = fuzz {
        checkDecoding(mutate(GoldenVector.DOWN.random(this).bytes))
    }

    @Test
    fun `a frame with extreme values is decoded or refused`() = fuzz {
        checkDecoding(Cbor.encode(withEdges(Cbor.decode(GoldenVector.DOWN.random(this).bytes))))
    }

    @Test
    fun `Z85 has one text for each key`() {
        assertEquals("HelloWorld", encodeKey(hex("864fd26fb559f75b"))) // RFC 32
        assertNull(decodeKey("#".repeat(KEY_CHARS)))
        fuzz(cost = 5) {
            val key = nextBytes(KEY_BYTES)
            assertContentEquals(key, decodeKey(encodeKey(key)))
            val mutated = mutate(latin1(encodeKey(key))).decodeToString()
            decodeKey(mutated)?.let { assertEquals(mutated, encodeKey(it)) }
        }
    }

    private fun checkDecoding(encoded: ByteArray) {
        val msg = unlessRefused { FragmentingCodec().decode(encoded) }?.firstOrNull() as? Msg ?: return
        for (positions in listOf(msg.entries.map { it.first }, msg.skipped.map { it.position })) {
            assertTrue((listOf(msg.prev) + positions + msg.last).zipWithNext().all { (a, b) -> a <= b })
        }
    }

    private fun Random.withEdges(value: Any?): Any? = when {
        nextInt(12) == 0 -> edges.random(this)
        value is List<*> -> value.map { withEdges(it) }
        else -> value
    }
}
