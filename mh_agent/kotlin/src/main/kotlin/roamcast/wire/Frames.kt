// The frames of the host link. transport/wire.cddl explains every field. Times are microseconds.

package roamcast.wire

internal val VERSION = Version(1, 8)
internal const val DOWN_FRAME_BYTES_MAX = 436_240
internal const val BODY_BYTES_MAX = 256 shl 10
internal const val LIVE_BYTES_MAX = 64 shl 10
internal const val SLOT_MAX = 1023

/** [Welcome.at] in the first session of an incarnation that replaces an older one. */
internal const val JOINED_AT = -(1L shl 32)

internal enum class Kind(val code: Int) {
    BROADCAST(0),
    MAIL(1),
    REFUSED(2),
    TOPIC(8),
    RETAINED(9),
    CLEAR(10),
    SUB(11),
    UNSUB(12),
    NOSUB(13),
    ONLINE(14),
    OFFLINE(15),
    ;

    val isMessage: Boolean get() = this <= CLEAR && this != REFUSED
    val isSubscription: Boolean get() = this in SUB..NOSUB
    val isPresence: Boolean get() = this >= ONLINE

    /** Whether an item of this kind can be a topic's retained message. */
    val isValue: Boolean get() = this == RETAINED || isPresence

    companion object {
        fun of(code: Int): Kind = entries.find { it.code == code } ?: throw DecodeError("an unknown kind of message")
    }
}

internal data class Version(val major: Int, val minor: Int)

/** The slot of the station that accepted a message, and its number there. */
internal data class MessageId(val slot: Int, val n: Long)

/** A message's identity, which is the same at every host and in its sender's receipt. */
internal data class MessageKey(val sender: String, val incarnation32: Long, val number: Long)

internal data class LiveId(val stamp: Long, val slot: Int)

/** One counter for each slot. A missing tail is 0. */
internal typealias Vector = List<Long>

/** [key] is the CURVE public key in Z85. */
internal data class Station(val id: String, val slot: Int, val endpoint: String, val key: String)

internal data class EndedSubscription(val slot: Int, val n: Long, val topic: String)

internal data class Skipped(val position: Long, val slot: Int, val n: Long)

internal data class Properties(val headers: Map<String, String>, val inReplyTo: MessageKey?)

internal interface Content {
    val body: ByteArray
    val properties: Properties?
}

internal data class Item(
    val slot: Int,
    val n: Long,
    val sender: String,
    val incarnation32: Long,
    val number: Long,
    val kind: Kind,
    override val body: ByteArray,
    val topic: String = "",
    val hlc: Long = 0,
    override val properties: Properties? = null,
    val time: Long = 0,
    val expires: Long = 0,
    val isPlaceholder: Boolean = false,
    /** The number of messages that it stands for; see Packs.kt. */
    val count: Int = 1,
) : Content

internal data class ResumeToken(val acked: Vector, val given: Vector, val past: Vector)

internal data class Grant(val base: Vector, val past: Vector, val clock: Long)

/** A frame from the agent to a station. */
internal sealed interface UpFrame

/** A frame from a station to the agent. */
internal sealed interface DownFrame

internal data class Fragment(
    val offset: Int,
    val total: Int,
    val data: ByteArray,
    val tag: Long = 0,
) : UpFrame, DownFrame

/** [incarnation] holds the 64 bits of an unsigned number. [retained] is a SUB's number and where to continue. */
internal data class Hello(
    val version: Version,
    val name: String,
    val incarnation: Long,
    val ephemeral: Boolean,
    val epoch: Long,
    val last: Int,
    val lastEpoch: Long,
    val cursor: Long,
    val firstUnacked: Long,
    val pingS: Long,
    val token: ResumeToken? = null,
    val retained: Pair<Long, Long> = 0L to 0L,
    val proof: ByteArray = EMPTY,
    val unchangedFrom: Long = 0,
    val sentTo: Vector = emptyList(),
    val login: ByteArray = EMPTY,
) : UpFrame

internal data class Data(
    val epoch: Long,
    val number: Long,
    val cursor: Long,
    val to: String?,
    override val body: ByteArray,
    override val properties: Properties? = null,
    val lifetime: Long = 0,
    val arrival: Long = 0,
) : UpFrame, Content

internal data class TopicData(
    val epoch: Long,
    val number: Long,
    val cursor: Long,
    val kind: Kind,
    val topic: String,
    override val body: ByteArray,
    val timestamp: Long = 0,
    override val properties: Properties? = null,
    val lifetime: Long = 0,
    val arrival: Long = 0,
) : UpFrame, Content

internal data class LiveData(
    val epoch: Long,
    val number: Long,
    val to: String?,
    val isTopic: Boolean,
    val deadline: Long,
    override val body: ByteArray,
    val tag: Long,
    override val properties: Properties? = null,
    val arrival: Long = 0,
) : UpFrame, Content

internal data class Ack(val epoch: Long, val cursor: Long, val acked: Vector = emptyList()) : UpFrame

internal data class Ping(
    val epoch: Long,
    val cursor: Long,
    val acked: Vector = emptyList(),
    val query: Long = 0,
    val login: ByteArray = EMPTY,
) : UpFrame

internal data class Detach(val epoch: Long) : UpFrame

internal data class Leave(val epoch: Long) : UpFrame

internal data class Heard(val epoch: Long) : UpFrame

internal data class Seen(
    val epoch: Long,
    val seen: List<MessageId>,
    val ack: Long,
    val highestSent: Long,
    val stored: List<Long>,
) : UpFrame

internal data class LiveFlow(val paused: Boolean) : UpFrame

internal data class RetainedAck(val epoch: Long, val page: Long) : UpFrame

/** [sent] is the last position of the MSG frames that accompany it; null if there are none, or it is not stated. */
internal data class Welcome(
    val version: Version,
    val epoch: Long,
    val lastNumber: Long,
    val gap: Boolean,
    val at: Long,
    val messageBytesMax: Int,
    val windowEntries: Long,
    val stations: List<Station>,
    val passed: List<MessageId>,
    val absent: List<Long>,
    val ended: List<EndedSubscription>,
    val reading: Long,
    val grant: Grant? = null,
    val proof: ByteArray = EMPTY,
    val absentFrom: Long = 0,
    val lifetimes: Boolean = false,
    val liveDelta: Long = 0,
    val isAlone: Boolean = false,
    val sent: Long? = null,
) : DownFrame

/** [entries] pairs each item with its position. All positions, and the numbers in [skipped], are absolute. */
internal data class Msg(
    val prev: Long,
    val last: Long,
    val entries: List<Pair<Long, Item>>,
    val skipped: List<Skipped> = emptyList(),
    val clock: Long = 0,
) : DownFrame

internal data class Uack(
    val epoch: Long,
    val lastNumber: Long,
    val slot: Int,
    val n: Long,
    val proof: ByteArray = EMPTY,
) : DownFrame

internal data class Pong(
    val sent: Long,
    val safe: Long,
    val passed: List<MessageId>,
    val reading: Long = 0,
    val pages: Long = 0,
    val proof: ByteArray = EMPTY,
    val pingMax: Long = 0,
    val stable: Vector = emptyList(),
    val end: Long? = null,
    val query: Long = 0,
    val topics: List<String> = emptyList(),
) : DownFrame

internal data class Wait(val reason: String, val station: Int, val since: Long, val remaining: Long = 0) : DownFrame

internal data class LiveMsg(
    val last: Long,
    val id: LiveId,
    val sender: String,
    val incarnation32: Long,
    val kind: Kind,
    val topic: String,
    val left: Long,
    val at: Long,
    override val body: ByteArray,
    val past: Vector = emptyList(),
    val clock: Long = 0,
    override val properties: Properties? = null,
) : DownFrame, Content

internal data class LinkOptions(
    val windowBytes: Long,
    val runs: Boolean = false,
    val properties: Boolean = false,
) : DownFrame

/** [entries] pairs each item with the number of its owner. */
internal data class RetainedPage(val page: Long, val entries: List<Pair<Long, Item>>, val isLast: Boolean) : DownFrame

internal data class Reset(val epoch: Long, val lastNumber: Long = 0) : DownFrame

internal data class Stale(val highest: Long) : DownFrame

internal data class Replaced(val epoch: Long) : DownFrame

internal data class Ask(val epoch: Long) : DownFrame

internal data class Refused(val code: String, val text: String) : DownFrame

internal data object NoSession : DownFrame

internal data object Left : DownFrame

internal data object Progress : DownFrame

internal data class Move(val stations: List<Station>) : DownFrame

internal data class Unsubscribed(
    val epoch: Long,
    val ended: List<EndedSubscription>,
    val past: Vector = emptyList(),
) : DownFrame

internal data class LiveRefused(val code: String, val text: String, val tag: Long) : DownFrame

internal data class Rejected(
    val epoch: Long,
    val number: Long,
    val slot: Int,
    val n: Long,
    val reason: String,
) : DownFrame
