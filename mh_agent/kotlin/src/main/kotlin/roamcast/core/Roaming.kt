package roamcast.core

import roamcast.agent.UnknownStationException
import roamcast.wire.Station

/** The longest pause after the first failed round. It doubles up to 8 s. */
private const val BACKOFF = 500 * MS
private const val DOUBLINGS_MAX = 4

/** A session of this age counts as stable. */
private const val SETTLED = 5 * SECOND

/** With a resume token, a MOVE counts towards a redirect loop only if it ends a session younger than this. */
private const val REDIRECT_LOOP_AGE = 250 * MS

/**
 * Chooses the next station to try, and the pause between rounds of attempts.
 *
 * A round tries the last station first, then the others in random order. After a failed round the credential's stations
 * are tried too. Stations that redirected the host come last. A short session counts as a failed round.
 */
internal class Roaming(private val context: Context, private val enrolled: List<Station>) {
    /** The newest list from a station; empty if there is none. */
    private var reported = emptyList<Station>()
    private var round = ArrayDeque<Station>()
    private var failures = 0
    private val redirectedBy = HashSet<Int>()

    /** The slot at which a short session was lost, until the host has a stable one or attaches elsewhere. */
    private var lostAt: Int? = null

    init {
        context.state.cell("stations", save = { reported.map { listOf(it.id, it.slot, it.endpoint, it.key) } }) {
            reported = list { record { Station(id = text(), slot(), endpoint = text(), key = text()) } }
        }
    }

    val stations: List<Station> get() = reported.ifEmpty { enrolled }

    fun update(stations: List<Station>) {
        if (stations.isNotEmpty()) reported = stations
    }

    /** Starts a round: the slots in [first], the others in random order, and the slot [avoid] last. */
    fun beginRound(first: List<Int>, avoid: Int?) {
        val head = first.distinct().flatMap { slot -> stations.filter { it.slot == slot } }
        val rest = ArrayList<Station>()
        for (station in stations - head.toSet()) rest.add(context.randomUpTo(rest.size.toLong()).toInt(), station)
        val unlisted = if (failures > 0) enrolled - stations.toSet() else emptyList()
        val (late, early) = (head + rest + unlisted).partition { it.slot == avoid || it.slot in redirectedBy }
        round = ArrayDeque(early + late)
    }

    fun nextStation(): Station? = round.removeFirstOrNull()

    fun nameOf(slot: Int): String? = (stations.find { it.slot == slot } ?: enrolled.find { it.slot == slot })?.id

    /** Returns the slot of the station that the application asks for, and forgets any MOVE from it. */
    fun select(id: String): Int {
        val station = stations.find { it.id == id } ?: throw UnknownStationException(
            "unknown station \"$id\"; the known stations are ${stations.joinToString { it.id }}",
        )
        redirectedBy -= station.slot
        return station.slot
    }

    /** Records a MOVE. Returns whether to try another station at once, which each station allows once. */
    fun redirected(slot: Int, age: Long, hasToken: Boolean): Boolean {
        resetIfStable(if (hasToken && age >= REDIRECT_LOOP_AGE) SETTLED else age)
        val isFirst = redirectedBy.add(slot)
        return isFirst && stations.any { it.slot !in redirectedBy }
    }

    fun pauseAfterRound(): Long {
        failures++
        return jitter()
    }

    /** Returns the pause after losing a session of this age; 0 means to attach at once. */
    fun pauseAfterSession(age: Long): Long {
        if (resetIfStable(age)) return 0
        val pause = if (failures > 0) jitter() else 0
        failures++
        return pause
    }

    /** The same for a host with a token. It does not pause when stations fail one after another. */
    fun pauseAfterFailure(slot: Int, age: Long): Long {
        if (lostAt == null) failures = 0
        lostAt = slot
        return pauseAfterSession(age)
    }

    fun attached(slot: Int) {
        if (slot != lostAt) lostAt = null
    }

    fun forgetFailures() {
        failures = 0
    }

    private fun resetIfStable(age: Long): Boolean {
        if (age < SETTLED) return false
        failures = 0
        lostAt = null
        redirectedBy.clear()
        return true
    }

    /** The pause is fully random, so that agents that lost the same station spread out. */
    private fun jitter() = context.randomUpTo(BACKOFF shl minOf(failures - 1, DOUBLINGS_MAX))
}
