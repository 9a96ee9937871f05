package roamcast.core

import roamcast.wire.Pong

/**
 * The application's queries for the host's subscriptions, which a PING asks and its PONG answers.
 *
 * A query waits until a station has acknowledged the messages before it, so the answer includes every earlier change.
 * Queries are numbered from 1, and the answer to one also answers those before it.
 */
internal class Listing(private val outbox: Outbox) {
    private var asked = 0L
    private var answered = 0L

    /** The sequence number of the last message before the last query. */
    private var after = 0L
    private var topics = emptyList<String>()

    fun ask(): Long {
        follow()
        return ++asked
    }

    /** Lets the open query follow the outbox as it is now, for example after it was renumbered. */
    fun follow() {
        after = outbox.highest
    }

    /** The query for the next PING, or 0. */
    val due: Long get() = if (asked > answered && outbox.firstUnacked > after) asked else 0

    fun receive(pong: Pong) {
        if (pong.query !in answered + 1..asked) return
        answered = pong.query
        topics = pong.topics
    }

    fun answer(query: Long): List<String>? = if (query <= answered) topics.toList() else null
}
