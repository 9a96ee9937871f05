package roamcast.link

import roamcast.wire.DownFrame
import roamcast.wire.Station
import roamcast.wire.UpFrame

/** The core's numbered connections. Only the core's thread calls this, and only [close] blocks. */
internal interface Links {
    /** Whether a connection that was given up still has a socket. The core's thread gets a task when one closes. */
    val isClosing: Boolean

    fun connect(number: Int, station: Station, listener: ConnectionListener)

    /** Queues [frame], if the connection is established. */
    fun send(number: Int, frame: UpFrame)

    /** Closes all connections except [kept]. If [isPolite], their queued frames first get a second to leave. */
    fun keep(kept: Collection<Int>, isPolite: Boolean = false)

    /** Closes all connections, and waits for the sockets, including those that are closing politely. */
    fun close()
}

/** Called in tasks of the core's thread, never from within a call of [Links], and not after the connection's close. */
internal interface ConnectionListener {
    /** The station has accepted the TCP connection, or the relay the WebSocket. */
    fun accepted()

    /** The station has proved its key, and frames may be sent. */
    fun established()

    /** The station has refused this host's key. [lost] follows. */
    fun keyRefused()

    fun received(frame: DownFrame)

    /** The last call. */
    fun lost(reason: String)
}
