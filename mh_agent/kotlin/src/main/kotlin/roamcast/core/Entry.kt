package roamcast.core

import roamcast.wire.MessageId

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

    val id: MessageId get() = MessageId(slot, n)

    /** Whether it has been delivered, or needs no delivery. */
    val isPassed: Boolean get() = isAcked || delivery > 0

    /** Whether it is acknowledged, together with any retained message that came with it in this session. */
    val isSettled: Boolean get() = isAcked && retainedEntry.let { it == null || it.isAcked || it.epoch != epoch }
}

internal fun idText(slot: Int, n: Long): String = "$slot/$n"
