package roamcast.core

import roamcast.wire.EndedSubscription
import roamcast.wire.MessageId

private val ALL = idText(0, 0)

/** The notices that concern no subscription, in the order in which a restart repeats them. */
private val GENERAL = listOf(Notice.Type.STATE_LOST, Notice.Type.DISCONTINUITY)

internal class Notice(
    val type: Type,
    /** For [Type.ENDED], the id of the SUB and its topic. Otherwise empty. */
    val sub: String,
    val topic: String,
    /** It is next once this many entries have left the buffer. */
    var after: Long,
) {
    enum class Type(val code: String) {
        DISCONTINUITY("discontinuity"),
        STATE_LOST("state-lost"),
        ENDED("ended"),
    }

    /** Whether an earlier process may have delivered it. */
    var isInherited = false

    /** As in [Entry]. */
    var delivery = 0L
}

/**
 * Events that are not entries of the stream. Each is repeated after a restart until it is acknowledged.
 *
 * A station repeats the end of a subscription until it knows that the host has it, so the host remembers the end until
 * no WELCOME lists it. The id (0, 0) stands for all subscriptions, and counts once in each session that reports it.
 *
 * [entriesSoFar] returns the number of entries that have entered the buffer.
 */
internal class Notices(state: State, private val entriesSoFar: () -> Long) {
    /** The end of a subscription. [topic] is null once the application has acknowledged it. */
    private class End(val topic: String?)

    var taken = 0L
        private set
    val waiting = ArrayDeque<Notice>()
    private val delivered = ArrayDeque<Notice>()

    /** By the id of the SUB. */
    private val ended = state.table("ended", { text() }, RecordFormat<End>({ it.topic }, { End(nullable { text() }) }))
    private var allEndedIn = 0L

    /** By topic, the id of the last SUB that was delivered. */
    private val subscribed = HashMap<String, MessageId>()

    init {
        state.cell("notices", save = { GENERAL.filter { type -> isOutstanding { it.type == type } }.map { it.code } }) {
            for (type in list { oneOf(GENERAL) { it.code } }) add(type)
        }
        for ((sub, end) in ended.entries()) if (end.topic != null) add(Notice.Type.ENDED, sub, end.topic)
        for (notice in waiting) notice.isInherited = true
    }

    val hasUnacknowledged: Boolean get() = delivered.isNotEmpty()

    /** Queues a notice behind the buffered entries, unless an equal one is waiting. */
    fun add(type: Notice.Type, sub: String = "", topic: String = "") {
        if (waiting.none { it.type == type && it.sub == sub }) waiting += Notice(type, sub, topic, entriesSoFar())
    }

    /** Processes a station's list of ended subscriptions. The list in a WELCOME is complete. */
    fun endSubscriptions(list: List<EndedSubscription>, epoch: Long, isComplete: Boolean) {
        if (isComplete) {
            val listed = list.mapTo(HashSet()) { idText(it.slot, it.n) }
            for ((sub, end) in ended.entries()) if (end.topic == null && sub !in listed) ended.delete(sub)
        }
        for ((slot, n, topic) in list) {
            val sub = idText(slot, n)
            val isKnown = if (sub == ALL) allEndedIn == epoch else ended[sub] != null
            if (isKnown) continue
            if (sub == ALL) allEndedIn = epoch
            val latest = subscribed[topic]
            val isSuperseded = latest?.slot == slot && latest.n > n // a notice would seem to end the newer one
            ended[sub] = End(if (isSuperseded) null else topic)
            if (!isSuperseded) add(Notice.Type.ENDED, sub, topic)
        }
    }

    fun subDelivered(topic: String, id: MessageId) {
        subscribed[topic] = id
    }

    /** Delivers the next notice as number [delivery], if it is due after [entriesTaken] entries. */
    fun take(entriesTaken: Long, delivery: Long): Notice? {
        if (waiting.isEmpty() || waiting.first().after > entriesTaken) return null
        val notice = waiting.removeFirst()
        taken++
        notice.delivery = delivery
        delivered += notice
        return notice
    }

    fun acknowledge(delivery: Long) = delivered.removeWhile({ it.delivery <= delivery }) { notice ->
        if (notice.type == Notice.Type.ENDED && !isOutstanding { it.sub == notice.sub }) {
            if (notice.sub == ALL) ended.delete(ALL) else ended[notice.sub] = End(null)
        }
    }

    /** The buffer has been cut, so no notice may wait for more entries than it has had. */
    fun bufferDropped() {
        for (notice in waiting) notice.after = minOf(notice.after, entriesSoFar())
    }

    /** Starts a new incarnation, to which the ends of the former one's subscriptions are not reported. */
    fun renew() {
        ended.clear()
        waiting.removeAll { it.type == Notice.Type.ENDED }
    }

    private inline fun isOutstanding(matches: (Notice) -> Boolean) = delivered.any(matches) || waiting.any(matches)
}
