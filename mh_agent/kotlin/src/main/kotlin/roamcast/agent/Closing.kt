package roamcast.agent

import kotlinx.coroutines.CoroutineScope
import kotlinx.coroutines.CoroutineStart
import kotlinx.coroutines.Dispatchers
import kotlinx.coroutines.Job
import kotlinx.coroutines.launch
import roamcast.core.Phase
import kotlin.time.Duration
import kotlin.time.Duration.Companion.days
import kotlin.time.Duration.Companion.seconds

private val USUAL_TIMEOUT = 5.seconds

/** Closes an agent. Each request has a coroutine that no caller can cancel, and the shortest timeout applies. */
internal class Closing(private val driver: Driver, private val receiver: Receiver, private val link: LinkDemand) {
    @Volatile
    private var isRequested = false

    /** The coroutine that is in [Agent.use]. */
    @Volatile
    var user: Job? = null

    /** Whether the agent will release its state without a further request. */
    val isUnderWay: Boolean get() = isRequested || driver.isStopped || user?.isCancelled == true

    suspend fun close(timeout: Duration?) {
        val awaitsHandler = !receiver.isInHandler()
        isRequested = true
        CoroutineScope(Dispatchers.IO).launch(start = CoroutineStart.UNDISPATCHED) {
            try {
                finishWork(timeout, awaitsHandler)
                driver.post(link::giveUp)
                link.awaitClosedSockets()
            } catch (_: RoamcastException) {
                // The driver has already stopped, and its status reports any failure.
            } finally {
                driver.post { if (!receiver.isHandling) driver.reminders.closed() }
                driver.stop()
            }
        }
        awaitRelease()
    }

    suspend fun awaitRelease() = awaitCore { driver.released.join() }

    fun onRelease(action: () -> Unit) {
        driver.released.invokeOnCompletion { action() }
    }

    private suspend fun finishWork(timeout: Duration?, awaitsHandler: Boolean) {
        val deadline = driver.call {
            receiver.isClosing = true
            driver.now + minOf(timeout ?: USUAL_TIMEOUT, 3650.days).inWholeMicroseconds
        }
        driver.await(watchesEffects = true) {
            val isBusy = (awaitsHandler && receiver.isHandling) || isSending(outlastsPauses = timeout != null)
            if (isBusy && !driver.hasReached(deadline)) null else Unit
        }
    }

    private fun isSending(outlastsPauses: Boolean) = driver.core.host.outbox.size > 0 &&
        when (driver.core.attachment.phase) {
            Phase.OFF, Phase.ENDED -> false
            Phase.PAUSED -> outlastsPauses
            Phase.ATTACHING, Phase.OPEN -> true
        }
}
