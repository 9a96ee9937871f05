package roamcast.core

import roamcast.wire.Seen

/** The parts of the core that outlive a session. */
internal class Host(val context: Context) {
    val identity = Identity(context)
    val inbox = Inbox(context, identity::isOwn)
    val outbox = Outbox(context)
    val outcomes = Outcomes(context, identity, outbox)
    val liveness = Liveness(context) { inbox.token.isValid }
    val listing = Listing(outbox)

    /** Gives the messages whose lifetime has ended before they could be sent the receipt `expired`. */
    fun expireUnsent() {
        for (number in outbox.expire()) outcomes.fail(number, ReceiptState.EXPIRED)
    }

    /** Answers ASK with the host's own record of its progress, which replaces that of a lost station. */
    fun sendSeen(epoch: Long) = context.send(
        Seen(
            epoch = epoch,
            seen = inbox.cursor.seenPairs,
            ack = outbox.firstUnacked - 1,
            highestSent = outbox.highestSent,
            stored = outcomes.unreplicated.toList(),
        ),
    )
}
