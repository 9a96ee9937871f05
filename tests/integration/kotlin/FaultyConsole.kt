import roamcast.courier.console.runConsole
import roamcast.courier.logic.Storage
import java.io.File
import java.util.concurrent.atomic.AtomicInteger

/** Runs the courier's console, and dies at a numbered step. There is one before and one after each change of a file. */
fun main(arguments: Array<String>) {
    val (folder, backend, fatalStep) = arguments
    val steps = AtomicInteger()

    fun step() {
        if (steps.incrementAndGet() == fatalStep.toInt()) Runtime.getRuntime().halt(9)
    }

    val storage = object : Storage(File(folder)) {
        override fun write(name: String, content: ByteArray) {
            step()
            super.write(name, content)
            step()
        }

        override fun delete(name: String) {
            val exists = read(name) != null
            if (exists) step()
            super.delete(name)
            if (exists) step()
        }
    }
    runConsole(storage, backend)
}
