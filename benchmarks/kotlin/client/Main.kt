// One sender or receiver, which answers commands as benchmarks/rig/child.py describes.

package roamcast.benchmark

import org.json.JSONObject
import java.io.File
import java.nio.ByteBuffer
import kotlin.system.exitProcess

const val RECEIVER = "receiver"

interface Client {
    /** Sends to [RECEIVER] with at most [window] unconfirmed messages, and returns when the server has all. */
    fun send(bodies: List<ByteArray>, window: Int)

    /** Passes further messages to [handler]. Up to [batch] of them may share an acknowledgement. */
    fun listen(batch: Int, handler: (ByteArray) -> Unit)
}

private class Commands(private val client: Client) {
    private val tally = Tally()
    private var sent = 0

    fun answer(request: JSONObject): JSONObject {
        when (val command = request.getString("command")) {
            "hello" -> return JSONObject().put("java", System.getProperty("java.version"))
            "listen" -> client.listen(request.getInt("batch"), tally::count)
            "send" -> client.send(bodies(request.getInt("count"), request.getInt("size")), request.getInt("window"))
            "collect" -> return JSONObject(tally.await(request.getInt("total")))
            else -> error("unknown command $command")
        }
        return JSONObject()
    }

    private fun bodies(count: Int, size: Int) = List(count) { ByteBuffer.allocate(size).putInt(sent++).array() }
}

private fun connect(settings: JSONObject): Client {
    val name = settings.getString("name")
    val folder = File(settings.getString("folder"))
    val tls = Tls(folder)
    if (settings.has("qos")) return PahoClient(name, folder, settings.getString("broker"), settings.getInt("qos"), tls)
    return AgentClient(name, folder, settings.optString("relay", null), tls)
}

/** It exits explicitly, because the clients' threads would keep the process alive. */
fun main(arguments: Array<String>) {
    Thread.setDefaultUncaughtExceptionHandler { _, error ->
        error.printStackTrace()
        exitProcess(1)
    }
    val commands = Commands(connect(JSONObject(arguments.single())))
    for (line in generateSequence(::readlnOrNull)) println(commands.answer(JSONObject(line)))
    exitProcess(0)
}
