package roamcast.agent

import kotlinx.coroutines.CoroutineScope
import kotlinx.coroutines.CoroutineStart
import kotlinx.coroutines.Job
import kotlinx.coroutines.asCoroutineDispatcher
import kotlinx.coroutines.awaitAll
import kotlinx.coroutines.awaitCancellation
import kotlinx.coroutines.delay
import kotlinx.coroutines.launch
import roamcast.wire.Detach
import roamcast.wire.Ping
import java.util.concurrent.Executor
import java.util.concurrent.LinkedBlockingQueue
import kotlin.test.Test
import kotlin.test.assertEquals
import kotlin.test.assertFalse
import kotlin.test.assertIs
import kotlin.test.assertTrue
import kotlin.time.Duration.Companion.milliseconds
import kotlin.time.Duration.Companion.minutes
import kotlin.time.Duration.Companion.seconds

class DrainTest {
    @Test
    fun `a drain handles the backlog, sends the replies and suspends`() = agentTest {
        station.mail("1", "2")
        val agent = open(suspended = true)
        agent.send("bob", "queued")
        assertTrue(agent.drain { agent.reply((it as Message).key, "re ${it.text}") })
        assertEquals(listOf("queued", "re 1", "re 2"), station.stored)
        assertEquals(2, station.frames.filterIsInstance<Ping>().last().cursor)
        assertIs<Detach>(station.frames.last())
        assertEquals(LinkState.OFF, agent.status.value.state)
    }

    @Test
    fun `a push during use leaves the events to the loop and the agent attached`() = agentTest {
        val agent = attached()
        val saved = ArrayList<String>()
        val slowSave = Job()
        begin {
            agent.receive {
                if (it.bodyText == "question") slowSave.join()
                saved.add(it.bodyText)
            }
        }
        station.mail("question", "answer")
        val pushes = listOf(begin { agent.drain { error("the loop reads") } }, begin { agent.catchUp() })
        agent.settle()
        assertTrue(saved.isEmpty() && pushes.all { it.isActive })
        slowSave.complete()
        assertEquals(listOf(true, true), pushes.awaitAll())
        assertEquals(listOf("question", "answer"), saved)
        assertTrue(station.frames.none { it is Detach })
    }

    @Test
    fun `an app that comes to the front during a drain waits for its handler and stays attached`() = agentTest {
        station.mail("1", "2")
        val agent = open(suspended = true)
        val saved = ArrayList<String>()
        val isComplete = agent.drain { event ->
            agent.resume()
            begin { agent.receive { saved.add("loop ${it.bodyText}") } }
            agent.settle()
            saved.add("drain ${event.bodyText}")
        }
        assertTrue(isComplete)
        assertEquals(listOf("drain 1", "loop 2"), saved)
        assertEquals(LinkState.OPEN, agent.status.value.state)
    }

    @Test
    fun `an app that goes to the back during a drain leaves it the link and the events`() = agentTest {
        station.mail("1", "2")
        val agent = attached()
        val loop = begin { agent.receive { awaitCancellation() } }
        val push = begin { agent.backlogTexts() }
        agent.suspend()
        loop.cancel()
        assertEquals(listOf("1", "2"), push.await())
        assertEquals(LinkState.OFF, agent.status.value.state)
    }

    @Test
    fun `two drains never overlap and only the last suspends`() = agentTest {
        station.mail("1", "2", "3")
        val agent = open(suspended = true)
        val steps = StringBuilder()
        val handler: suspend (Event) -> Unit = {
            steps.append("(${it.bodyText}")
            agent.settle()
            steps.append(")")
        }
        assertEquals(listOf(true, true), List(2) { begin { agent.drain(handler = handler) } }.awaitAll())
        assertEquals("(1)(2)(3)", steps.toString())
        assertEquals(1, station.frames.count { it is Detach })
    }

    @Test
    fun `a drain that is cancelled at any point loses nothing and suspends`() = atEveryPoint { point ->
        station.mail("1", "2")
        val agent = open(suspended = true)
        val seen = ArrayList<String>()
        val wasCancelled = cancelAt(point) {
            agent.drain {
                delay(1)
                seen.add(it.bodyText)
            }
        }
        agent.settle()
        assertEquals(LinkState.OFF, agent.status.value.state)
        assertEquals(listOf("1", "2"), seen + agent.backlogTexts())
        wasCancelled
    }

    @Test
    fun `a drain without a station ends by its own timer`() = agentTest {
        station.isSilent = true
        val agent = open(suspended = true)
        assertFalse(agent.drain(20.milliseconds) {})
        assertEquals(LinkState.OFF, agent.status.value.state)
    }

    @Test
    fun `sleep counts towards the timeout, and the running handler still acknowledges`() = agentTest {
        station.mail("1", "2")
        val agent = open(suspended = true)
        assertFalse(agent.drain(10.minutes) { sleep(11.minutes) })
        assertEquals(listOf("2"), agent.backlogTexts())
    }

    @Test
    fun `a drain completes although messages keep arriving`() = agentTest {
        station.mail("first")
        assertTrue(open(suspended = true).drain { station.mail("another") })
    }

    @Test
    fun `a drain does not trust a connection from before the device slept`() = agentTest {
        val agent = attached()
        station.forgetConnection()
        station.mail("1")
        sleep(30.minutes)
        val push = begin { agent.backlogTexts() }
        agent.settle()
        sleep(5.seconds) // the test of the connection times out
        agent.settle()
        assertEquals(listOf("1"), push.await())
    }

    @Test
    fun `a job that replaces a cancelled one completes and suspends`() = agentTest {
        station.mail("1")
        val agent = open(suspended = true)
        val cancelled = begin { agent.catchUp() }.apply { cancel() }
        assertFalse(cancelled.isCompleted)
        val seen = ArrayList<String>()
        val isComplete = agent.drain {
            cancelled.join()
            seen.add(it.bodyText)
        }
        assertTrue(isComplete)
        assertEquals(listOf("1"), seen)
        assertEquals(LinkState.OFF, agent.status.value.state)
        assertEquals(1, station.frames.count { it is Detach })
    }

    @Test
    fun `a cancelled job that outlasts its replacement suspends when it ends`() = agentTest {
        station.mail("1")
        val agent = open(suspended = true)
        val steps = LinkedBlockingQueue<Runnable>()
        val busy = CoroutineScope(Executor(steps::put).asCoroutineDispatcher())
        busy.launch(start = CoroutineStart.UNDISPATCHED) { agent.catchUp() }.cancel()
        assertEquals(listOf("1"), agent.backlogTexts())
        assertEquals(LinkState.OPEN, agent.status.value.state)
        generateSequence(steps::poll).forEach(Runnable::run)
        agent.reaches(LinkState.OFF)
    }

    @Test
    fun `a drain completes across a change of network`() = agentTest {
        station.mail("1", "2")
        val agent = open(suspended = true)
        val seen = ArrayList<String>()
        val isComplete = agent.drain {
            seen.add(it.bodyText)
            agent.networkChanged()
        }
        assertTrue(isComplete)
        assertEquals(listOf("1", "2"), seen)
    }

    @Test
    fun `a drain waits for an event that the loop has had since an earlier session`() = agentTest {
        station.mail("slow")
        val agent = attached()
        val slowSave = Job()
        begin { agent.receive { if (it.bodyText == "slow") slowSave.join() } }
        agent.settle()
        agent.suspend()
        val push = begin { agent.catchUp(10.minutes) }
        repeat(5) { agent.settle() }
        assertTrue(push.isActive)
        slowSave.complete()
        assertTrue(push.await())
    }
}
