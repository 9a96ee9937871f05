package roamcast.core

import roamcast.wire.BODY_BYTES_MAX
import roamcast.wire.DownFrame
import roamcast.wire.Grant
import roamcast.wire.Hello
import roamcast.wire.Item
import roamcast.wire.Kind
import roamcast.wire.MessageId
import roamcast.wire.Msg
import roamcast.wire.Station
import roamcast.wire.Uack
import roamcast.wire.UpFrame
import roamcast.wire.VERSION
import roamcast.wire.Welcome

internal val STATIONS = listOf("north", "south", "east").mapIndexed { slot, id -> Station(id, slot, "tcp://$id:1", id) }

/** A core with its saved records and its clocks. The test plays the station. */
internal class Device(var settings: Settings = Settings(60 * SECOND), private val enrolled: List<Station> = STATIONS) {
    val records = HashMap<String, ByteArray>()
    var wall = 1_800_000_000 * SECOND

    /** Negative, so that both halves of an incarnation have their highest bit set. */
    private var random = -1
    var core = load()
        private set

    val outcomes: Outcomes get() = core.host.outcomes

    fun load(stored: Records = records, owner: String = "anna"): Core {
        val context = Context("anna", settings, State(stored, owner), { random-- }, Clocks(SECOND, wall))
        return Core(context, Enrolment(enrolled, last = 0, publicKey = "key"))
    }

    /** Saves the changes, and returns the frames that the core has sent. */
    fun flush(): List<UpFrame> {
        val (changes, effects) = core.flush()
        for ((name, value) in changes) if (value == null) records.remove(name) else records[name] = value
        return effects.filterIsInstance<Effect.Send>().map { it.frame }
    }

    fun restart() {
        flush()
        core = load()
    }

    fun pass(duration: Long, hasJumped: Boolean = false) {
        wall += duration
        core.setClocks(Clocks(core.context.now + duration, wall), hasJumped)
        core.runTimers()
    }

    fun passToDeadline() = pass(core.nextDeadline - core.context.now)

    fun connect(): Hello {
        core.resume()
        core.established(core.context.connection)
        return flush().filterIsInstance<Hello>().single()
    }

    fun loseConnection() = core.lost(core.context.connection, "the connection was refused")

    fun receive(frame: DownFrame): List<UpFrame> {
        core.receive(core.context.connection, frame)
        return flush()
    }

    fun attach(change: Welcome.() -> Welcome = { this }): List<UpFrame> = receive(welcomeFor(connect()).change())

    fun send(key: String? = null, count: Int = 1, ttl: Long = 0): Core.Submitted =
        core.submitOnce(List(count) { Outgoing(Kind.MAIL, "bob", byteArrayOf(1)) }, ttl, key)

    fun storeUpTo(number: Long) = receive(Uack(core.attachment.epoch, number, slot = 0, n = number))

    fun deliver(item: Item): List<UpFrame> {
        val previous = core.host.inbox.cursor.received
        return receive(Msg(previous, previous + 1, listOf(previous + 1 to item)))
    }

    fun welcomeFor(hello: Hello) = Welcome(
        version = VERSION,
        epoch = hello.epoch,
        lastNumber = hello.firstUnacked - 1,
        gap = false,
        at = -1,
        messageBytesMax = BODY_BYTES_MAX,
        windowEntries = 100,
        stations = STATIONS,
        passed = listOf(MessageId(0, 0)),
        absent = emptyList(),
        ended = emptyList(),
        reading = wall,
        grant = Grant(listOf(0), listOf(0), clock = 0),
        proof = byteArrayOf(7),
        lifetimes = true,
    )
}

internal fun mailItem(n: Long) = Item(slot = 0, n, "bob", incarnation32 = 5, number = n, Kind.MAIL, byteArrayOf(2))
