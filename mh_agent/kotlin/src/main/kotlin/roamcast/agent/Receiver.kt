package roamcast.agent

import kotlinx.coroutines.currentCoroutineContext
import kotlinx.coroutines.flow.Flow
import kotlinx.coroutines.flow.flow
import kotlinx.coroutines.withContext
import roamcast.core.Delivery
import roamcast.core.NEVER
import roamcast.core.Taken
import roamcast.core.saturatingPlus
import kotlin.coroutines.AbstractCoroutineContextElement
import kotlin.coroutines.CoroutineContext

/**
 * The application's end of the stream. An event is passed on only when the state that covers it is durable.
 *
 * Only one reader at a time has events, which keeps their order. The oldest loop reads; a drain reads only if there is
 * no loop. The core's thread records what a reader has taken. When a reader leaves, the next one gets the events whose
 * handler has not returned, and those that a flow has not emitted. An emitted event may be in a pool, so it stays held.
 */
internal class Receiver(private val driver: Driver, private val link: LinkDemand) {
    private val acknowledgements = driver.core.acknowledgements
    private val loops = ArrayList<Reader>()
    private var holder: Reader? = null

    /** Set on the core's thread to end all readers at their next request. */
    var isClosing = false

    /** On the core's thread: whether a handler is running whose return will acknowledge its event. */
    val isHandling: Boolean get() = holder?.isManual == false

    /** Marks the coroutines of this agent's handlers. */
    private val handlerKey = object : CoroutineContext.Key<CoroutineContext.Element> {}
    private val handlerMark = object : AbstractCoroutineContextElement(handlerKey) {}

    /** A reader with a [limit] of 0 only waits for its [progress]. */
    private class Reader(val limit: Int, val isManual: Boolean = false, val progress: DrainProgress? = null) {
        var batch = emptyList<Taken>()

        /** Whether the application has been given [batch]. */
        @Volatile
        var hasPassedOn = false
    }

    suspend fun isInHandler(): Boolean = currentCoroutineContext()[handlerKey] != null

    suspend fun receive(limit: Int, handler: suspend (List<Event>) -> Unit) = handle(Reader(limit), handler)

    fun events(): Flow<Event> = flow {
        checkNotInHandler()
        read(Reader(1, isManual = true)) { emit(it.single()) }
    }

    suspend fun acknowledge(events: Iterable<Event>) {
        val handles = events.map { it.ackHandle }
        require(handles.all { it.receiver === this }) { "an event is from another agent; call its own ack()" }
        val deliveries = handles.map { it.delivery }
        if (deliveries.any { it !is Delivery.OfLive }) driver.call { acknowledgements.acknowledge(deliveries) }
    }

    suspend fun drain(timeout: Long, handler: (suspend (Event) -> Unit)?): Boolean {
        val progress = DrainProgress(driver, timeout)
        handle(Reader(if (handler == null) 0 else 1, progress = progress)) { handler?.invoke(it.single()) }
        link.awaitClosedSockets()
        return progress.isComplete
    }

    private suspend fun checkNotInHandler() = check(!isInHandler()) {
        "a handler cannot wait for later events, because they follow its return; make this call in another coroutine"
    }

    private suspend fun handle(reader: Reader, handler: suspend (List<Event>) -> Unit) {
        checkNotInHandler()
        withContext(handlerMark) {
            // A call that the handler makes on the closed agent ends the loop just as the closing itself does.
            unlessClosed { read(reader, handler) }
        }
    }

    private suspend fun read(reader: Reader, consume: suspend (List<Event>) -> Unit) {
        driver.post { join(reader) }
        try {
            var batch = next(reader, isHandled = false)
            while (batch.isNotEmpty()) {
                val events = withoutExpired(batch).map(::eventFor)
                reader.hasPassedOn = true
                if (events.isNotEmpty()) consume(events)
                batch = next(reader, isHandled = !reader.isManual)
            }
        } finally {
            driver.post { leave(reader) }
        }
    }

    /**
     * Acknowledges the last batch if it [isHandled], and waits for more, in one call. Returns none at the reader's end.
     *
     * A cancelled reader acknowledges nothing, because its handler may have swallowed the cancellation of its work.
     */
    private suspend fun next(reader: Reader, isHandled: Boolean): List<Taken> = unlessClosed {
        driver.await(
            watchesEffects = reader.progress != null,
            begin = {
                if (isHandled) finish(reader)
                null
            },
            poll = { poll(reader) },
        )
    }.orEmpty()

    private inline fun <T> unlessClosed(action: () -> T): T? = try {
        action()
    } catch (error: AgentClosedException) {
        if (driver.isStopped && driver.failure == null) null else throw error
    }

    /** A slow write, a busy dispatcher or a frozen process can hold up a batch after the core has checked it. */
    private fun withoutExpired(batch: List<Taken>): List<Taken> {
        val now = driver.clock.elapsed()
        val (expired, current) = batch.partition { now > it.expiresAt }
        if (expired.isNotEmpty()) driver.post { expired.forEach(acknowledgements::skip) }
        return current
    }

    private fun eventFor(taken: Taken): Event {
        val ackHandle = AckHandle(taken.wasSeen, this, taken.delivery)
        taken.wasSeen = true
        return eventOf(taken.delivery, ackHandle)
    }

    // ---- on the core's thread ----

    private fun join(reader: Reader) {
        if (reader.progress == null) {
            loops.add(reader)
        } else {
            link.beginDrain()
            reader.progress.begin()
        }
    }

    private fun leave(reader: Reader) {
        if (holder === reader) {
            holder = null
            if (!reader.isManual || !reader.hasPassedOn) acknowledgements.giveBack(reader.batch)
        }
        if (reader.progress == null) loops.remove(reader) else link.endDrain()
    }

    private fun finish(reader: Reader) {
        acknowledgements.acknowledge(reader.batch.map { it.delivery })
        holder = null
    }

    private fun poll(reader: Reader): List<Taken>? {
        val step = if (isClosing) DrainProgress.Step.END else reader.progress?.next() ?: DrainProgress.Step.TAKE
        if (step == DrainProgress.Step.END) return emptyList()
        val hasTurn = (holder ?: loops.firstOrNull() ?: reader) === reader
        if (hasTurn && step == DrainProgress.Step.TAKE && reader.limit > 0 && take(reader)) return reader.batch
        val end = driver.core.end ?: return null
        return if (end.reason == EndReason.LEFT) emptyList() else throw AgentEndedException(end.reason, end.text)
    }

    private fun take(reader: Reader): Boolean {
        reader.batch = acknowledgements.take(reader.limit)
        reader.hasPassedOn = false
        for (taken in reader.batch) taken.expiresAt = driver.clock.elapsedAt(expiryOf(taken.delivery))
        if (reader.batch.isNotEmpty()) holder = reader
        return reader.batch.isNotEmpty()
    }

    private fun expiryOf(delivery: Delivery): Long {
        if (delivery is Delivery.OfLive) return delivery.deadline
        val clock = driver.core.host.inbox.clock
        val expires = (delivery as? Delivery.OfItem)?.item?.expires ?: 0
        val stationNow = clock.at(driver.now)
        val isKnown = stationNow in 1..<expires && !clock.isInDoubt
        return if (isKnown) driver.now.saturatingPlus(expires - stationNow) else NEVER
    }
}
