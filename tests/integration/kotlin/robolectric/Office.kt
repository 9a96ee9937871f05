package roamcast.robolectric

import org.json.JSONArray
import java.net.URI

/** The dispatcher and the station, which test_robolectric.py runs. Each call is a method of its `Controls`. */
object Office {
    fun invite(): Pair<String, String> = call("invite").let { it[0] to it[1] }

    fun assign(name: String, vararg texts: String) = call("assign", name, *texts)

    fun replies(name: String) = call("replies", name)

    /** Resets the host's connections, and refuses new ones. */
    fun cut(name: String) = call("cut", name)

    fun restore(name: String) = call("restore", name)

    /** Drops the bytes of the host's open connections without closing them. New connections work. */
    fun silence(name: String) = call("silence", name)

    /** Returns the number of connections that the host has ever opened. */
    fun dials(name: String) = call("connections", name)[0].toInt()

    fun isConnected(name: String) = call("connections", name)[1].toInt() > 0

    fun revoke(name: String) = call("revoke", name)

    /** Has a stranger send the host an order, and returns the state of its receipt. */
    fun forge(name: String) = call("forge", name).single()

    fun hasLeft(name: String) = forge(name) == "refused"

    private fun call(vararg words: String): List<String> {
        val connection = URI(System.getProperty("office")).toURL().openConnection()
        connection.doOutput = true
        connection.getOutputStream().use { it.write(JSONArray(words.asList()).toString().encodeToByteArray()) }
        val answer = JSONArray(connection.getInputStream().use { it.readBytes().decodeToString() })
        return List(answer.length(), answer::getString)
    }
}
