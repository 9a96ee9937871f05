package roamcast.agent

import kotlinx.coroutines.CompletableDeferred
import kotlinx.coroutines.Job
import kotlinx.coroutines.awaitCancellation
import kotlinx.coroutines.channels.Channel
import kotlinx.coroutines.currentCoroutineContext
import kotlinx.coroutines.flow.first
import kotlinx.coroutines.job
import kotlinx.coroutines.withTimeout
import roamcast.core.Clocks
import roamcast.core.NEVER
import roamcast.core.SECOND
import roamcast.wire.EMPTY
import roamcast.wire.Hello
import roamcast.wire.Ping
import java.io.IOException
import java.nio.ByteBuffer
import kotlin.random.Random
import kotlin.test.Test
import kotlin.test.assertContains
import kotlin.test.assertContentEquals
import kotlin.test.assertEquals
import kotlin.test.assertFailsWith
import kotlin.test.assertFalse
import kotlin.test.assertNull
import kotlin.test.assertTrue
import kotlin.time.Duration.Companion.minutes
import kotlin.time.Duration.Companion.seconds

private const val HOUR = 3600L

private fun passOf(issued: Long, until: Long): ByteArray =
    ByteBuffer.allocate(82).putShort(1).putLong(issued).putLong(until).put(Random.nextBytes(64)).array()

private fun newPass(age: Long = 0) = (System.currentTimeMillis() / 1000 - age).let { passOf(it, it + HOUR) }

private fun textWith(login: ByteArray) =
    (if (login.isEmpty()) "" else "pass = \"${login.toHexString()}\"\n") + AgentRig.ADA_TEXT

private fun credentialWith(login: ByteArray) = Credential.parse(textWith(login))

/** A callback that waits for the test to supply each result. */
private class Backend {
    val calls = Channel<CompletableDeferred<suspend () -> Credential>>(Channel.UNLIMITED)

    suspend fun fetch(): Credential = CompletableDeferred<suspend () -> Credential>().also { calls.send(it) }.await()()

    suspend fun answer(result: suspend () -> Credential) = calls.receive().complete(result)
}

private suspend fun Agent.shows(text: String) = status.first { text in it.problem.orEmpty() }

class RenewalTest {
    private val backend = Backend()

    @Test
    fun `renew keeps the session, and refuses another group, host or key`() = agentTest {
        val agent = attached()
        val login = newPass()
        val text = textWith(login).lines().filterNot { it.startsWith("secret") }.joinToString("\n")
        val wrong = mapOf(
            text.replace("\"test\"", "\"other\"") to "for the group other, not test",
            text.replace("\"ada\"", "\"bob\"") to "for the host bob, not ada",
            text.replace(AgentRig.ADA.publicKey, generateKeys().publicKey) to "for another key",
            text.replace(login.toHexString(), "00") to "pass must be",
        )
        for ((credential, error) in wrong) {
            assertContains(assertFailsWith<BadCredentialException> { agent.renew(credential) }.message, error)
        }
        agent.renew(AgentRig.ADA)
        repeat(2) { agent.renew(text) }
        val sent = station.frames.filterIsInstance<Ping>().map { it.login }.filter { it.isNotEmpty() }
        assertContentEquals(login, sent.single())
        assertEquals(1, station.frames.count { it is Hello })
    }

    @Test
    fun `a lapse names its remedy, and sends wait in the outbox`() = agentTest {
        val login = newPass().also { station.requiredPass = it }
        val agent = open()
        assertTrue(agent.shows("renew()").lapsed)
        val receipt = agent.send("bob", "kept")
        agent.renew(credentialWith(login))
        assertEquals(ReceiptState.STORED, receipt.await())
        assertFalse(agent.status.value.lapsed)
    }

    @Test
    fun `each kind of failed call shows, and is repeated`() = agentTest {
        val expired = newPass()
        val login = newPass().also { station.requiredPass = it }
        val agent = open(credential = credentialWith(expired), renew = backend::fetch)
        val failures = mapOf<String, suspend () -> Credential>(
            "no route" to { throw IOException("no route") },
            "Timeout" to { withTimeout(1) { awaitCancellation() } },
            "NotImplementedError" to { TODO() },
            "without a pass" to { credentialWith(EMPTY) },
            "the current pass" to { credentialWith(expired) },
            "for the host bob" to { Credential.parse(AgentRig.credentialOf("bob")) },
        )
        for ((problem, failure) in failures) {
            backend.answer(failure)
            assertFalse(agent.shows(problem).signInRequired)
            agent.networkChanged()
        }
        backend.answer { credentialWith(login) }
        assertNull(agent.reaches(LinkState.OPEN).problem)
    }

    @Test
    fun `after a required sign-in, the agent asks again only minutes later`() = agentTest {
        val login = newPass().also { station.requiredPass = it }
        val agent = open(renew = backend::fetch)
        backend.answer { throw SignInRequiredException() }
        assertTrue(agent.shows("sign in again").signInRequired)
        sleep(3.minutes)
        agent.settle()
        assertTrue(backend.calls.tryReceive().isFailure)
        sleep(7.minutes)
        agent.settle()
        backend.answer { credentialWith(login) }
        assertFalse(agent.reaches(LinkState.OPEN).signInRequired)
    }

    @Test
    fun `a refusal of the old token does not undo a sign-in`() = agentTest {
        val login = newPass().also { station.requiredPass = it }
        val agent = open(renew = backend::fetch)
        val call = backend.calls.receive()
        agent.renew(credentialWith(login))
        agent.settle()
        val refused = CompletableDeferred<Job>()
        call.complete {
            refused.complete(currentCoroutineContext().job)
            throw SignInRequiredException()
        }
        refused.await().join()
        agent.settle()
        assertFalse(agent.status.value.signInRequired)
    }

    @Test
    fun `a suspended agent makes no call, and its drain renews first`() = agentTest {
        val login = newPass().also { station.requiredPass = it }
        station.mail("waiting")
        val agent = open(suspended = true, credential = credentialWith(newPass(age = HOUR)), renew = backend::fetch)
        agent.settle()
        assertTrue(backend.calls.tryReceive().isFailure)
        val backlog = begin { agent.backlogTexts() }
        backend.answer { credentialWith(login) }
        assertEquals(listOf("waiting"), backlog.await())
    }

    @Test
    fun `a hanging call is given up for another, which close cancels`() = agentTest {
        val agent = open(credential = credentialWith(newPass(age = HOUR)), renew = backend::fetch)
        repeat(2) { round ->
            val (started, cancelled) = Job() to Job()
            backend.answer {
                try {
                    started.complete()
                    awaitCancellation()
                } finally {
                    cancelled.complete()
                }
            }
            started.join()
            if (round == 0) {
                sleep(31.seconds)
                agent.networkChanged()
                agent.shows("has not returned")
            } else {
                agent.close()
            }
            cancelled.join()
        }
    }
}

class RenewalScheduleTest {
    private val issued = 1_800_000_000L
    private val start = 1000 * SECOND

    /** Returns the seconds between 12 calls, each of which brings the pass that [fetch] makes at that Unix time. */
    private fun pauses(isLapsed: Boolean, fetch: (Long) -> ByteArray): List<Double> {
        val schedule = RenewalSchedule { most -> most }
        schedule.savedPass(passOf(issued - 2, issued), Clocks(start, issued * SECOND))
        var now = start
        val times = List(12) {
            now = maxOf(now, schedule.nextCall(isLapsed))
            schedule.callStarted(isLapsed)
            schedule.callEnded(now, needsSignIn = false)
            schedule.newPass(fetch(issued + (now - start) / SECOND), now)
            now
        }
        return times.zipWithNext { earlier, later -> (later - earlier).toDouble() / SECOND }
    }

    @Test
    fun `good passes are renewed at half their lifetime`() {
        for (lifetime in listOf(2, HOUR, 8000 * 365 * 24 * HOUR / 12)) {
            assertEquals(List(11) { lifetime / 2.0 }, pauses(isLapsed = false) { passOf(it, it + lifetime) })
        }
    }

    @Test
    fun `useless passes cause a capped back-off`() {
        val doubling = listOf(0.5, 1.0, 2.0, 4.0, 8.0, 16.0, 32.0, 60.0, 60.0, 60.0, 60.0)
        assertEquals(doubling, pauses(isLapsed = true) { passOf(it, it + HOUR) })
        assertEquals(doubling, pauses(isLapsed = false) { passOf(it, issued) })
        assertEquals(doubling, pauses(isLapsed = false) { passOf(it, it) })
    }

    @Test
    fun `a saved pass waits for its middle, and at most half its lifetime`() {
        for ((clock, wait) in mapOf(600L to 1200L, 168 * HOUR to 0L, -168 * HOUR to 1800L)) {
            val schedule = RenewalSchedule { it }
            schedule.savedPass(passOf(issued, issued + HOUR), Clocks(start, (issued + clock) * SECOND))
            assertEquals(start + wait * SECOND, schedule.nextCall(isLapsed = false))
        }
    }

    @Test
    fun `the longest lifetime does not overflow`() {
        val schedule = RenewalSchedule { it }
        schedule.savedPass(passOf(issued, -1), Clocks(start, issued * SECOND))
        assertTrue(schedule.nextCall(isLapsed = false) in 10_000 * 365 * 24 * HOUR * SECOND..NEVER)
    }
}
