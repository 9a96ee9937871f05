// Cores for the simulator, which drives them over a pipe (tests/simulation/ports in the repository).
//
// A line of input is `[host, calls]`, and its answer has the result of the last call. Bytes travel as hex.
// The TypeScript agent's simulated-host.ts must give the same answers.

package roamcast.core

import org.json.JSONArray
import org.json.JSONObject
import roamcast.agent.RoamcastException
import roamcast.agent.StateException
import roamcast.wire.Item
import roamcast.wire.Kind
import roamcast.wire.LiveMsg
import roamcast.wire.MessageId
import roamcast.wire.MessageKey
import roamcast.wire.Properties
import roamcast.wire.Station
import roamcast.wire.UpFrame
import roamcast.wire.decodeDown
import roamcast.wire.encodeUp

fun main() {
    val hosts = HashMap<String, SimulatedHost>()
    val output = System.out.bufferedWriter()
    System.`in`.bufferedReader().forEachLine { line ->
        output.appendLine(jsonOf(answer(hosts, JSONArray(line))).toString())
        output.flush()
    }
}

private fun answer(hosts: MutableMap<String, SimulatedHost>, request: JSONArray): Map<String, Any?> = try {
    val name = request.getString(0)
    val results = request.getJSONArray(1).arrays().map { call ->
        when (call.getString(0)) {
            "start" -> hosts.set(name, SimulatedHost(name, call.getJSONObject(1)))
            else -> hosts.getValue(name).perform(call)
        }
    }
    mapOf("result" to results.last())
} catch (error: RuntimeException) {
    val isRefusal = error is RoamcastException && error !is StateException
    if (isRefusal) mapOf("refusal" to error.code) else mapOf("crash" to error.stackTraceToString())
}

private class SimulatedHost(name: String, start: JSONObject) {
    private var random = start.getLong("seed").toInt()
    private val opened = start.getJSONObject("clocks").run { Clocks(getLong("now"), getLong("wall")) }
    private val state = State(start.getJSONObject("records").texts().mapValues { it.value.hexToByteArray() }, name)
    private val context = Context(name, settingsOf(start.getJSONObject("settings")), state, ::nextRandom, opened)
    private val core = Core(context, enrolmentOf(start.getJSONObject("enrolment")))

    fun perform(call: JSONArray): Any? = when (val name = call.getString(0)) {
        "setClocks" -> core.setClocks(clocksAt(call.getLong(1)), call.getBoolean(2))
        "runTimers" -> if (context.now >= core.nextDeadline) core.runTimers() else Unit
        "resume" -> core.resume()
        "suspend" -> core.suspend()
        "reconnectIfDead" -> core.reconnectIfDead()
        "networkChanged" -> core.networkChanged()
        "move" -> core.move(call.getString(1))
        "leave" -> core.leave()
        "rejoin" -> core.rejoin()
        "accepted" -> core.attachment.accepted(call.getInt(1))
        "established" -> core.established(call.getInt(1))
        "lost" -> core.lost(call.getInt(1), call.getString(2))
        "receive" -> decodeDown(call.getString(1).hexToByteArray())?.let { core.receive(context.connection, it) }
        "submit" -> submit(call.getJSONArray(1).arrays().map(::outgoingOf), call.getLong(2), call[3] as? String)
        "sendLive" -> plain(core.sendLive(outgoingOf(call.getJSONArray(1)), call.getLong(2), hasRoom = true))
        "receipts" -> with(core.host.outcomes) { notStored().map { plain(find(it)) } }
        "take" -> take()
        "acknowledge" -> core.host.inbox.acknowledge(call.getLong(1))
        "flush" -> flush()
        else -> error("there is no call $name")
    }

    /** The generator of the TypeScript tests, so that both cores make the same choices. */
    private fun nextRandom(): Int {
        random = random * 1_664_525 + 1_013_904_223
        return random
    }

    private fun clocksAt(now: Long) = Clocks(now, opened.wall + now - opened.now)

    private fun submit(messages: List<Outgoing>, ttl: Long, key: String?) =
        core.submitOnce(messages, ttl, key).run { mapOf("queued" to queued, "isRepeat" to isRepeat) }

    private fun take() =
        core.take()?.run { plain(delivery) + mapOf("number" to delivery.number, "isRedelivered" to isRedelivered) }

    private fun flush() = core.flush().run {
        mapOf(
            "changes" to changes,
            "effects" to effects.map(::plain),
            "deadline" to core.nextDeadline.takeIf { it != NEVER },
            "phase" to core.attachment.phase.name.lowercase(),
        )
    }
}

private fun JSONArray.arrays() = map { it as JSONArray }

private fun JSONObject.texts() = keySet().associateWith(::getString)

private fun settingsOf(json: JSONObject) = Settings(json.getLong("pingIdle")).run {
    copy(
        outboxEntries = json.optInt("outboxEntries", outboxEntries),
        idempotencyKeys = json.optInt("idempotencyKeys", idempotencyKeys),
        liveInHand = json.optInt("liveInHand", liveInHand),
        mayTakeOver = json.optBoolean("mayTakeOver", mayTakeOver),
    )
}

private fun enrolmentOf(json: JSONObject): Enrolment {
    val stations = json.getJSONArray("stations").arrays().map {
        Station(it.getString(0), it.getInt(1), it.getString(2), it.getString(3))
    }
    return Enrolment(stations, json.getInt("last"), json.getString("publicKey"))
}

private fun outgoingOf(json: JSONArray): Outgoing {
    val properties = json.optJSONObject(3)?.run {
        val inReplyTo = optJSONArray("inReplyTo")?.let { MessageKey(it.getString(0), it.getLong(1), it.getLong(2)) }
        Properties(getJSONObject("headers").texts(), inReplyTo)
    }
    return Outgoing(Kind.of(json.getInt(2)), json[1] as? String, json.getString(0).hexToByteArray(), properties)
}

private fun plain(outcome: Outcome) =
    with(outcome) { mapOf("message" to message, "state" to state.code, "reason" to reason, "id" to id) }

private fun plain(effect: Effect) = with(effect) {
    when (this) {
        is Effect.Connect -> mapOf("type" to "connect", "connection" to connection, "station" to station)
        is Effect.Keep -> mapOf("type" to "keep", "connections" to connections, "isPolite" to isPolite)
        is Effect.Send -> mapOf("type" to "send", "connection" to connection, "frame" to frame, "since" to since)
        is Effect.Receipt -> mapOf("type" to "receipt", "outcome" to plain(outcome))
        is Effect.Renumbered -> mapOf("type" to "renumbered", "message" to message, "became" to became)
    }
}

private fun plain(delivery: Delivery): Map<String, Any> = with(delivery) {
    when (this) {
        is Delivery.OfItem -> mapOf("item" to plain(item), "isRetained" to entry.isRetained, "isOwn" to isOwn)
        is Delivery.OfLive -> mapOf("frame" to plain(frame))
        is Delivery.OfNotice -> mapOf("notice" to plain(notice))
    }
}

private fun plain(notice: Notice) = mapOf("type" to notice.type.code, "sub" to notice.sub, "topic" to notice.topic)

private fun plain(item: Item) = with(item) {
    mapOf("sender" to sender, "incarnation32" to incarnation32, "kind" to kind.code, "topic" to topic, "body" to body) +
        mapOf("slot" to slot, "n" to n, "number" to number, "hlc" to hlc)
}

private fun plain(frame: LiveMsg) = with(frame) {
    mapOf("sender" to sender, "incarnation32" to incarnation32, "kind" to kind.code, "topic" to topic, "body" to body) +
        mapOf("id" to listOf(id.stamp, id.slot))
}

private fun jsonOf(value: Any?): Any = when (value) {
    null, Unit -> JSONObject.NULL
    is Map<*, *> -> JSONObject(value.mapValues { jsonOf(it.value) })
    is List<*> -> JSONArray(value.map(::jsonOf))
    is ByteArray -> value.toHexString()
    is UpFrame -> jsonOf(encodeUp(value))
    is Numbered -> JSONArray(listOf(value.incarnation32, value.number))
    is MessageId -> JSONArray(listOf(value.slot, value.n))
    is Station -> JSONArray(listOf(value.id, value.slot, value.endpoint, value.key))
    else -> value
}
