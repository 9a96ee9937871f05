package roamcast.agent

import roamcast.core.Phase

/**
 * Keeps the link up while the application or any drain wants it, so that neither can disconnect the other.
 *
 * All but [awaitClosedSockets] runs on the core's thread.
 */
internal class LinkDemand(private val driver: Driver) {
    private val core = driver.core
    private var isWanted = false
    private var drains = 0
    private var isGivenUp = false

    fun setWanted(isWanted: Boolean) {
        this.isWanted = isWanted
        if (isWanted) driver.renewal.endPause()
        update()
    }

    fun beginDrain() {
        drains++
        update()
        core.reconnectIfDead()
        driver.renewal.endPause()
    }

    fun endDrain() {
        drains--
        update()
    }

    /** Detaches for good, because the agent is closing. */
    fun giveUp() {
        isGivenUp = true
        update()
    }

    /** Waits until the connections that earlier calls have given up are closed, or the driver has stopped. */
    suspend fun awaitClosedSockets() {
        try {
            driver.call {} // the turn's effects close the connections
            driver.await { if (driver.effects.areSocketsClosed) Unit else null }
        } catch (_: RoamcastException) {
            // A driver that has stopped has no sockets, and its status reports any failure.
        }
    }

    private fun update() {
        when {
            !isGivenUp && (isWanted || drains > 0) -> core.resume()
            core.attachment.phase != Phase.OFF -> core.suspend()
        }
    }
}
