// What the agent tells an application that does not acknowledge its events. No text quotes a body.

package roamcast.agent

import roamcast.core.Core
import roamcast.core.Delivery
import java.util.logging.Level
import java.util.logging.Logger

internal val LOGGER: Logger = Logger.getLogger("roamcast")

internal fun Core.log(level: Level, text: String) = LOGGER.log(level, "${context.name}: $text")

internal val Core.blockedProblem: String?
    get() = if (acknowledgements.isBlocked) {
        "delivery has stopped, and waits for ${missing(
            acknowledgements.held,
        )}"
    } else {
        null
    }

internal fun missing(count: Int): String =
    "$count acknowledgement${if (count == 1) "" else "s"}; call ack() on each event when it is done"

/** Only the core's thread uses this. */
internal class Reminders(private val core: Core) {
    private var wasBlocked = false

    /** Logs a stopped delivery once. */
    fun update() {
        val problem = core.blockedProblem
        if (problem != null && !wasBlocked) core.log(Level.WARNING, "$problem; the oldest is $oldest")
        wasBlocked = problem != null
    }

    fun closed() {
        val held = core.acknowledgements.held
        if (held == 0) return
        core.log(Level.WARNING, "closed without ${missing(held)}; unacknowledged events come again in the next run")
    }

    private val oldest: String
        get() = when (val delivery = core.acknowledgements.oldest) {
            is Delivery.OfItem -> with(delivery.item) {
                when {
                    kind.isSubscription -> "a subscription event"
                    kind.isPresence -> "a presence event"
                    else -> "the message $sender/$incarnation32/$number"
                }
            }

            else -> "the event \"${(delivery as? Delivery.OfNotice)?.notice?.type?.code}\""
        }
}
