package roamcast.agent

import kotlinx.coroutines.Job
import kotlinx.coroutines.NonCancellable
import kotlinx.coroutines.job
import kotlinx.coroutines.withContext
import org.junit.jupiter.api.io.TempDir
import java.io.File
import java.io.IOException
import kotlin.test.Test
import kotlin.test.assertContains
import kotlin.test.assertEquals
import kotlin.test.assertFailsWith
import kotlin.test.assertFalse
import kotlin.test.assertNotEquals
import kotlin.test.assertTrue

/** Opening and erasing a state on the real file system. */
class DirectoryTest {
    @TempDir
    lateinit var root: File

    private val directory get() = File(root, "state")

    private suspend fun openAs(credential: Credential = AgentRig.ADA) =
        Agent.open(credential, directory, Options(suspended = true))

    private fun holds(text: String) = root.walk().any { it.isFile && text in it.readText(Charsets.ISO_8859_1) }

    @Test
    fun `an opening that is cancelled at any point leaks neither lock nor thread`() {
        val credential = Credential.parse(AgentRig.credentialOf("cancelled"))
        atEveryPoint { point ->
            val wasCancelled = cancelAt(point) { openAs(credential).use { it.send("bob", "hello") } }
            until { Thread.getAllStackTraces().keys.none { it.name == "roamcast-core-cancelled" } }
            assertEquals(LinkState.OFF, openAs(credential).use { it.status.value.state })
            wasCancelled
        }
    }

    @Test
    fun `an opening closes a custom store when it is cancelled or cannot write`() = atEveryPoint { point ->
        store.failure = IOException("full")
        assertFailsWith<StateWriteException> { open() }
        assertFalse(store.isOpen)
        store.failure = null
        cancelAt(point) { open().use {} }.also { assertFalse(store.isOpen) }
    }

    @Test
    fun `an opening waits for an agent that is closing`() = agentTest {
        val first = openAs()
        begin { first.send("bob", "last words") }
        begin { first.close() }
        assertEquals(1, openAs().use { it.status.value.outbox })
    }

    @Test
    fun `a recreated activity gets the state however far the old one had come`() = agentTest {
        for (isOpen in listOf(false, true)) {
            val opened = Job()
            val old = begin {
                openAs().use {
                    opened.complete()
                    it.receive {}
                }
            }
            if (isOpen) opened.join()
            old.cancel()
            assertEquals("ada", openAs().use { it.name })
        }
    }

    @Test
    fun `an opening does not depend on the cleanup of a cancelled user`() = agentTest {
        val first = openAs()
        val cleanup = Job(coroutineContext.job)
        begin { first.use { withContext(NonCancellable) { cleanup.join() } } }.cancel()
        openAs().use { assertEquals(LinkState.CLOSED, first.status.value.state) }
    }

    @Test
    fun `a second agent is refused and the first continues`() = agentTest {
        openAs().use {
            assertFailsWith<StateInUseException> { openAs() }
            assertEquals(ReceiptState.PENDING, it.send("bob", "hello").state)
        }
    }

    @Test
    fun `the next user is refused until the state is erased, and finds nothing of it`() = agentTest {
        val eve = Credential.parse(AgentRig.credentialOf("eve"))
        openAs().use { it.send("bob", "private words") }
        assertContains(assertFailsWith<StateException> { openAs(eve) }.message, "test/ada")
        assertTrue(holds("private words"))
        Agent.erase(directory)
        assertFalse(holds("private words"))
        assertEquals(emptyList(), openAs(eve).use { it.receipts() })
    }

    @Test
    fun `erasing closes the agent and completes wherever its caller is cancelled`() = atEveryPoint { point ->
        val agent = openAs()
        agent.send("bob", "private words")
        val wasCancelled = cancelAt(point + 1) { Agent.erase(directory) }
        assertEquals(LinkState.CLOSED, agent.status.value.state)
        assertFalse(holds("private words"))
        wasCancelled
    }

    @Test
    fun `openings and erasures take effect in their order`() = agentTest {
        val before = begin { openAs() }
        begin { Agent.erase(directory) }
        openAs().use {
            assertEquals(LinkState.CLOSED, before.await().status.value.state)
            assertNotEquals(before.await().status.value.incarnation, it.status.value.incarnation)
        }
    }

    @Test
    fun `an absent or damaged state can be erased`() = agentTest {
        Agent.erase(directory)
        openAs().use { it.send("bob", "hello") }
        directory.walk().filter { it.isFile }.forEach { it.writeText("damaged ".repeat(100)) }
        assertFailsWith<StateException> { openAs() }
        Agent.erase(directory)
        assertEquals(0, openAs().use { it.status.value.outbox })
    }

    @Test
    fun `an unusable credential is refused before a state is created`() = agentTest {
        val otherKey = Options(secretKey = generateKeys().secretKey, suspended = true)
        for (options in listOf(otherKey, Options(route = Route.RELAY, suspended = true))) {
            assertFailsWith<BadCredentialException> { Agent.open(AgentRig.ADA, directory, options) }
        }
        assertFailsWith<BadCredentialException> { Agent.open("<html>", directory) }
        assertFalse(directory.exists())
    }
}
