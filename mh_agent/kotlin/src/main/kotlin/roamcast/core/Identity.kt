package roamcast.core

import roamcast.wire.EMPTY
import roamcast.wire.Item

private const val NEWEST = "newest"

/** The host's incarnation: a random 64-bit identity of its state, which is replaced when the state is lost. */
internal class Identity(private val context: Context) {
    private var upperHalf = 0L

    /** The lower half of the incarnation, which is never 0. */
    var incarnation32 = 0L
        private set
    private val proofs = context.state.table("proof", { text() }, RecordFormat<ByteArray>({ it }, { bytes() }))

    init {
        context.state.cell("incarnation", save = { listOf(upperHalf, incarnation32) }) {
            record {
                upperHalf = uint32()
                incarnation32 = long(1, UInt.MAX_VALUE.toLong())
            }
        }
        if (incarnation32 == 0L) draw()
    }

    val incarnation: Long get() = (upperHalf shl Int.SIZE_BITS) or incarnation32

    /** A station's newest statement of how far its log reaches, by which it can tell a rollback from a false claim. */
    val proof: ByteArray get() = proofs[NEWEST] ?: EMPTY

    /** Saves a proof with the next change of the state, which may be one that it supports. */
    fun keepProof(proof: ByteArray) {
        if (proof.isNotEmpty()) proofs.put(NEWEST, proof, isLazy = true)
    }

    fun draw() {
        upperHalf = context.random32()
        incarnation32 = maxOf(context.random32(), 1)
    }

    /** Returns whether this incarnation sent the item. Presence names the host as its sender, but stations send it. */
    fun isOwn(item: Item): Boolean =
        item.incarnation32 == incarnation32 && item.sender == context.name && !item.kind.isPresence
}
