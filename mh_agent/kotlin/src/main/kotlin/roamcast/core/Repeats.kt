package roamcast.core

import roamcast.wire.Item
import roamcast.wire.MessageId
import roamcast.wire.Vector
import roamcast.wire.encodeText
import java.util.zip.CRC32

private const val UNSTABLE_MAX = 1000

/** Returns the text that a message and its resend have in common. */
internal fun fingerprintOf(item: Item): String {
    val checksum = CRC32()
    checksum.update(encodeText(item.topic))
    checksum.update(item.body)
    return "${item.incarnation32}/${item.number}/${checksum.value}/${item.sender}"
}

/** Returns the part of a fingerprint that a placeholder shares with its message. */
internal fun withoutChecksum(fingerprint: String): List<String> =
    fingerprint.split('/').filterIndexed { index, _ -> index != 2 }

/**
 * Drops a message that comes a second time because the station with its only copy was lost.
 *
 * Its sender resends it, and the remaining stations take it for a new one. A host with a resume token therefore
 * remembers each acknowledged message until every station has it. One that a session's station lacks is an orphan.
 */
internal class Repeats(state: State) {
    private val unstable = state.table("unstable", { text() }, ID_FORMAT)
    private var orphans = emptyMap<String, MessageId>()

    /** Starts a session at a station that has delivered [past]. */
    fun open(past: Vector, unacknowledged: List<Entry>) {
        val inHand = unacknowledged.mapNotNull { entry -> entry.fingerprint?.let { it to entry.id } }
        val known = orphans.toList() + unstable.entries() + inHand
        orphans = known.filter { (_, id) -> id.n > past.at(id.slot) }.toMap()
    }

    fun isOrphan(fingerprint: String): Boolean = fingerprint in orphans

    fun acknowledged(entry: Entry) {
        val fingerprint = entry.fingerprint ?: return
        unstable[fingerprint] = entry.id
        unstable.limit(UNSTABLE_MAX)
    }

    /** Forgets the messages that every station has. */
    fun forget(stable: Vector) {
        for ((fingerprint, id) in unstable.entries()) {
            if (id.n <= stable.at(id.slot)) unstable.delete(fingerprint, isLazy = true)
        }
    }
}
