package roamcast.benchmark

import kotlinx.coroutines.CoroutineScope
import kotlinx.coroutines.Job
import kotlinx.coroutines.asCoroutineDispatcher
import kotlinx.coroutines.cancelAndJoin
import kotlinx.coroutines.launch
import kotlinx.coroutines.runBlocking
import okhttp3.OkHttpClient
import roamcast.agent.Agent
import roamcast.agent.Event
import roamcast.agent.Message
import roamcast.agent.Options
import roamcast.agent.ReceiptState
import java.io.File
import java.util.concurrent.Executors

/** The agent with its default settings and a state file. Its handler has one thread, like Paho's. */
class AgentClient(name: String, folder: File, relay: String?, tls: Tls) : Client {
    private val scope = CoroutineScope(Executors.newSingleThreadExecutor().asCoroutineDispatcher())
    private var reader: Job? = null
    private val agent = runBlocking {
        val http = OkHttpClient.Builder().sslSocketFactory(tls.sockets, tls.trust).build()
        val options = if (relay == null) Options() else Options(relays = listOf(relay), httpClient = http)
        Agent.open(folder.resolve("$name.toml").readText(), folder.resolve(name), options)
    }

    /** The coroutines share one thread, so their calls have the order of the bodies. */
    override fun send(bodies: List<ByteArray>, window: Int) = runBlocking {
        val unsent = bodies.iterator()
        repeat(window) {
            launch { for (body in unsent) check(agent.send(RECEIVER, body).await() == ReceiptState.STORED) }
        }
    }

    override fun listen(batch: Int, handler: (ByteArray) -> Unit) = runBlocking {
        fun handle(event: Event) = handler((event as Message).body)
        check(agent.catchUp()) // The previous reader's last event would otherwise come again.
        reader?.cancelAndJoin()
        reader = scope.launch {
            if (batch == 1) agent.receive(::handle) else agent.receiveMany(batch) { it.forEach(::handle) }
        }
    }
}
