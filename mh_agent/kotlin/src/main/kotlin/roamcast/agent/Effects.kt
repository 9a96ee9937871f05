package roamcast.agent

import roamcast.core.Effect
import roamcast.core.MS
import roamcast.core.Numbered
import roamcast.core.Outcome
import roamcast.core.Outgoing
import roamcast.link.ConnectionListener
import roamcast.link.Links
import roamcast.wire.DownFrame
import roamcast.wire.Hello
import roamcast.wire.LiveData
import roamcast.core.ReceiptState as CoreState

/** The live messages that one turn may send. */
private const val LIVE_WAITING_MAX = 2048

/** Performs the core's effects on the links and the receipts, and passes the links' input to the core. */
internal class Effects(private val driver: Driver, private val links: Links) {
    private val core = driver.core
    private var liveWaiting = 0

    var liveSent = 0L
        private set
    var liveDropped = 0L
        private set

    val areSocketsClosed: Boolean get() = !links.isClosing

    fun sendLive(message: Outgoing, deadline: Long): ReceiptTracker {
        val outcome = core.sendLive(message, deadline, liveWaiting < LIVE_WAITING_MAX)
        if (outcome.state == CoreState.SENT) {
            liveSent++
            liveWaiting++
        } else {
            liveDropped++
        }
        return driver.receipts.of(outcome)
    }

    fun performOnLinks(effects: List<Effect>) {
        liveWaiting = 0
        for (effect in effects) {
            when (effect) {
                is Effect.Connect -> links.connect(effect.connection, effect.station, Input(effect.connection))
                is Effect.Keep -> links.keep(effect.connections, effect.isPolite)
                is Effect.Send -> send(effect)
                is Effect.Receipt -> if (effect.outcome.state == CoreState.DROPPED) liveDropped++
                is Effect.Renumbered -> Unit
            }
        }
    }

    fun updateReceipts(effects: List<Effect>) {
        driver.receipts.noteOutbox(core.host.outbox.size)
        for (effect in effects) {
            if (effect is Effect.Receipt) driver.receipts.update(effect.outcome)
            if (effect is Effect.Renumbered) driver.receipts.renumber(effect.message, effect.became)
        }
    }

    fun close() = links.close()

    private fun send(effect: Effect.Send) {
        val frame = effect.frame
        // The write of its epoch does not count towards the time for the answer.
        if (frame is Hello && effect.connection == core.context.connection) core.attachment.restartTimeout()
        if (frame is LiveData) sendInTime(effect, frame) else links.send(effect.connection, frame)
    }

    private fun sendInTime(effect: Effect.Send, frame: LiveData) {
        val left = frame.deadline - (driver.now - effect.since) / MS * MS
        if (left > 0) {
            links.send(effect.connection, frame.copy(deadline = left))
        } else {
            liveDropped++
            driver.receipts.update(Outcome(Numbered(0, -frame.tag), CoreState.DROPPED, "expired"))
        }
    }

    private inner class Input(private val connection: Int) : ConnectionListener {
        override fun accepted() = core.attachment.accepted(connection)

        override fun established() = core.established(connection)

        override fun keyRefused() = core.attachment.keyRefused()

        override fun received(frame: DownFrame) = core.receive(connection, frame)

        override fun lost(reason: String) = core.lost(connection, reason)
    }
}
