package roamcast.link

import roamcast.wire.Station

/** A way to reach stations: TCP, or one relay. */
internal interface Transport {
    /** libzmq rejects frames that arrive before it has sent READY. A relay holds them, which saves a round trip. */
    val holdsEarlyFrames: Boolean

    /** Starts to connect and to send [opening]. It neither blocks nor throws. */
    fun open(station: Station, opening: ByteArray, listener: PipeListener): Pipe
}

/** A stream of bytes to a station. Any thread may call it, and no call waits for the network. */
internal interface Pipe {
    val queuedBytes: Long

    /** Whether the other end has accepted the connection, or has refused it after reading the opening. */
    val isAnswered: Boolean

    fun write(bytes: ByteArray)

    /** Sends what is queued, and then asks the other end to close. */
    fun finish()

    /** Closes the socket now. */
    fun abort()
}

/** Called on a pipe's own threads, possibly also after [Pipe.abort]. */
internal interface PipeListener {
    fun opened()

    /** The pipe reads nothing more while this blocks. */
    fun received(bytes: ByteArray)

    /** The socket is closed. Only the first call counts. */
    fun ended(problem: String)
}
