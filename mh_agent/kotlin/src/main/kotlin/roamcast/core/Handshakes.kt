package roamcast.core

import roamcast.wire.Station

/** TCP, TLS, and the WebSocket's opening. A direct link needs fewer, so its first estimate is somewhat low. */
internal const val ROUND_TRIPS = 3
private const val REDIAL = 5 * SECOND
private const val HANDSHAKE_TIMEOUT = 40 * SECOND

internal class Handshake(val connection: Int, val station: Station, val started: Long) {
    /** Null until the connection is established. */
    var duration: Long? = null

    /** Whether the station's machine or a relay has accepted the socket. */
    var isAccepted = false

    val isEstablished: Boolean get() = duration != null
}

/**
 * Connections that the agent has opened and not yet used.
 *
 * For its first seconds a slow link looks like a dead station. The agent therefore moves on to the next station, leaves
 * the earlier handshake running, and uses the connection that is established first.
 */
internal class Handshakes(private val context: Context) {
    /** Oldest first. */
    var unused = emptyList<Handshake>()
        private set
    private var opened = 0
    private var lastDuration = 0L

    fun find(connection: Int): Handshake? = unused.find { it.connection == connection }

    /**
     * Returns a recent connection to [station], or a new one if the others may have been lost in an outage. An accepted
     * one is reused for longer: its station is probably busy, and each new one would add to that.
     */
    fun reuseOrOpen(station: Station): Handshake {
        val acceptedReuse = HANDSHAKE_TIMEOUT / 2
        val redial = (2 * lastDuration).coerceIn(REDIAL, acceptedReuse)
        val recent = unused.find { it.station == station && it.age < (if (it.isAccepted) acceptedReuse else redial) }
        return recent ?: open(station)
    }

    fun open(station: Station): Handshake {
        val handshake = Handshake(++opened, station, context.now)
        unused += handshake
        context.emit(Effect.Connect(handshake.connection, station))
        return handshake
    }

    fun complete(handshake: Handshake) {
        lastDuration = handshake.age
        handshake.duration = lastDuration
    }

    /** Gives up the connections that are too old. */
    fun expire() = keep { it.age < HANDSHAKE_TIMEOUT }

    /** Gives up the connections that are too old, and returns an established one, if any. */
    fun ready(): Handshake? {
        expire()
        return unused.find { it.isEstablished }
    }

    fun keep(isKept: (Handshake) -> Boolean) {
        unused = unused.filter(isKept)
    }

    private val Handshake.age get() = context.now - started
}
