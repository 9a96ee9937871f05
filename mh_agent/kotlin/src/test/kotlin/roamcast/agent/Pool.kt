// A program for tests/conformance/test_pools.py. It gives each event to a pool, in which the job `hangs` never ends.

package roamcast.agent

import kotlinx.coroutines.Dispatchers
import kotlinx.coroutines.awaitCancellation
import kotlinx.coroutines.launch
import kotlinx.coroutines.runBlocking
import java.io.File

/** The arguments are the credential's file and the state's directory. */
fun main(arguments: Array<String>) = runBlocking {
    Agent.open(File(arguments[0]).readText(), File(arguments[1])).events().collect { event ->
        launch(Dispatchers.Default) {
            if (event.bodyText == "hangs") awaitCancellation()
            event.ack()
            println(event.bodyText)
        }
    }
}
