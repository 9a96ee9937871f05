package roamcast.agent

import kotlinx.coroutines.channels.Channel

/** The core saves this many failures, and as many successes and live messages are kept for a slow collector. */
private const val NEWEST = 1000

/**
 * The changes that one collector of [Agent.receiptChanges] has not read. The core's thread never waits for it.
 *
 * A burst of changes can be as large as the outbox before any collector gets to run, so the limit follows its size.
 */
internal class UnreadReceipts {
    private var trackers = ArrayDeque<ReceiptTracker>()
    private val signal = Channel<Unit>(Channel.CONFLATED)

    /** Adds a change. [outboxPeak] is the largest number of messages that the outbox has held. */
    fun add(tracker: ReceiptTracker, outboxPeak: Int) {
        synchronized(this) {
            trackers.add(tracker)
            // Thinning leaves about half of the limit at most, so its cost for each change is constant.
            if (trackers.size > 2 * (outboxPeak + 2 * NEWEST)) thin(outboxPeak)
        }
        signal.trySend(Unit)
    }

    /** Ends the changes after those that are waiting. */
    fun close() {
        signal.close()
    }

    /** Waits for the oldest change. Returns null after the last one. */
    suspend fun next(): ReceiptTracker? {
        while (true) {
            synchronized(this) { trackers.removeFirstOrNull() }?.let { return it }
            if (awaitCore { signal.receiveCatching() }.isClosed) return null
        }
    }

    /** Keeps the last change of the newest messages. Successes have their own share, so they displace no failure. */
    private fun thin(outboxPeak: Int) {
        val newestFirst = trackers.asReversed().distinct()
        val (listed, others) = newestFirst.partition { it.isPendingOrFailed }
        val kept = HashSet(listed.take(outboxPeak + NEWEST) + others.take(NEWEST))
        trackers = newestFirst.asReversed().filterTo(ArrayDeque()) { it in kept }
    }
}
