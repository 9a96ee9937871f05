// The core's outputs, and the values that all its parts share.

package roamcast.core

import roamcast.wire.MessageId
import roamcast.wire.Station
import roamcast.wire.UpFrame

/** [code] is the name in a saved record. */
internal enum class ReceiptState(val code: String) {
    PENDING("pending"),
    STORED("stored"),
    REFUSED("refused"),
    EXPIRED("expired"),
    LOST("lost"),
    UNKNOWN("unknown"),
    SENT("sent"),
    DROPPED("dropped"),
}

/** A message of this host. A live message has the incarnation 0 and a negative number. */
internal data class Numbered(val incarnation32: Long, val number: Long)

internal data class Outcome(
    val message: Numbered,
    val state: ReceiptState,
    val reason: String = "",
    val id: MessageId? = null,
)

/** The driver performs effects in order, each after the changes of state that preceded it are durable. */
internal sealed interface Effect {
    data class Connect(val connection: Int, val station: Station) : Effect

    /** Closes all other connections. If [isPolite], their queued frames leave first. */
    data class Keep(val connections: List<Int>, val isPolite: Boolean) : Effect

    data class Send(val connection: Int, val frame: UpFrame, val since: Long) : Effect

    data class Receipt(val outcome: Outcome) : Effect

    data class Renumbered(val message: Numbered, val became: Numbered) : Effect
}

/** [now] is a positive monotonic time, and [wall] is the device's wall clock. */
internal data class Clocks(val now: Long, val wall: Long)

internal class Context(
    val name: String,
    val settings: Settings,
    val state: State,
    private val randomInt: () -> Int,
    var clocks: Clocks,
) {
    /** The number of the connection in use; 0 if there is none. */
    var connection = 0
    private var effects = ArrayList<Effect>()

    val now: Long get() = clocks.now

    /** Returns 32 random bits as an unsigned number. */
    fun random32(): Long = randomInt().toUInt().toLong()

    /** Returns a random integer from 0 to [most], which must be below 2^32. */
    fun randomUpTo(most: Long): Long = (random32() * (most + 1)) ushr Int.SIZE_BITS

    fun emit(effect: Effect) {
        effects += effect
    }

    fun send(frame: UpFrame) = emit(Effect.Send(connection, frame, now))

    fun report(outcome: Outcome) = emit(Effect.Receipt(outcome))

    fun takeEffects(): List<Effect> = effects.also { effects = ArrayList() }
}
