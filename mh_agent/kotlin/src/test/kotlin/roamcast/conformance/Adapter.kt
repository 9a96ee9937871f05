// The adapter for the conformance suite (docs/internals/writing-an-agent.md). It uses only the public API.

package roamcast.conformance

import kotlinx.coroutines.CompletableDeferred
import kotlinx.coroutines.CoroutineScope
import kotlinx.coroutines.CoroutineStart
import kotlinx.coroutines.Dispatchers
import kotlinx.coroutines.Job
import kotlinx.coroutines.cancelChildren
import kotlinx.coroutines.flow.asFlow
import kotlinx.coroutines.flow.flowOn
import kotlinx.coroutines.launch
import kotlinx.coroutines.runBlocking
import org.json.JSONObject
import roamcast.agent.Agent
import roamcast.agent.AgentEndedException
import roamcast.agent.Credential
import roamcast.agent.Event
import roamcast.agent.LinkState
import roamcast.agent.Options
import roamcast.agent.Receipt
import roamcast.agent.RoamcastException
import roamcast.agent.Route
import roamcast.agent.SignInRequiredException
import roamcast.agent.generateKeys
import java.io.File
import java.util.Base64
import kotlin.time.Duration.Companion.seconds

private const val FEATURES =
    "drain hold idempotency keys listing live lock logins ping-idle presence receipts suspend topics"

/** The arguments are `[direct|relay] STATE`. */
fun main(arguments: Array<String>) = runBlocking {
    val route = if (arguments.dropLast(1) == listOf("relay")) Route.RELAY else Route.DIRECT
    val adapter = Adapter(File(arguments.last()), route, this)
    say("features", mapOf("features" to FEATURES.split(" ") + listOfNotNull("relay".takeIf { route == Route.RELAY })))
    System.`in`.bufferedReader().lineSequence().asFlow().flowOn(Dispatchers.IO).collect { line ->
        val command = JSONObject(line)
        // Calls start in order and overlap, as in an application that launches each one.
        val call = launch(start = CoroutineStart.UNDISPATCHED) { adapter.answer(command) }
        if (command["do"] in setOf("open", "close")) call.join()
    }
    coroutineContext.cancelChildren()
}

private class Adapter(private val state: File, private val route: Route, private val scope: CoroutineScope) {
    private lateinit var agent: Agent
    private val events = ArrayList<Event>()
    private val receipts = HashMap<Int, Receipt>()
    private var held: Job? = null

    @Volatile
    private var fetched = CompletableDeferred<JSONObject>()

    suspend fun answer(command: JSONObject) {
        val id = "id" to command["id"]
        try {
            say("done", perform(command) + id)
        } catch (error: Exception) {
            say("error", mapOf(id, "code" to (error as? RoamcastException)?.code, "text" to error.stackTraceToString()))
        }
    }

    private suspend fun perform(command: JSONObject): Fields = when (command["do"]) {
        "keys" -> generateKeys().run { mapOf("public" to publicKey, "secret" to secretKey) }
        "send", "broadcast", "reply" -> sent(command, send(command))
        "subscribe" -> sent(command, agent.subscribe(command.getString("topic")))
        "unsubscribe" -> sent(command, agent.unsubscribe(command.getString("topic")))
        "subscriptions" -> mapOf("topics" to agent.subscriptions())
        "receipt" -> fieldsOf(receiptFor(command))
        "receipts" -> mapOf("receipts" to agent.receipts().map(::fieldsOf))
        "status" -> status()
        "drain" -> mapOf("complete" to agent.drain(command.getDouble("timeout").seconds, ::show))
        "catch_up" -> mapOf("complete" to agent.catchUp(command.getDouble("timeout").seconds))
        else -> emptyMap<String, Any?>().also { control(command) }
    }

    private suspend fun control(command: JSONObject) {
        when (val name = command["do"]) {
            "open" -> open(command)
            "ack" -> events[command.getInt("event")].ack()
            "hold" -> held = Job()
            "release" -> held?.cancel()
            "move" -> agent.move(command.getString("station"))
            "suspend" -> agent.suspend()
            "resume" -> agent.resume()
            "network_changed" -> agent.networkChanged()
            "renew" -> agent.renew(command.getString("credential"))
            "fetched" -> fetched.complete(command)
            "close" -> agent.close()
            else -> error("unknown command $name")
        }
    }

    private suspend fun open(command: JSONObject) {
        val pingIdle = command.duration("ping_idle") ?: Options().pingIdle
        val renew = ::fetch.takeIf { command.optBoolean("renew") }
        val options = Options(secretKey = command.text("secret_key"), route = route, pingIdle = pingIdle, renew = renew)
        agent = Agent.open(command.getString("credential"), state, options)
        if (command.text("acknowledge") == "drain") return
        scope.launch {
            try {
                if (command.text("acknowledge") == "auto") agent.receive(::show) else agent.events().collect(::show)
            } catch (error: RoamcastException) {
                val code = if (error is AgentEndedException) error.reason.code else error.code
                say("ended", mapOf("code" to code, "text" to error.stackTraceToString()))
            }
        }
    }

    private suspend fun fetch(): Credential {
        val next = CompletableDeferred<JSONObject>().also { fetched = it }
        say("fetch", emptyMap())
        val answer = next.await()
        return when (val failure = answer.text("failure")) {
            null -> Credential.parse(answer.getString("credential"))
            "sign-in" -> throw SignInRequiredException()
            else -> error(failure)
        }
    }

    private suspend fun show(event: Event) {
        events.add(event)
        say("event", fieldsOf(event) + mapOf("event" to events.lastIndex, "redelivered" to event.redelivered))
        held?.join()
    }

    private suspend fun send(command: JSONObject): Receipt {
        val body = Base64.getDecoder().decode(command.getString("body"))
        val headers = command.optJSONObject("headers")?.run { keySet().associateWith(::getString) }.orEmpty()
        val ttl = command.duration("ttl")
        val key = command.text("idempotency_key")
        val deadline = command.duration("deadline")
        val topic = command.text("topic")
        return when {
            command["do"] == "send" -> agent.send(command.getString("to"), body, headers, ttl, key, deadline)
            command["do"] == "reply" -> agent.reply(command.messageKey(), body, headers, ttl, key, deadline)
            topic == null -> agent.broadcast(body, headers, ttl, key, deadline)
            else -> agent.publish(topic, body, headers, ttl, key, deadline, command.optBoolean("retain"))
        }
    }

    private fun sent(command: JSONObject, receipt: Receipt): Fields {
        receipts[command.getInt("id")] = receipt
        return mapOf("key" to receipt.key?.words(), "repeated" to receipt.repeated)
    }

    private suspend fun receiptFor(command: JSONObject): Receipt =
        if (command.has("key")) agent.receipt(command.messageKey()) else receipts.getValue(command.getInt("of"))

    private fun status(): Fields = with(agent.status.value) {
        mapOf("station" to station.takeIf { state == LinkState.OPEN }, "problem" to problem) +
            mapOf("lapsed" to lapsed, "sign_in_required" to signInRequired)
    }
}
