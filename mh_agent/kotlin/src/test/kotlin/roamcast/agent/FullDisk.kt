package roamcast.agent

import kotlinx.coroutines.runBlocking
import kotlinx.coroutines.withTimeout
import java.io.File
import kotlin.test.assertFailsWith
import kotlin.time.Duration.Companion.seconds

/**
 * Sends numbers to `archive` until a write fails, and prints those that were confirmed. With a third argument it only
 * sends the outbox. tests/integration/kotlin/test_agent.py runs it with and without a limit on the size of files.
 */
internal object FullDisk {
    @JvmStatic
    fun main(arguments: Array<String>): Unit = runBlocking {
        val credential = File(arguments[0]).readText()
        val isFilling = arguments.size == 2
        Agent.open(credential, File(arguments[1]), Options(suspended = isFilling, route = Route.DIRECT)).use { agent ->
            if (isFilling) fill(agent) else withTimeout(60.seconds) { agent.send("archive", "end").await() }
        }
    }

    private suspend fun fill(agent: Agent) {
        val error = assertFailsWith<StateWriteException> {
            repeat(100) {
                agent.send("archive", "$it".padEnd(50_000))
                println("saved $it")
            }
        }
        println(error.message)
    }
}
