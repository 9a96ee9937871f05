package roamcast.agent

import kotlinx.coroutines.CoroutineScope
import kotlinx.coroutines.CoroutineStart
import kotlinx.coroutines.async
import kotlinx.coroutines.awaitAll
import kotlinx.coroutines.cancelAndJoin
import kotlinx.coroutines.cancelChildren
import kotlinx.coroutines.delay
import kotlinx.coroutines.flow.first
import kotlinx.coroutines.job
import kotlinx.coroutines.launch
import kotlinx.coroutines.runBlocking
import kotlinx.coroutines.withTimeout
import okhttp3.OkHttpClient
import org.junit.jupiter.api.Tag
import org.junit.jupiter.api.io.TempDir
import java.io.File
import java.util.concurrent.atomic.AtomicInteger
import kotlin.test.Test
import kotlin.test.assertEquals
import kotlin.test.assertFailsWith
import kotlin.test.assertFalse
import kotlin.test.assertIs
import kotlin.test.assertNotEquals
import kotlin.test.assertNotNull
import kotlin.test.assertTrue
import kotlin.time.Duration
import kotlin.time.Duration.Companion.minutes
import kotlin.time.Duration.Companion.seconds

/** The public interface against real stations and a relay, which tests/integration/kotlin/test_agent.py starts. */
@Tag("station")
class StationTest {
    @TempDir
    lateinit var root: File

    private val agents = ArrayList<Agent>()

    private fun stationTest(test: suspend CoroutineScope.() -> Unit): Unit = runBlocking {
        try {
            withTimeout(120.seconds) {
                test()
                coroutineContext.cancelChildren()
            }
        } finally {
            agents.forEach { it.close(Duration.ZERO) }
        }
    }

    private suspend fun open(name: String, options: Options = Options(route = Route.DIRECT), state: String = name) =
        Agent.open(File(System.getenv("CREDENTIALS"), name).readText(), File(root, state), options).also(agents::add)

    private suspend fun Agent.next() = events().first().also { it.ack() }

    private suspend fun Agent.mail(host: String, texts: List<String>) {
        sendMany(host, texts.map { it.toByteArray() })
        assertTrue(flush())
    }

    @Test
    fun `a request through the app's client and the relay gets a reply from a direct host`() = stationTest {
        val requests = AtomicInteger()
        val client = OkHttpClient.Builder().addInterceptor {
            requests.incrementAndGet()
            it.proceed(it.request())
        }.build()
        val server = open("server", Options(route = Route.DIRECT, httpClient = client))
        server.reaches(LinkState.OPEN)
        assertEquals(0, requests.get())
        val asker = open("asker", Options(httpClient = client))
        val receipt = asker.send("server", "où?", mapOf("kind" to "job"), ttl = 10.minutes)
        val request = assertIs<Message>(server.next())
        assertEquals(listOf("où?", "job", receipt.key), listOf(request.text, request.headers["kind"], request.key))
        assertTrue(assertNotNull(request.expiresAt) > assertNotNull(request.time))
        server.reply(request.key, "ici")
        assertEquals(receipt.key, assertIs<Message>(asker.next()).inReplyTo)
        assertEquals(ReceiptState.REFUSED, asker.send("nobody", "").await())
        asker.close()
        assertTrue(requests.get() > 0)
        assertFalse(client.dispatcher.executorService.isShutdown)
    }

    @Test
    fun `topics bring retained messages, live messages and presence`() = stationTest {
        val (van, map) = listOf(open("van"), open("map"))
        van.publish("pos", "depot", retain = true).await()
        map.subscribe("pos")
        assertEquals(SubscriptionState.SUBSCRIBED, assertIs<Subscription>(map.next()).state)
        assertEquals("depot" to true, assertIs<Message>(map.next()).run { text to retained })
        val positions = launch {
            while (true) {
                van.publish("pos", "road", deadline = 1.minutes)
                delay(100)
            }
        }
        assertEquals("pos", assertIs<Live>(map.next()).topic)
        positions.cancelAndJoin()
        map.subscribe(presenceTopic("van"))
        val presence = assertIs<Presence>(map.events().first { it is Presence })
        assertEquals("van" to true, presence.host to presence.online)
    }

    @Test
    fun `cancelled readers, moves and restarts keep every message once and in order`() = stationTest {
        val texts = List(12) { "$it" }
        open("source").mail("screen", texts)
        val saved = ArrayList<String>()
        var agent = open("screen")
        for ((round, last) in listOf("2", "5", "8").withIndex()) {
            launch {
                val reader = coroutineContext.job
                agent.receive { if (it.bodyText == last) reader.cancel() else saved.add(it.bodyText) }
            }.join()
            if (round == 0) agent.move("s2")
            if (round == 1) {
                val old = agent
                launch(start = CoroutineStart.UNDISPATCHED) { old.close() }
                agent = open("screen")
            }
        }
        assertEquals(texts, saved + agent.backlogTexts())
    }

    @Test
    fun `pushes keep the order and leave the link as it was`() = stationTest {
        val office = open("office")
        val phone = open("phone", Options(suspended = true))
        val saved = ArrayList<String>()
        val save: suspend (Event) -> Unit = {
            if (it.bodyText == "question") phone.send("office", "seen").await()
            saved.add(it.bodyText)
        }
        for (state in listOf(LinkState.OFF, LinkState.OPEN)) {
            if (state == LinkState.OPEN) {
                phone.resume()
                launch { phone.receive(save) }
            }
            office.mail("phone", listOf("question", "answer"))
            assertEquals(listOf(true, true), List(2) { async { phone.drain(60.seconds, save) } }.awaitAll())
            assertEquals(listOf("question", "answer"), saved)
            assertEquals(state, phone.status.value.state)
            saved.clear()
        }
    }

    @Test
    fun `a handler signs out, and the next user gets only her own mail`() = stationTest {
        val bob = open("bob")
        bob.mail("ada", listOf("sign out", "for Ada"))
        bob.mail("eve", listOf("for Eve"))
        open("ada", state = "shared").receive { Agent.erase(File(root, "shared")) }
        assertEquals(listOf("for Eve"), open("eve", state = "shared").backlogTexts())
    }

    @Test
    fun `a replaced device is told so, and can rejoin and leave`() = stationTest {
        val first = open("twice", state = "first")
        assertTrue(first.catchUp(60.seconds))
        open("twice", state = "second").use { assertIs<StateLost>(it.backlog().first()) }
        first.networkChanged()
        assertEquals(EndReason.REPLACED, assertFailsWith<AgentEndedException> { first.receive {} }.reason)
        first.rejoin()
        assertIs<StateLost>(first.next())
        first.leave()
        first.receive {}
        assertEquals(EndReason.LEFT, first.status.value.ended)
    }

    @Test
    fun `a revoked key shows in the status`() = stationTest {
        assertNotEquals(LinkState.OPEN, open("revoked").status.first { it.keyRefused }.state)
    }
}
