// The identities of messages. The protocol fixes their fields, so they can be data classes.

package roamcast.agent

private const val INCARNATION_MAX = 0xffff_ffffL

/**
 * The identity of a durable message, which is the same at every host and in its sender's receipt.
 *
 * @property sender The name of the host that sent the message.
 * @property incarnation32 An unsigned number of 32 bits that identifies the sender's state.
 * @property number The message's place among those sent from that state.
 */
public data class MessageKey(val sender: String, val incarnation32: Long, val number: Long) {
    init {
        require(incarnation32 in 0..INCARNATION_MAX && number >= 0) { "a number of the key $this is out of range" }
    }

    /** Returns `SENDER/INCARNATION/NUMBER`, the text that the other agents and the bridge use. */
    override fun toString(): String = "$sender/$incarnation32/$number"

    /** Reads keys. */
    public companion object {
        private val FORM = Regex("(.+)/([0-9]{1,10})/([0-9]{1,18})", RegexOption.DOT_MATCHES_ALL)

        /** Reverses [MessageKey.toString]. Throws [IllegalArgumentException] for any other text. */
        public fun parse(text: String): MessageKey {
            val match = requireNotNull(FORM.matchEntire(text)) { "a key has the form SENDER/INCARNATION/NUMBER" }
            val (sender, incarnation32, number) = match.destructured
            return MessageKey(sender, incarnation32.toLong(), number.toLong())
        }
    }
}

/** The [slot] of the station that accepted a message, and its number [n] there. A failover can change it. */
public data class MessageId(val slot: Int, val n: Long)

/** The logical [clock] and the [slot] of a station. On a topic, the largest stamp is the newest at every host. */
public data class Stamp(val clock: Long, val slot: Int) : Comparable<Stamp> {
    override fun compareTo(other: Stamp): Int = compareValuesBy(this, other, { it.clock }, { it.slot })
}
