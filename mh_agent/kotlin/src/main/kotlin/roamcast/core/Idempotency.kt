package roamcast.core

/**
 * The keys under which durable messages were queued, so that a call can be repeated without sending again.
 *
 * Each key is one record, which is saved in the same transaction as its messages. It holds only their numbers, and
 * [Outcomes] knows what became of them. The pool keeps the newest [limit] keys, and all whose messages are queued.
 */
internal class KeyPool(state: State, private val limit: Int, private val isQueued: (Numbered) -> Boolean) {
    /** Records are named by a serial number, because a store need not accept every string as a name. */
    private val calls = state.table("keys", { natural() }, CALL_FORMAT)
    private val serials = HashMap<String, Long>()
    private var newest = 0L

    init {
        for ((serial, call) in calls.entries()) {
            serials[call.key] = serial
            newest = serial
        }
        trim()
    }

    /** Returns the messages of the call with this key, under their current numbers. */
    fun find(key: String): List<Numbered>? = serials[key]?.let(calls::get)?.messages

    /** Remembers a new key. A call without messages does not use up its key. */
    fun add(key: String, messages: List<Numbered>) {
        if (messages.isEmpty()) return
        serials[key] = ++newest
        calls[newest] = KeyedCall(key, runsOf(messages))
        trim()
    }

    /** Follows the messages that have moved to a new incarnation. They are the last ones of the former. */
    fun renumber(moved: Map<Numbered, Numbered>) {
        val (former, lowest) = moved.keys.firstOrNull() ?: return
        for ((serial, call) in calls.entries()) {
            if (call.runs.none { it.incarnation32 == former && it.last >= lowest }) continue
            calls[serial] = KeyedCall(call.key, runsOf(call.messages.map { moved[it] ?: it }))
        }
    }

    /** The outbox empties from its front, so the search ends at the first key that is still needed. */
    private fun trim() {
        while (calls.size > limit) {
            val oldest = calls.first ?: return
            if (oldest.value.runs.any { isQueued(Numbered(it.incarnation32, it.last)) }) return
            calls.delete(oldest.key)
            serials.remove(oldest.value.key)
        }
    }
}

/** Consecutive messages. A call has one run, unless a new incarnation has taken over only a part of its batch. */
internal data class Run(val incarnation32: Long, val first: Long, val count: Int) {
    val last: Long get() = first + count - 1
}

private class KeyedCall(val key: String, val runs: List<Run>) {
    val messages get() = runs.flatMap { run -> (run.first..run.last).map { Numbered(run.incarnation32, it) } }
}

private val CALL_FORMAT = RecordFormat<KeyedCall>(
    write = { call -> listOf(call.key) + call.runs.map { listOf(it.incarnation32, it.first, it.count) } },
    read = {
        record {
            val key = text()
            val runs = ArrayList<Run>()
            do {
                runs += record { Run(uint32(), natural(), int(least = 1)) }
            } while (!isEmpty)
            KeyedCall(key, runs)
        }
    },
)

private fun runsOf(messages: List<Numbered>): List<Run> = buildList<Run> {
    for ((incarnation32, number) in messages) {
        val run = lastOrNull()?.takeIf { it.incarnation32 == incarnation32 && it.last + 1 == number }
        if (run == null) add(Run(incarnation32, number, 1)) else set(lastIndex, run.copy(count = run.count + 1))
    }
}
