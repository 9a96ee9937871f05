package roamcast.store

import roamcast.store.RecordFormat.HEADER_BYTES
import roamcast.wire.Cbor
import roamcast.wire.DecodeError
import roamcast.wire.fuzz
import roamcast.wire.mutate
import roamcast.wire.unlessRefused
import kotlin.test.Test
import kotlin.test.assertContains
import kotlin.test.assertEquals
import kotlin.test.assertFailsWith
import kotlin.test.assertTrue

class RecordFormatTest {
    private val snapshot = RecordFormat.snapshot(mapOf("a" to "1".toByteArray()))
    private val files = listOf(changes("b" to "2", "雪" to ""), changes("a" to null, "b" to "3"))
        .runningFold(snapshot) { file, changes -> file + RecordFormat.commit(file.size.toLong(), changes) }
    private val states =
        listOf(mapOf("a" to "1"), mapOf("a" to "1", "b" to "2", "雪" to ""), mapOf("b" to "3", "雪" to ""))
    private val whole = sealed(files.last())

    private fun sealed(file: ByteArray) = file + RecordFormat.seal(file.size.toLong())

    private fun read(bytes: ByteArray) = RecordFormat.read(bytes).records.texts()

    @Test
    fun `the bytes are those of the reference`() {
        assertEquals("roamcast-kt-state 1\n", snapshot.copyOf(20).decodeToString())
        assertEquals(
            "00000006f4f4fd1ddd3bca23818261614131000000001d50b07c00000000",
            sealed(snapshot).toHexString(startIndex = 20),
        )
    }

    @Test
    fun `a file that is cut at any byte keeps its complete commits`() {
        for (size in 0..whole.size) {
            val complete = files.indexOfLast { it.size <= size }
            val cut = whole.copyOf(size)
            if (complete < 0) assertFailsWith<DecodeError> { read(cut) } else assertEquals(states[complete], read(cut))
        }
    }

    @Test
    fun `a flip of any bit before the seal is damage, also in the last commit`() {
        for (bit in 0 until whole.size * 8) {
            val at = bit / 8
            val damaged = whole.copyOf().also { it[at] = (it[at].toInt() xor (1 shl bit % 8)).toByte() }
            if (at < whole.size - HEADER_BYTES) {
                assertFailsWith<DecodeError>("byte $at") { read(damaged) }
            } else {
                assertEquals(states.last(), read(damaged))
            }
        }
    }

    @Test
    fun `a write is dropped whichever half has reached the disk, even if it contains a state file`() {
        val end = files.last().size
        val new = files.last() + RecordFormat.commit(end.toLong(), mapOf("backup" to whole + 1))
        val old = whole.copyOf(new.size)
        for (at in end + Int.SIZE_BYTES until new.size) {
            assertEquals(states.last(), read(new.copyOf(at) + old.copyOfRange(at, new.size)))
            assertEquals(states.last(), read(old.copyOf(at) + new.copyOfRange(at, new.size)))
        }
    }

    @Test
    fun `an old seal in place of a commit is damage`() {
        assertFailsWith<DecodeError> { read(sealed(snapshot).copyInto(whole.copyOf())) }
    }

    @Test
    fun `a mutated file yields a state that was committed, or is refused`() = fuzz {
        unlessRefused { read(mutate(whole)) }?.let { assertContains(states, it) }
    }

    @Test
    fun `a mutated payload with correct checksums is read or refused`() = fuzz(cost = 3) {
        val payload = mutate(Cbor.encode(listOf(listOf("b", byteArrayOf(1)), listOf("a", null))))
        val file = sealed(snapshot + RecordFormat.block(snapshot.size.toLong(), payload))
        unlessRefused { RecordFormat.read(file) }?.let { assertTrue(it.isSealed) }
    }
}
