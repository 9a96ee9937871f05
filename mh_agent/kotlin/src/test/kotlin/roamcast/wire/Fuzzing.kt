package roamcast.wire

import com.sun.management.ThreadMXBean
import java.lang.management.ManagementFactory
import kotlin.random.Random
import kotlin.test.assertTrue

private val ROUNDS = System.getenv("ROAMCAST_FUZZ_ROUNDS")?.toInt() ?: 3000
private val SEED = System.getenv("ROAMCAST_SEED")?.toLong() ?: 1

/** Loading classes counts too. A length that is trusted would ask for far more. */
private const val ALLOCATED_BYTES_MAX = 32 shl 20
private val THREADS = ManagementFactory.getThreadMXBean() as ThreadMXBean
private val HEADS = listOf("1b", "3b", "5a7f", "5b", "7a7f", "9a7f", "ba7f", "5f", "7f", "9f", "c2", "c482", "d90100")

/** Runs ROAMCAST_FUZZ_ROUNDS rounds divided by [cost], from the seed ROAMCAST_SEED. */
internal fun fuzz(cost: Int = 1, round: Random.() -> Unit) {
    val random = Random(SEED)
    for (number in 0..ROUNDS / cost) {
        runCatching { random.round() }.onFailure { throw AssertionError("round $number of ROAMCAST_SEED=$SEED", it) }
    }
}

/** Returns null for a [DecodeError]. Any other exception, and any large allocation, fails the test. */
internal fun <T> unlessRefused(parse: () -> T): T? {
    val before = THREADS.currentThreadAllocatedBytes
    val result = try {
        parse()
    } catch (_: DecodeError) {
        null
    }
    assertTrue(THREADS.currentThreadAllocatedBytes - before < ALLOCATED_BYTES_MAX, "a large allocation")
    return result
}

/** Changes, inserts, repeats or removes bytes in one place or several. */
internal fun Random.mutate(bytes: ByteArray): ByteArray {
    val at = nextInt(bytes.size + 1)
    val end = if (nextInt(16) == 0) bytes.size else minOf(bytes.size, at + listOf(0, 1, 1, 1, 2, 8).random(this))
    val old = bytes.copyOfRange(at, end)
    val new = when (nextInt(6)) {
        0 -> EMPTY
        1 -> old + old
        2 -> hex(HEADS.random(this))
        3 -> ByteArray(nextInt(9)) { -1 }
        4 -> ByteArray(old.size) { (old[it].toInt() xor (1 shl nextInt(8))).toByte() }
        else -> nextBytes(old.size)
    }
    val mutated = bytes.copyOf(at) + new + bytes.copyOfRange(end, bytes.size)
    return if (nextInt(3) == 0) mutate(mutated) else mutated
}

internal fun Random.split(bytes: ByteArray): List<ByteArray> =
    (List(nextInt(20)) { nextInt(bytes.size + 1) } + 0 + bytes.size).sorted().zipWithNext(bytes::copyOfRange)
