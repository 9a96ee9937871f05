package roamcast.core

import roamcast.wire.MessageId

private const val FAILURES_MAX = 1000

/** The most numbers in `Seen.stored`. */
private const val UNREPLICATED_MAX = 1000

/**
 * The outcomes of this host's durable messages, which outlive the process.
 *
 * Only failures are saved, and only the newest. A message that has left the outbox without one is stored.
 */
internal class Outcomes(private val context: Context, private val identity: Identity, private val outbox: Outbox) {
    /** The reason why the stations will never take the outbox; empty if they may. */
    private var exclusion = ""
    private val failures = context.state.table("failed", { text() }, FAILURE_FORMAT)

    /** The failures of this incarnation's messages up to this number may have been dropped. */
    private var forgotten = 0L

    /** The stored numbers that may exist at only one station, ascending. After a restart, all recent ones may. */
    val unreplicated = (maxOf(1, outbox.firstUnacked - UNREPLICATED_MAX)..<outbox.firstUnacked)
        .filterTo(ArrayDeque()) { failureOf(numbered(it)) == null }

    val idempotencyKeys = KeyPool(context.state, context.settings.idempotencyKeys) {
        it.incarnation32 == identity.incarnation32 && it.number >= outbox.firstUnacked
    }

    init {
        context.state.cell("forgotten", save = { forgotten }) { forgotten = natural() }
    }

    fun numbered(number: Long): Numbered = Numbered(identity.incarnation32, number)

    fun stored(number: Long, id: MessageId?) {
        unreplicated += number
        if (unreplicated.size > UNREPLICATED_MAX) unreplicated.removeFirst()
        context.report(Outcome(numbered(number), ReceiptState.STORED, id = id))
    }

    /** Records that every station has the numbers up to [safe]. */
    fun replicated(safe: Long) {
        unreplicated.removeAll { it <= safe }
    }

    /** Saves and reports a failure. Nothing follows `expired`. */
    fun fail(number: Long, state: ReceiptState, reason: String = "", id: MessageId? = null) {
        val message = numbered(number)
        if (failureOf(message)?.state == ReceiptState.EXPIRED) return
        save(Failure(message, state, reason))
        context.report(Outcome(message, state, reason, id))
    }

    /** Reports the stored messages that no station has any more: [absent], and from [from] on, unless that is 0. */
    fun lose(absent: List<Long>, from: Long) {
        val firstListed = absent.minOrNull() ?: return
        val lost = absent.filterTo(HashSet()) { it < outbox.firstUnacked }
        if (from > 0) lost += from..<minOf(firstListed, outbox.firstUnacked)
        // They are selected first, because each new failure can displace a known one.
        val stored = lost.filter { failureOf(numbered(it)) == null }
        for (number in stored.sorted()) fail(number, ReceiptState.LOST)
        unreplicated.removeAll(lost)
    }

    /** Reports the outbox anew, because the membership has ended or, with "", continues. Its messages stay queued. */
    fun setExclusion(reason: String) {
        exclusion = reason
        for (number in outbox.pending) context.report(find(numbered(number)))
    }

    /** Starts a new incarnation. The stations have the old one's messages up to [lastNumber]. */
    fun renew(lastNumber: Long) {
        val (unknown, moved) = outbox.renumber(lastNumber)
        for (number in unknown) {
            failures.delete(numbered(number).key) // it may have expired only in this copy of the state
            fail(number, ReceiptState.UNKNOWN)
        }
        val former = identity.incarnation32
        identity.draw()
        unreplicated.clear()
        forgotten = 0
        val successors = moved.associate { (before, after) -> Numbered(former, before) to numbered(after) }
        idempotencyKeys.renumber(successors)
        for ((message, became) in successors) {
            // A lower number is also that of a message from another copy of the state.
            if (message.number > lastNumber) save(Failure(message, ReceiptState.PENDING, "", became))
            context.emit(Effect.Renumbered(message, became))
        }
    }

    /** Returns the outcome of a message, under its current number. */
    fun find(message: Numbered): Outcome {
        failureOf(message)?.let { return it.became?.let(::find) ?: Outcome(message, it.state, it.reason) }
        val (incarnation32, number) = message
        val entry = outbox.queued[number]
        return when {
            incarnation32 != identity.incarnation32 || number > outbox.highest -> Outcome(message, ReceiptState.UNKNOWN)
            entry == null -> Outcome(message, if (number <= forgotten) ReceiptState.UNKNOWN else ReceiptState.STORED)
            entry.isPlaceholder -> Outcome(message, ReceiptState.EXPIRED)
            exclusion.isEmpty() -> Outcome(message, ReceiptState.PENDING)
            number <= outbox.highestSent -> Outcome(message, ReceiptState.UNKNOWN, exclusion)
            else -> Outcome(message, ReceiptState.REFUSED, exclusion)
        }
    }

    /** Returns the messages that have failed or are pending, in the order of sending. */
    fun notStored(): List<Numbered> {
        val failed = failures.entries().mapNotNull { (_, failure) -> failure.message.takeIf { failure.became == null } }
        val byIncarnation = (failed + outbox.pending.map(::numbered)).groupBy { it.incarnation32 }
        return byIncarnation.values.flatMap { messages -> messages.sortedBy { it.number } }
    }

    private fun failureOf(message: Numbered): Failure? = failures[message.key]

    private fun save(failure: Failure) {
        failures[failure.message.key] = failure
        if (failures.size <= FAILURES_MAX) return
        val oldest = failures.first?.value?.message
        if (oldest?.incarnation32 == identity.incarnation32) forgotten = maxOf(forgotten, oldest.number)
        failures.limit(FAILURES_MAX)
    }
}

/** [became] is set if the message continues in a new incarnation. */
private class Failure(val message: Numbered, val state: ReceiptState, val reason: String, val became: Numbered? = null)

private val Numbered.key get() = "$incarnation32/$number"

private val NUMBERED_FORMAT =
    RecordFormat<Numbered>({ listOf(it.incarnation32, it.number) }, { record { Numbered(uint32(), natural()) } })

private val FAILURE_FORMAT = RecordFormat<Failure>(
    write = {
        mapOf(
            "message" to NUMBERED_FORMAT.write(it.message),
            "state" to it.state.code,
            "reason" to it.reason,
            "became" to it.became?.let(NUMBERED_FORMAT.write),
        )
    },
    read = {
        fields("message", "state", "reason", "became") {
            val message = NUMBERED_FORMAT.read(this)
            Failure(message, oneOf(ReceiptState.entries) { it.code }, text(), nullable(NUMBERED_FORMAT.read))
        }
    },
)
