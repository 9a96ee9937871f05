package roamcast.agent

import roamcast.core.Core
import roamcast.core.Delivery
import roamcast.core.NEVER
import roamcast.core.saturatingPlus

/** A delivery that has left the core. */
internal class Taken(val delivery: Delivery, isRedelivered: Boolean) {
    /** Whether the application may have seen it. A reader sets this when it passes the event on. */
    @Volatile
    var wasSeen = isRedelivered

    /** Whether it has expired while it waited for a reader. */
    var isSkipped = false

    /** The end of its lifetime or deadline, by [DeviceClock.elapsed]. */
    var expiresAt = NEVER
}

/** The deliveries that have left the core and are not acknowledged. Only the core's thread uses this. */
internal class Deliveries(private val core: Core, private val clock: DeviceClock) {
    private val inbox = core.host.inbox

    /** The deliveries that the current reader has, and behind them those that an earlier reader has left. */
    private val given = ArrayDeque<Taken>()
    private val returned = ArrayDeque<Taken>()
    private var acknowledged = 0L

    fun take(limit: Int): List<Taken> {
        // No acknowledgement need ever come for a live message.
        if (given.lastOrNull()?.isSpentLive == true) given.removeAt(given.lastIndex)
        return buildList {
            while (size < limit) add(next()?.also(given::add) ?: break)
        }.onEach { it.expiresAt = clock.elapsedAt(expiryOf(it.delivery)) }
    }

    /** Skips deliveries that have expired between [take] and their reader. */
    fun skipGiven(expired: List<Taken>) {
        expired.forEach(::markSkipped)
        given.removeAll { it.isSkipped && it.delivery is Delivery.OfLive }
        acknowledge(acknowledged)
    }

    /** Acknowledges all deliveries up to [number], and the skipped ones that follow them. */
    fun acknowledge(number: Long) {
        acknowledged = maxOf(acknowledged, number)
        while (given.firstOrNull()?.let { it.isSkipped || it.isDone } == true) {
            acknowledged = maxOf(acknowledged, given.removeAt(0).delivery.number)
        }
        inbox.acknowledge(acknowledged)
    }

    /** Keeps the current reader's deliveries for the next reader. */
    fun takeBack() {
        returned.addAll(0, given)
        given.clear()
    }

    private fun next(): Taken? {
        while (true) {
            val first = returned.firstOrNull() ?: return core.take()?.let { Taken(it.delivery, it.isRedelivered) }
            val hasExpired = !first.isDone && (first.isSkipped || hasExpired(first.delivery))
            if (hasExpired && first.delivery is Delivery.OfItem && inbox.clock.isInDoubt) return null
            returned.removeAt(0)
            when {
                hasExpired -> skip(first)
                !first.isDone -> return first
            }
        }
    }

    private fun hasExpired(delivery: Delivery) = when (delivery) {
        is Delivery.OfItem -> inbox.clock.hasExpired(delivery.item, core.context.now)
        is Delivery.OfLive -> core.context.now > delivery.deadline
        is Delivery.OfNotice -> false
    }

    private fun expiryOf(delivery: Delivery): Long {
        if (delivery is Delivery.OfLive) return delivery.deadline
        val expires = (delivery as? Delivery.OfItem)?.item?.expires ?: 0
        val stationNow = inbox.clock.at(core.context.now)
        val isKnown = stationNow in 1..<expires && !inbox.clock.isInDoubt
        return if (isKnown) core.context.now.saturatingPlus(expires - stationNow) else NEVER
    }

    private fun skip(taken: Taken) {
        markSkipped(taken)
        if (taken.delivery is Delivery.OfLive) return
        given.add(taken)
        acknowledge(acknowledged)
    }

    private fun markSkipped(taken: Taken) {
        taken.isSkipped = true
        if (taken.delivery is Delivery.OfLive) {
            inbox.live.given--
            inbox.live.expired++
        }
    }

    private val Taken.isSpentLive get() = delivery is Delivery.OfLive && wasSeen

    private val Taken.isDone get() = if (delivery is Delivery.OfLive) wasSeen else delivery.number <= acknowledged
}
