// Decodes the frames that a station sends. The arguments of each constructor are in the order of the wire.

package roamcast.wire

private const val COUNTER_MAX = (1L shl 40) - 1
private const val PROOF_BYTES_MAX = 64
private val LIVE_KINDS = setOf(Kind.BROADCAST, Kind.MAIL, Kind.TOPIC)

/** Returns the frame, or null for a kind of a later version. Throws [DecodeError]. */
internal fun decodeDown(encoded: ByteArray): DownFrame? = with(Elements(Cbor.decode(encoded))) {
    when (natural()) {
        8L -> welcome()
        9L -> msg()
        10L -> Uack(epoch = natural(), lastNumber = natural(), slot(), counter(), optionalProof())
        11L -> pong()
        12L -> Wait(reason = text(), station = slot(), since = natural(), remaining = optionalNatural())
        13L -> Reset(epoch = natural(), lastNumber = optionalNatural())
        14L -> Stale(highest = natural())
        15L -> Replaced(epoch = natural())
        16L -> Refused(code = text(), text = text())
        17L -> NoSession
        18L -> Left
        20L -> Move(stations())
        22L -> Ask(epoch = natural())
        25L -> Unsubscribed(epoch = natural(), ended(), past = optionalVector())
        28L -> liveMsg()
        29L -> LiveRefused(code = text(), text = text(), tag = natural())
        92L -> fragment()
        93L -> LinkOptions(windowBytes = natural(), runs = optionalFlag(), properties = optionalFlag())
        94L -> Progress
        95L -> Rejected(epoch = natural(), number = natural(), slot(), counter(), reason = text())
        99L -> RetainedPage(page = natural(), entries = list { record { natural() to item() } }, isLast = flag())
        else -> null
    }
}

private fun Elements.welcome() = Welcome(
    version = record { Version(int(), int()) },
    epoch = natural(),
    lastNumber = natural(),
    gap = flag(),
    at = long(),
    messageBytesMax = int(0, BODY_BYTES_MAX),
    windowEntries = natural(),
    stations = stations(),
    passed = ids(),
    absent = list { natural() },
    ended = ended(),
    reading = natural(),
    grant = optional(null) { nullable { record { Grant(base = vector(), past = vector(), clock = natural()) } } },
    proof = optionalProof(),
    absentFrom = optionalNatural(),
    lifetimes = optionalFlag(),
    liveDelta = optionalNatural(),
    isAlone = optionalFlag(),
    sent = optional(null) { nullable { long() } },
)

private fun Elements.pong() = Pong(
    sent = long(),
    safe = natural(),
    passed = ids(),
    reading = optionalNatural(),
    pages = optionalNatural(),
    proof = optionalProof(),
    pingMax = optionalNatural(),
    stable = optionalVector(),
    end = optional(null) { nullable { long() } },
    query = optionalNatural(),
    topics = optional(emptyList()) { list { text() } },
)

private fun Elements.liveMsg() = LiveMsg(
    last = long(),
    id = record { LiveId(natural(), slot()) },
    sender = text(),
    incarnation32 = uint32(),
    kind = Kind.of(int()).takeIf { it in LIVE_KINDS } ?: throw DecodeError("a live message of a durable kind"),
    topic = text(),
    left = natural(),
    at = natural(),
    body = bytes(0, BODY_BYTES_MAX),
    past = optionalVector(),
    clock = optionalNatural(),
    properties = optional(null) { properties() },
)

private fun Elements.fragment() = Fragment(
    offset = int(0, DOWN_FRAME_BYTES_MAX),
    total = int(1, DOWN_FRAME_BYTES_MAX),
    data = bytes(1, FRAGMENT_BYTES),
    tag = optionalNatural(),
)

private fun Elements.msg(): Msg {
    val prev = long()
    val last = long()
    if (last < prev) throw DecodeError("the frame ends before its start")
    return Msg(prev, last, entries(prev, last), optional(emptyList()) { skipped(prev, last) }, optionalNatural())
}

private fun Elements.entries(prev: Long, last: Long): List<Pair<Long, Item>> {
    var at = prev
    var subscribed: String? = null
    return list {
        val position = positionAfter(at, last)
        val item = item()
        val isRetained = item.topic == subscribed && item.kind.isValue
        if (position == at && !isRetained) throw DecodeError("positions do not ascend within the frame")
        at = position
        subscribed = item.topic.takeIf { item.kind == Kind.SUB }
        position to item
    }
}

private fun Elements.skipped(prev: Long, last: Long): List<Skipped> {
    var at = prev
    val reached = HashMap<Int, Long>()
    return list {
        at = positionAfter(at, last)
        val origin = slot()
        val before = reached[origin] ?: 0
        val n = before + long(0, COUNTER_MAX - before)
        reached[origin] = n
        Skipped(at, origin, n)
    }
}

/** Reads a step. A sum that overflows is below [at], and is refused too. */
private fun Elements.positionAfter(at: Long, last: Long): Long =
    (at + natural()).takeIf { it in at..last } ?: throw DecodeError("a position is above the frame's last")

private fun Elements.item(): Item = record {
    val start = Item(slot(), counter(), text(), uint32(), natural(), Kind.of(int()), bytes(0, BODY_BYTES_MAX))
    val hasTopic = start.kind >= Kind.TOPIC
    start.copy(
        topic = if (hasTopic) text() else "",
        hlc = if (hasTopic) natural() else 0,
        properties = optional(null) { properties() },
        time = optionalNatural(),
        expires = optionalNatural(),
        isPlaceholder = optionalFlag(),
        count = optional(1) { int(1, PACK_MESSAGES_MAX) },
    ).apply { if (isPack) checkPack() }
}

internal fun Elements.properties(): Properties? = nullable {
    record {
        Properties(
            headers = list { text() to text() }.toMap(),
            inReplyTo = nullable { record { MessageKey(text(), uint32(), natural()) } },
        )
    }
}

internal fun Elements.stations(): List<Station> = list {
    record { Station(id = text(), slot(), endpoint = text(), key = bytes(KEY_CHARS, KEY_CHARS).decodeToString()) }
}

private fun Elements.ended() = list { record { EndedSubscription(slot(), counter(), text()) } }

private fun Elements.ids() = list { MessageId(slot(), counter()) }

/** The agent stores vectors and returns them in HELLO, which every station would refuse with a longer one. */
private fun Elements.vector(): Vector =
    list { counter() }.takeIf { it.size <= SLOT_MAX + 1 } ?: throw DecodeError("a vector has too many slots")

private fun Elements.natural() = long(least = 0)

private fun Elements.slot() = int(0, SLOT_MAX)

private fun Elements.counter() = long(0, COUNTER_MAX)

private fun Elements.uint32() = long(0, 0xffff_ffff)

private fun Elements.optionalNatural() = optional(0L) { natural() }

private fun Elements.optionalFlag() = optional(false) { flag() }

private fun Elements.optionalVector() = optional(emptyList()) { vector() }

private fun Elements.optionalProof() = optional(EMPTY) { bytes(0, PROOF_BYTES_MAX) }
