package roamcast.agent

import kotlinx.coroutines.Dispatchers
import kotlinx.coroutines.Job
import kotlinx.coroutines.awaitCancellation
import kotlinx.coroutines.cancelAndJoin
import kotlinx.coroutines.channels.Channel
import kotlinx.coroutines.delay
import kotlinx.coroutines.flow.buffer
import kotlinx.coroutines.flow.first
import kotlinx.coroutines.flow.flowOn
import kotlinx.coroutines.flow.take
import kotlinx.coroutines.flow.toList
import kotlinx.coroutines.withContext
import roamcast.wire.Refused
import java.io.IOException
import kotlin.test.Test
import kotlin.test.assertEquals
import kotlin.test.assertFailsWith
import kotlin.test.assertFalse
import kotlin.test.assertIs
import kotlin.test.assertSame
import kotlin.test.assertTrue
import kotlin.time.Duration.Companion.minutes

class ReceivingTest {
    @Test
    fun `a reader that is cancelled at any point loses no event`() = atEveryPoint { point ->
        station.mail("1", "2", "3")
        val agent = attached()
        val seen = ArrayList<Event>()
        val wasCancelled = cancelAt(point) {
            runCatching {
                agent.receive {
                    delay(1)
                    if (it.bodyText == "3") error("enough")
                    seen.add(it)
                }
            }
        }
        assertEquals(listOf("1", "2", "3"), (seen + agent.backlog()).map { it.bodyText })
        wasCancelled
    }

    @Test
    fun `an event whose reader is cancelled during its write is new to the next reader`() = agentTest {
        station.mail("1", "2")
        val agent = attached()
        agent.status.first { it.inHand == 2 }
        store.hold()
        val reader = begin { agent.receive { error("the event is not durable yet") } }
        until { store.isWriting }
        reader.cancelAndJoin()
        store.release()
        assertEquals(listOf("1" to false, "2" to false), agent.backlog().map { it.bodyText to it.redelivered })
    }

    @Test
    fun `a handler that throws gets its unchanged event again before later ones`() = agentTest {
        station.mail("1", "2", "3")
        val agent = attached()
        assertFailsWith<IOException> {
            agent.receive {
                (it as Message).body.fill(0)
                assertSame(it.text, it.text)
                if (it.text == "2") throw IOException()
            }
        }
        assertEquals(listOf("2" to true, "3" to false), agent.backlog().map { it.bodyText to it.redelivered })
    }

    @Test
    fun `a handler that swallows its cancellation acknowledges nothing`() = agentTest {
        station.mail("1")
        val agent = attached()
        val entered = Job()
        val reader = begin {
            agent.receive {
                entered.complete()
                runCatching { awaitCancellation() }
            }
        }
        entered.join()
        reader.cancelAndJoin()
        assertEquals(listOf("1"), agent.backlogTexts())
    }

    @Test
    fun `a second reader gets nothing until the first has ended`() = agentTest {
        val agent = attached()
        val seen = Channel<String>(Channel.UNLIMITED)
        val first = begin { agent.receive { seen.send("first ${it.bodyText}") } }
        begin { agent.receive { seen.send("second ${it.bodyText}") } }
        station.mail("1", "2", "3")
        assertEquals(listOf("first 1", "first 2", "first 3"), List(3) { seen.receive() })
        first.cancelAndJoin()
        station.mail("4")
        assertEquals("second 4", seen.receive())
    }

    @Test
    fun `a flow acknowledges nothing that its operators have buffered`() = agentTest {
        station.mail("1", "2", "3", "4")
        val agent = attached()
        val events = agent.events().buffer().flowOn(Dispatchers.Default).take(3).toList()
        events[1].ack()
        events[0].ack()
        agent.close()
        assertFailsWith<AgentClosedException> { events[2].ack() }
        assertEquals(listOf("3", "4"), open().backlogTexts())
    }

    @Test
    fun `a batch is acknowledged or returned as a whole`() = agentTest {
        station.mail("1", "2", "3", "4", "5")
        val agent = attached()
        agent.status.first { it.inHand == 5 }
        val batches = ArrayList<String>()
        assertFailsWith<IOException> {
            agent.receiveMany(2) { events ->
                batches.add(events.joinToString("") { it.bodyText })
                if (batches.size == 2) throw IOException()
            }
        }
        assertEquals(listOf("12", "34"), batches)
        assertEquals(listOf("3", "4", "5"), agent.backlogTexts())
    }

    @Test
    fun `a returned message that has expired is skipped and acknowledged in its turn`() = agentTest {
        station.mail("1")
        station.mail("2", ttl = 5.minutes)
        val agent = attached()
        agent.status.first { it.inHand == 2 }
        assertFailsWith<IOException> { agent.receiveMany(2) { throw IOException() } }
        sleep(6.minutes)
        assertEquals(listOf("1"), agent.backlogTexts())
        assertEquals(0, agent.status.value.unacknowledged)
    }

    @Test
    fun `a live message is not given twice`() = agentTest {
        val agent = attached()
        station.live("now")
        station.mail("1")
        assertFailsWith<IOException> { agent.receive { throw IOException(assertIs<Live>(it).text) } }
        assertEquals(listOf("1"), agent.backlogTexts())
    }

    @Test
    fun `a returned event is not doubled by a new session`() = agentTest {
        station.mail("1", "2")
        val agent = attached()
        assertFailsWith<IOException> { agent.receive { throw IOException() } }
        agent.suspend()
        assertEquals(listOf("1", "2"), agent.backlogTexts())
    }

    @Test
    fun `a handler cannot wait for itself`() = agentTest {
        station.mail("1")
        val agent = attached()
        assertFailsWith<IllegalStateException> { agent.receive { agent.receive {} } }
        assertFailsWith<IllegalStateException> { agent.receive { withContext(Dispatchers.IO) { agent.catchUp() } } }
        assertFailsWith<IllegalStateException> { agent.drain { agent.events().first() } }
    }

    @Test
    fun `a revoked key ends every wait and shows in the status`() = agentTest {
        val agent = open(suspended = true)
        val receipt = agent.send("bob", "hello")
        val flushing = begin { agent.flush() }
        station.nextAnswer = { Refused("revoked", "the key is revoked") }
        agent.resume()
        assertEquals(EndReason.REVOKED, assertFailsWith<AgentEndedException> { agent.receive {} }.reason)
        assertFailsWith<AgentEndedException> { agent.catchUp() }
        assertFalse(flushing.await())
        assertEquals(ReceiptState.PENDING, receipt.await())
        assertTrue(agent.status.value.keyRefused)
    }

    @Test
    fun `events that expire on their way to a reader are skipped`() {
        val readers = listOf<suspend Agent.(Channel<Event>) -> Unit>(
            { seen -> receive(seen::send) },
            { seen -> receiveMany(10) { events -> events.forEach { seen.send(it) } } },
            { seen -> events().collect(seen::send) },
        )
        for (read in readers) {
            agentTest {
                val agent = attached()
                station.mail("stale", ttl = 5.minutes)
                station.live("stale too")
                station.mail("fresh", ttl = 60.minutes)
                station.mail("stale at the end", ttl = 5.minutes)
                agent.settle()
                store.hold()
                val seen = Channel<Event>(Channel.UNLIMITED)
                begin { agent.read(seen) }
                until { store.isWriting }
                sleep(6.minutes)
                store.release()
                val event = seen.receive()
                assertEquals("fresh", event.bodyText)
                event.ack()
                assertTrue(agent.catchUp(10.minutes))
                assertTrue(seen.tryReceive().isFailure)
                assertEquals(1, agent.status.value.live.expired)
            }
        }
    }
}
