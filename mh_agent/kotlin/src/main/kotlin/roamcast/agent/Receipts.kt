package roamcast.agent

import kotlinx.coroutines.flow.Flow
import kotlinx.coroutines.flow.MutableStateFlow
import kotlinx.coroutines.flow.flow
import roamcast.core.Core
import roamcast.core.Numbered
import roamcast.core.Outcome
import java.util.concurrent.CopyOnWriteArrayList
import roamcast.core.ReceiptState as CoreState

/** The receipts that are kept up to date after they have left `PENDING`, for durable and for live messages each. */
private const val SETTLED_MAX = 1000

/** The outcome that all receipts of one message show. Only the core's thread changes it. */
internal class ReceiptTracker(val host: String, @Volatile var outcome: Outcome) {
    val state = MutableStateFlow(publicState(outcome.state))
    val isAwaitable = MutableStateFlow(false)

    /** The state that `Agent.receiptChanges` has last reported. A lookup can be ahead of the report. */
    var reported = CoreState.PENDING

    /** A second tracker of the message, which was asked for under its new number before this one had got that. */
    var alias: ReceiptTracker? = null

    val isPending: Boolean get() = outcome.state == CoreState.PENDING

    /** Whether the message is of a kind that `Agent.receipts` lists. */
    val isPendingOrFailed: Boolean get() = outcome.message.number >= 0 && outcome.state != CoreState.STORED

    fun show(latest: Outcome, isFinal: Boolean) {
        outcome = latest
        state.value = publicState(latest.state)
        isAwaitable.value = isPending && !isFinal
        alias?.show(latest, isFinal)
    }
}

/** The index through which the core's thread updates the receipts. */
internal class Receipts(private val host: String) {
    private val pending = HashMap<Numbered, ReceiptTracker>()
    private val settled = LinkedHashMap<Numbered, ReceiptTracker>()
    private val live = LinkedHashMap<Numbered, ReceiptTracker>()
    private val listeners = CopyOnWriteArrayList<UnreadReceipts>()
    private var outboxPeak = 0

    @Volatile
    private var isClosed = false

    /** Whether the pending messages will stay so, because the agent has stopped or ended. */
    var isFinal = false
        set(value) {
            if (field != value) pending.values.forEach { it.show(it.outcome, value) }
            field = value
        }

    val changes: Flow<Receipt> = flow {
        val listener = UnreadReceipts()
        listeners.add(listener)
        if (isClosed) listener.close()
        try {
            while (true) emit(Receipt(listener.next() ?: break))
        } finally {
            listeners.remove(listener)
        }
    }

    /** Returns the message's tracker. A new one starts with this outcome. */
    fun of(outcome: Outcome): ReceiptTracker = outcome.message.let { pending[it] ?: settled[it] ?: live[it] }
        ?: ReceiptTracker(host, outcome).also { index(it, outcome) }

    /** Returns the trackers of the messages that wait for a station. */
    fun ofOutbox(core: Core): List<ReceiptTracker> =
        with(core.host) { outbox.pending.map { of(outcomes.find(outcomes.numbered(it))) } }

    /** Makes room for the changes of this many messages in the collectors' queues. */
    fun noteOutbox(size: Int) {
        outboxPeak = maxOf(outboxPeak, size)
    }

    fun update(outcome: Outcome) {
        val tracker = remove(outcome.message) ?: ReceiptTracker(host, outcome)
        index(tracker, outcome.copy(id = outcome.id ?: tracker.outcome.id))
        if (tracker.reported != outcome.state) report(tracker)
    }

    fun renumber(message: Numbered, became: Numbered) {
        val tracker = remove(message) ?: return
        generateSequence(tracker) { it.alias }.last().alias = remove(became)
        index(tracker, tracker.outcome.copy(message = became))
        report(tracker)
    }

    fun close() {
        isFinal = true
        isClosed = true
        listeners.forEach { it.close() }
    }

    private fun report(tracker: ReceiptTracker) {
        tracker.reported = tracker.outcome.state
        listeners.forEach { it.add(tracker, outboxPeak) }
    }

    private fun remove(message: Numbered) = pending.remove(message) ?: settled.remove(message) ?: live.remove(message)

    private fun index(tracker: ReceiptTracker, outcome: Outcome) {
        tracker.show(outcome, isFinal)
        val index = when {
            tracker.isPending -> pending
            outcome.message.number < 0 -> live
            else -> settled
        }
        index[outcome.message] = tracker
        if (index !== pending && index.size > SETTLED_MAX) index.remove(index.keys.first())
    }
}

private fun publicState(state: CoreState) = when (state) {
    CoreState.PENDING -> ReceiptState.PENDING
    CoreState.STORED -> ReceiptState.STORED
    CoreState.REFUSED -> ReceiptState.REFUSED
    CoreState.EXPIRED -> ReceiptState.EXPIRED
    CoreState.LOST -> ReceiptState.LOST
    CoreState.UNKNOWN -> ReceiptState.UNKNOWN
    CoreState.SENT -> ReceiptState.SENT
    CoreState.DROPPED -> ReceiptState.DROPPED
}
