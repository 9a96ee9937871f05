package roamcast.core

import roamcast.wire.Item
import roamcast.wire.PACK_MESSAGES_MAX

/** Only the packs that never come again accumulate. */
private const val OPEN_MAX = 1000

/**
 * The packs of which the application has been given only some messages.
 *
 * Cursor, resume token and late acknowledgements pass a pack with its last message, so a station replays the whole pack
 * until then. The agent recognises it by its fingerprint, because a resent pack has another id, and continues behind
 * the messages that this process has delivered or that an earlier one has acknowledged.
 */
internal class OpenPacks(state: State) {
    /** By slot, the rank of the last message that this process has acknowledged within a pack. */
    val ackedRanks = mutableListOf<Long>()

    /** By fingerprint, the number of messages that are acknowledged, and of those that need no delivery. */
    private val acked = state.table("packs", { text() }, RecordFormat({ it }, { int(1, PACK_MESSAGES_MAX - 1) }))
    private val given = acked.entries().toMap(LinkedHashMap())

    /** Returns a pack's fingerprint. It implies the count, because a body is valid for only one. */
    fun identify(pack: Item): String {
        val fingerprint = fingerprintOf(pack)
        if (!pack.isPlaceholder) return fingerprint
        val key = withoutChecksum(fingerprint)
        return given.keys.find { withoutChecksum(it) == key } ?: fingerprint
    }

    fun givenOf(entry: Entry): Int = entry.pack?.let(given::get) ?: 0

    fun ackedOf(entry: Entry): Int = entry.pack?.let(acked::get) ?: 0

    fun delivered(entry: Entry) {
        val pack = entry.pack ?: return
        if (entry.behind > 0) given[pack] = entry.count - entry.behind
    }

    fun acknowledged(entry: Entry) {
        val pack = entry.pack ?: return
        if (entry.behind == 0) return forget(pack)
        acked[pack] = entry.count - entry.behind
        ackedRanks.raise(entry.slot, entry.rank)
        if (acked.size > OPEN_MAX) acked.first?.let { forget(it.key) }
    }

    private fun forget(pack: String) {
        acked.delete(pack)
        given.remove(pack)
    }
}
