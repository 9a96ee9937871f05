package roamcast.core

import roamcast.wire.Item
import roamcast.wire.Kind

private const val HOSTS_MAX = 10_000

/** [order] is twice the host's epoch, plus 1 if it is offline. */
internal class Presence(val host: String, val order: Long)

/**
 * Skips presence that is older than presence which the application already has.
 *
 * A station that was cut off may report an old session as offline long after another has reported the next one as
 * online. A retained value is compared only with this process's events, because a subscription must begin with one.
 */
internal class PresenceOrder(state: State) {
    private val saved = state.table("presence", { text() }, RecordFormat<Long>({ it }, { natural() }))
    private val delivered = HashMap<String, Long>()

    /** Records and returns the item's value, or returns null if it is outdated. */
    fun admit(item: Item, isRetained: Boolean): Presence? {
        val host = "${item.incarnation32}/${item.sender}"
        val epoch = minOf(item.number, Long.MAX_VALUE / 2) // the other host has chosen it
        val order = 2 * epoch + if (item.kind == Kind.OFFLINE) 1 else 0
        val newest = delivered[host] ?: if (isRetained) null else saved[host]
        if (newest != null && order < newest) return null
        delivered[host] = order
        return Presence(host, order)
    }

    fun acknowledged(presence: Presence) {
        saved.delete(presence.host) // which makes it the newest
        saved[presence.host] = presence.order
        saved.limit(HOSTS_MAX)
    }

    /** Discards all values after a gap, in which the stations may have lost the newest. */
    fun clear() {
        saved.clear()
        delivered.clear()
    }
}
