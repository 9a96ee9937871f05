package roamcast.agent

import java.util.concurrent.ConcurrentHashMap
import java.util.concurrent.CountDownLatch
import java.util.concurrent.atomic.AtomicInteger

/** A store in memory whose writes a test can hold up or fail. It keeps its records when it is closed. */
internal class ScriptedStore : Store {
    private val records = ConcurrentHashMap<String, ByteArray>()
    val commits = AtomicInteger()

    @Volatile
    private var gate = CountDownLatch(0)

    @Volatile
    var isWriting = false

    @Volatile
    var isOpen = false

    @Volatile
    var failure: Throwable? = null

    fun hold() {
        gate = CountDownLatch(1)
    }

    fun release() = gate.countDown()

    override fun load(): Map<String, ByteArray> = records.toMap().also { isOpen = true }

    override fun commit(changes: Map<String, ByteArray?>) {
        val gate = gate
        isWriting = gate.count > 0
        gate.await()
        isWriting = false
        failure?.let { throw it }
        for ((name, value) in changes) if (value == null) records.remove(name) else records[name] = value
        commits.incrementAndGet()
    }

    override fun close() {
        isOpen = false
    }
}
