package roamcast.agent

import roamcast.link.ConnectionListener
import roamcast.link.Links
import roamcast.wire.BODY_BYTES_MAX
import roamcast.wire.Data
import roamcast.wire.DownFrame
import roamcast.wire.Grant
import roamcast.wire.Hello
import roamcast.wire.Item
import roamcast.wire.Kind
import roamcast.wire.LinkOptions
import roamcast.wire.LiveId
import roamcast.wire.LiveMsg
import roamcast.wire.Msg
import roamcast.wire.Ping
import roamcast.wire.Pong
import roamcast.wire.Refused
import roamcast.wire.Station
import roamcast.wire.Uack
import roamcast.wire.UpFrame
import roamcast.wire.VERSION
import roamcast.wire.Welcome
import java.util.concurrent.CopyOnWriteArrayList
import java.util.concurrent.Executor
import kotlin.time.Duration

/** A station for one host. It takes the place of the sockets, and answers within the agent's turn. */
internal class ScriptedStation(private val nanos: () -> Long) {
    private val origin = System.currentTimeMillis() * 1000 - nanos() / 1000
    private val now get() = origin + nanos() / 1000
    private val stream = ArrayList<Item>()
    private val end get() = stream.size.toLong()
    private var session: Connection? = null

    /** Every frame from the agent, and the bodies of its messages without repeats. */
    val frames: MutableList<UpFrame> = CopyOnWriteArrayList()
    val stored: MutableList<String> = CopyOnWriteArrayList()

    @Volatile
    var isSilent = false

    /** With a resume token, a session starts after the last message that was delivered, even if unacknowledged. */
    @Volatile
    var grantsTokens = true

    /** The messages that a PONG reports as waiting, because the window has no room for them. */
    @Volatile
    var withheld = 0

    /** If set, a HELLO with another pass is refused. */
    @Volatile
    var requiredPass: ByteArray? = null

    /** Replaces the next WELCOME. */
    @Volatile
    var nextAnswer: ((Hello) -> DownFrame)? = null

    @Synchronized
    fun mail(vararg texts: String, ttl: Duration? = null) {
        val expires = ttl?.let { now + it.inWholeMicroseconds } ?: 0
        for (text in texts) {
            stream.add(Item(1, end + 1, "bob", 7, end + 1, Kind.MAIL, text.toByteArray(), expires = expires))
            sendStream(end - 1)
        }
    }

    @Synchronized
    fun live(text: String) {
        session?.send(LiveMsg(end, LiveId(now, 1), "bob", 7, Kind.MAIL, "", 60_000_000, now, text.toByteArray()))
    }

    /** Makes the session's connection silent, as a router does that has forgotten it. */
    @Synchronized
    fun forgetConnection() {
        session = null
    }

    fun network(coreThread: Executor): Links = object : Links {
        private val connections = HashMap<Int, Connection>()
        override val isClosing = false

        override fun connect(number: Int, station: Station, listener: ConnectionListener) {
            val connection = Connection { input -> coreThread.execute { if (number in connections) listener.input() } }
            connections[number] = connection
            connection.pass { accepted() }
            connection.pass { established() }
        }

        override fun send(number: Int, frame: UpFrame) {
            connections[number]?.let { receive(it, frame) }
        }

        override fun keep(kept: Collection<Int>, isPolite: Boolean) {
            connections.keys.retainAll(kept.toSet())
        }

        override fun close() = connections.clear()
    }

    private class Connection(val pass: (ConnectionListener.() -> Unit) -> Unit) {
        fun send(frame: DownFrame) = pass { received(frame) }
    }

    @Synchronized
    private fun receive(connection: Connection, frame: UpFrame) {
        frames.add(frame)
        if (isSilent || (frame !is Hello && connection !== session)) return
        when (frame) {
            is Hello if requiredPass?.contentEquals(frame.login) == false -> connection.send(Refused("lapsed", "ended"))

            is Hello -> nextAnswer.also { nextAnswer = null }?.let { connection.send(it(frame)) }
                ?: welcome(connection, frame)

            is Ping -> connection.send(Pong(end, stored.size.toLong(), emptyList(), now, end = end + withheld))

            is Data -> {
                if (frame.number > stored.size) stored.add(frame.body.decodeToString())
                connection.send(Uack(frame.epoch, frame.number, 1, frame.number))
            }

            else -> Unit
        }
    }

    private fun welcome(connection: Connection, hello: Hello) {
        val at = hello.token?.given?.last() ?: maxOf(0, hello.cursor)
        val welcome = Welcome(
            version = VERSION,
            epoch = hello.epoch,
            lastNumber = stored.size.toLong(),
            gap = false,
            at = if (grantsTokens) -1 else at,
            messageBytesMax = BODY_BYTES_MAX,
            windowEntries = 1024,
            stations = AgentRig.ADA.stations,
            passed = emptyList(),
            absent = emptyList(),
            ended = emptyList(),
            reading = now,
            lifetimes = true,
            grant = if (grantsTokens) Grant(listOf(0, at), listOf(0, end), now) else null,
        )
        session = connection
        connection.send(LinkOptions(1L shl 20, runs = true, properties = true))
        connection.send(welcome)
        if (grantsTokens) connection.send(Msg(-1, at, emptyList()))
        sendStream(at)
    }

    private fun sendStream(after: Long) {
        if (after < end) session?.send(Msg(after, end, stream.drop(after.toInt()).map { it.n to it }))
    }
}
