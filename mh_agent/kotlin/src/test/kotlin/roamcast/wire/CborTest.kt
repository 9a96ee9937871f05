package roamcast.wire

import kotlin.random.Random
import kotlin.test.Test
import kotlin.test.assertContentEquals
import kotlin.test.assertEquals
import kotlin.test.assertFailsWith
import kotlin.test.assertNull

class CborTest {
    @Test
    fun `integers have their shortest form at every boundary`() {
        mapOf(
            23L to "17",
            24L to "1818",
            256L to "190100",
            65_536L to "1a00010000",
            0x8000_0000 to "1a80000000",
            0xffff_ffff to "1affffffff",
            0x1_0000_0000 to "1b0000000100000000",
            Long.MAX_VALUE to "1b7fffffffffffffff",
            ULong.MAX_VALUE to "1bffffffffffffffff",
            -24L to "37",
            -25L to "3818",
            -0x8000_0001 to "3a80000000",
            JOINED_AT to "3affffffff",
            JOINED_AT - 1 to "3b0000000100000000",
            Long.MIN_VALUE to "3b7fffffffffffffff",
        ).forEach { (value, encoded) ->
            assertEquals(encoded, Cbor.encode(value).toHexString())
            assertEquals(value, Cbor.decode(hex(encoded)))
            if (value is Long && value > 0) assertEquals(encoded, Cbor.encode(value.toULong()).toHexString())
        }
    }

    @Test
    fun `long values have a definite length`() {
        assertEquals("7a000186a0", Cbor.encode("é".repeat(50_000)).copyOf(5).toHexString())
        val body = Random(1).nextBytes(BODY_BYTES_MAX)
        assertContentEquals(hex("5a00040000") + body, Cbor.encode(body))
        assertContentEquals(body, Cbor.decode(Cbor.encode(body)) as ByteArray)
    }

    @Test
    fun `a lone surrogate becomes the replacement character`() {
        val text = "\udc00a\ud83d😀\ud800"
        val replaced = "\ufffda\ufffd😀\ufffd"
        assertEquals(mapOf(replaced to replaced), Cbor.decode(Cbor.encode(mapOf(text to text))))
    }

    @Test
    fun `values outside the subset are refused`() {
        val forms = listOf("", "0000", "1805", "9f00ff", "5f4100ff", "f93c00", "f7", "e0", "ff", "3bffffffffffffffff")
        val tags = listOf("c100", "c24101", "c4820101", "d901008263616161d81900")
        val texts = listOf("61ff", "62c080", "63eda080", "64f4908080", "a161ff00", "a10000", "a2616100616100")
        val lengths = listOf("5", "7", "9", "b").flatMap { listOf("${it}a7ffffff0", "${it}bffffffffffffffff") }
        val nested = listOf("81", "9f", "a160", "c1", "c482", "c48200", "7f").map { it.repeat(50_000) + "00" }
        for (encoded in forms + tags + texts + lengths + nested) {
            assertNull(unlessRefused { listOf(Cbor.decode(hex(encoded))) }, encoded.take(30))
        }
        assertFailsWith<IllegalArgumentException> { Cbor.encode(0.5) }
    }

    @Test
    fun `random values are read back, and their mutations are decoded or refused`() = fuzz(cost = 3) {
        val value = value(depth = 3)
        val encoded = Cbor.encode(value)
        assertEquals(value, Cbor.decode(encoded))
        unlessRefused { Cbor.decode(mutate(encoded)) }
    }

    private fun Random.value(depth: Int): Any? = when (nextInt(if (depth > 0) 5 else 3)) {
        0 -> listOf(null, true, false).random(this)
        1 -> nextLong() shr nextInt(64)
        2 -> text()
        3 -> List(nextInt(5)) { value(depth - 1) }
        else -> List(nextInt(5)) { text() to value(depth - 1) }.toMap()
    }

    /** Some texts are longer than Jackson's buffers. */
    private fun Random.text(): String {
        val chars = CharArray(nextInt(8)) { "a\u0000é雪\ufeff\uffff\ud83d\ude00".random(this) }
        return wellFormed(chars.concatToString()).repeat(if (nextInt(30) == 0) nextInt(2000) else 1)
    }
}
