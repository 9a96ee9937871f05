package roamcast.link

import roamcast.wire.DecodeError
import roamcast.wire.KeyPair
import roamcast.wire.Station
import roamcast.wire.UpFrame
import java.util.concurrent.Executor
import java.util.concurrent.Future

/** The head start of a transport over the next one, unless it fails sooner. */
private const val HEAD_START_MS = 1000L

/** An upper bound for the addressee, numbers and encryption of one message. */
private const val FRAME_OVERHEAD_BYTES = 1024L
private const val LIVE_BURST_BYTES = 16L shl 20

/** The core sends its whole outbox at once. Twice its size allows for fragments, and for expired messages. */
internal fun queuedBytesMaxFor(outboxEntries: Int, outboxBytes: Int): Long =
    2L * outboxBytes + outboxEntries * FRAME_OVERHEAD_BYTES + LIVE_BURST_BYTES

/**
 * Links over sockets. Each connection is a race among the [transports], which the first completed handshake wins.
 *
 * A connection fails if more than [queuedBytesMax] wait for its socket.
 */
internal class SocketLinks(
    keys: KeyPair,
    /** The last winner comes first. */
    private var transports: List<Transport>,
    private val coreThread: Executor,
    queuedBytesMax: Long,
) : Links {
    private val dialer = Dialer(keys, coreThread, queuedBytesMax)
    private val races = HashMap<Int, Race>()
    private val closing = HashSet<Connection>()

    override val isClosing get() = closing.isNotEmpty()

    override fun connect(number: Int, station: Station, listener: ConnectionListener) {
        val race = Race(station, listener)
        races[number] = race
        coreThread.execute(race::dialNext)
    }

    override fun send(number: Int, frame: UpFrame) {
        races[number]?.winner?.send(frame)
    }

    override fun keep(kept: Collection<Int>, isPolite: Boolean) {
        for (number in races.keys.filter { it !in kept }) races.remove(number)?.close(isPolite)
    }

    override fun close() {
        keep(emptyList())
        dialer.close()
        closing.forEach { it.closed.join() }
        closing.clear()
    }

    private fun release(connection: Connection, isPolite: Boolean) {
        connection.close(isPolite)
        closing.add(connection)
        connection.closed.thenRun { coreThread.execute { closing.remove(connection) } }
    }

    private inner class Race(private val station: Station, private val listener: ConnectionListener) {
        var winner: Connection? = null
            private set
        private val untried = ArrayDeque(transports)
        private val running = HashSet<Connection>()
        private var headStart: Future<*>? = null

        fun dialNext() {
            headStart?.cancel(false)
            val transport = untried.removeFirstOrNull() ?: return
            try {
                running.add(Runner(transport).connection)
            } catch (error: DecodeError) {
                return listener.lost(error.message)
            }
            if (untried.isNotEmpty()) headStart = LinkThreads.after(HEAD_START_MS) { coreThread.execute(::dialNext) }
        }

        fun close(isPolite: Boolean) {
            headStart?.cancel(false)
            untried.clear()
            running.forEach { release(it, isPolite) }
            running.clear()
        }

        private inner class Runner(private val transport: Transport) : ConnectionListener by listener {
            val connection = Connection(dialer, transport, station, this)

            override fun established() {
                running.remove(connection)
                close(isPolite = false)
                running.add(connection)
                winner = connection
                transports = (listOf(transport) + transports).distinct()
                listener.established()
            }

            override fun lost(reason: String) {
                running.remove(connection)
                if (running.isEmpty() && untried.isEmpty()) listener.lost(reason) else dialNext()
            }
        }
    }
}
