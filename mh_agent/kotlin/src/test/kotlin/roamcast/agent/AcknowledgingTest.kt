package roamcast.agent

import kotlinx.coroutines.Dispatchers
import kotlinx.coroutines.async
import kotlinx.coroutines.awaitAll
import kotlinx.coroutines.flow.first
import kotlinx.coroutines.flow.take
import kotlinx.coroutines.flow.toList
import roamcast.wire.Cbor
import java.io.IOException
import java.util.concurrent.CopyOnWriteArrayList
import java.util.logging.Handler
import java.util.logging.LogRecord
import kotlin.test.AfterTest
import kotlin.test.BeforeTest
import kotlin.test.Test
import kotlin.test.assertEquals
import kotlin.test.assertFailsWith
import kotlin.test.assertFalse
import kotlin.test.assertIs
import kotlin.test.assertNull
import kotlin.test.assertTrue
import kotlin.time.Duration.Companion.milliseconds
import kotlin.time.Duration.Companion.minutes
import kotlin.time.Duration.Companion.seconds

private const val REMEDY = "call ack() on each event when it is done"

/** Acknowledgements in any order, parked events, and programs that forget `ack`. */
class AcknowledgingTest {
    private val logged = CopyOnWriteArrayList<String>()
    private val handler = object : Handler() {
        override fun publish(record: LogRecord) {
            logged.add("${record.level} ${record.message}")
        }

        override fun flush() = Unit

        override fun close() = Unit
    }

    @BeforeTest
    fun listen() = LOGGER.addHandler(handler)

    @AfterTest
    fun stopListening() = LOGGER.removeHandler(handler)

    private suspend fun Agent.next(count: Int) = events().take(count).toList()

    private fun List<Event>.shown() = map { it.bodyText + if (it.redelivered) " again" else "" }

    private fun AgentRig.format() = Cbor.decode(store.load().getValue("format"))

    @Test
    fun `jobs of a pool acknowledge only their own events, and close names the rest`() = agentTest {
        station.mail("1", "2", "3", "4", "5")
        val agent = attached()
        val events = agent.next(5)
        listOf(4, 0, 2, 2).map { async(Dispatchers.Default) { events[it].ack() } }.awaitAll()
        assertEquals(2 to 0, agent.status.value.run { parked to unacknowledged })
        agent.close()
        val warning = "closed without 2 acknowledgements; $REMEDY; unacknowledged events come again in the next run"
        assertEquals(listOf("WARNING ada: $warning"), logged)
        assertEquals(2L, format())

        station.mail("6")
        val next = open(suspended = true)
        assertEquals(2 to 2, next.status.value.run { parked to inHand })
        assertEquals(listOf("2 again", "4 again", "6"), next.backlog().shown())
        next.close()
        assertEquals(1L, format())
        assertEquals(emptyList(), store.load().keys.filter { it.startsWith("parked") })
    }

    @Test
    fun `an emitted event goes to no other reader, and a drain waits for it`() = agentTest {
        station.mail("in a pool", "next")
        val agent = attached()
        val held = agent.events().first()
        val seen = ArrayList<Event>()
        val drain = begin { agent.drain(10.minutes) { seen.add(it) } }
        agent.status.first { it.parked == 1 }
        agent.settle()
        assertTrue(drain.isActive)
        assertFalse(agent.catchUp(20.milliseconds))
        assertEquals(listOf("WARNING ada: the drain has ended while it waited for 1 acknowledgement; $REMEDY"), logged)
        held.ack()
        assertTrue(drain.await())
        assertEquals(listOf("next"), seen.shown())
    }

    @Test
    fun `a drain without a station says so`() = agentTest {
        station.isSilent = true
        assertFalse(open(suspended = true).catchUp(20.milliseconds))
        assertTrue(logged.single().startsWith("INFO ada: the drain has ended while it waited for a station"))
    }

    @Test
    fun `a failed batch returns without the events that its handler has acknowledged`() = agentTest {
        station.mail("1", "2", "3")
        val agent = attached()
        agent.status.first { it.inHand == 3 }
        assertFailsWith<IOException> {
            agent.receiveMany(3) {
                it[1].ack()
                throw IOException()
            }
        }
        assertEquals(listOf("1 again", "3 again"), agent.backlog().shown())
    }

    @Test
    fun `a list takes one write, a live event none, and another agent's event is refused`() = agentTest {
        val agent = attached()
        station.mail("1", "2", "3")
        station.live("now")
        val events = agent.next(4)
        assertIs<Live>(events[3]).ack()
        assertEquals(3, agent.status.value.unacknowledged)
        val before = store.commits.get()
        agent.ack(events.reversed())
        assertEquals(before + 1, store.commits.get())
        assertEquals(0 to 0, agent.status.value.run { parked to unacknowledged })
        agent.close()
        assertFailsWith<IllegalArgumentException> { open().ack(events) }
    }

    @Test
    fun `a parked message waits for the station's clock, and is dropped if it has expired`() = agentTest {
        station.mail("brief", ttl = 5.minutes)
        station.mail("lasting", "done", ttl = 60.minutes)
        attached().use { it.next(3).last().ack() }
        sleep(6.minutes)
        val agent = open(suspended = true)
        val first = begin { agent.events().first() }
        agent.settle()
        assertTrue(first.isActive)
        agent.resume()
        assertEquals("lasting", first.await().bodyText)
        assertEquals(1, agent.status.value.parked)
    }

    @Test
    fun `the limits of parking stop the delivery, but never an acknowledgement`() {
        for ((count, text) in listOf(1000 to "secret", 42 to "x".repeat(200_000))) {
            agentTest {
                station.mail(*Array(count + 3) { text })
                val agent = attached()
                val events = agent.next(count + 2)
                events.last().ack()
                assertEquals(count + 1, agent.status.value.parked)
                val next = begin { agent.events().first() }
                sleep(31.seconds)
                agent.settle()
                agent.status.first { it.problem?.startsWith("delivery has stopped") == true }
                assertTrue(next.isActive)
                agent.ack(events.take(2))
                next.await()
                assertNull(agent.status.value.problem)
            }
        }
    }

    @Test
    fun `a window that stays full is reported once, without a call by the application`() {
        for ((count, text) in listOf(1024 to "secret", 4 to "x".repeat(200_000), 3 to "x".repeat(262_144))) {
            logged.clear()
            agentTest {
                station.mail(*Array(count) { text })
                val agent = attached()
                val events = agent.next(count)
                station.withheld = 1
                sleep(29.5.seconds)
                agent.settle()
                val problem = "delivery has stopped, and waits for $count acknowledgements; $REMEDY"
                agent.status.first { it.problem == problem }
                agent.settle()
                assertEquals(listOf("WARNING ada: $problem; the oldest is the message bob/7/1"), logged)
                agent.ack(events)
                assertNull(agent.status.value.problem)
            }
        }
    }

    @Test
    fun `a program that forgets ack holds a bounded number of events, however many windows it gets`() = agentTest {
        station.mail(*Array(1024) { "first window" })
        val agent = attached()
        val events = agent.next(1024)
        station.mail(*Array(1001) { "later windows" })
        agent.next(1000)
        val next = begin { agent.events().first() }
        agent.settle()
        assertTrue(next.isActive)
        events.first().ack()
        assertEquals("later windows", next.await().bodyText)
    }

    @Test
    fun `a window with room for the largest message is not reported as full`() = agentTest {
        station.mail(*Array(2) { "x".repeat(140_000) })
        val agent = attached()
        agent.next(2)
        station.withheld = 1
        repeat(2) {
            sleep(31.seconds)
            agent.settle()
        }
        assertNull(agent.status.value.problem)
        assertEquals(emptyList(), logged)
    }

    @Test
    fun `unfinished events that stop nothing are no problem`() = agentTest {
        station.mail(*Array(4) { "x".repeat(200_000) })
        val agent = attached()
        agent.next(4)
        sleep(31.seconds)
        agent.settle()
        assertEquals(emptyList(), logged)
    }
}
