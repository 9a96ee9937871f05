package roamcast.core

import roamcast.wire.MessageId
import roamcast.wire.PACK_MESSAGES_MAX

/** The state of one message of the stream, or of a retained message, without its content. */
internal class Entry(val slot: Int, val n: Long, var size: Int, val isRetained: Boolean = false) {
    /** The session in which it was last received, and its position there. */
    var epoch = 0L
    var position = 0L

    /** Its number among this process's deliveries; 0 until it is delivered. */
    var delivery = 0L
    var isAcked = false

    /** Whether it is passed over without being delivered. */
    var isSkipped = false

    /** Whether it can never be replayed under its id, so that a late acknowledgement is not needed. */
    var isUnrepeatable = isRetained

    /** For the host's own SUB, its sequence number. For a retained message of a wildcard, its owner's number. */
    var number = 0L

    /** Set for a message in a session with a resume token. */
    var fingerprint: String? = null
    var presence: Presence? = null

    /** For a SUB, the retained message that came with it, in its last session or an earlier one. */
    var retainedEntry: Entry? = null

    /** Set for a SUB to a wildcard, and for its retained messages. */
    var transfer: Transfer? = null

    /** The number of messages in its item. */
    var count = 1

    /** For a message of a pack, the pack's fingerprint and the number of later messages. The last stands for it. */
    var pack: String? = null
    var behind = 0

    val id: MessageId get() = MessageId(slot, n)

    /** Its place among the messages of its origin. */
    val rank: Long get() = rankOf(n) - behind

    /** Whether it has been delivered, or needs no delivery. */
    val isPassed: Boolean get() = isAcked || delivery > 0

    /** Whether it is acknowledged, together with any retained message that came with it in this session. */
    val isSettled: Boolean get() = isAcked && retainedEntry.let { it == null || it.isAcked || it.epoch != epoch }

    /** Returns the entry for an earlier message of this pack. Cursor, token and replay never see it. */
    fun part(behind: Int): Entry = Entry(slot, n, 0).also {
        it.epoch = epoch
        it.position = position
        it.count = count
        it.pack = pack
        it.behind = behind
        it.isUnrepeatable = true
    }
}

/** Returns the rank of the last message of entry [n]. */
internal fun rankOf(n: Long): Long = n * PACK_MESSAGES_MAX

internal fun idText(slot: Int, n: Long): String = "$slot/$n"
