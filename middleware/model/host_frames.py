"""Frames of the host link, between an agent and its station.

Up frames go from the agent to the station, down frames the other way. docs/internals/host-link.md describes the
protocol, and transport/wire.cddl the encoding, which follows the order of the fields. Many frames share these terms:

- `epoch` numbers a host's attach attempts. Only the host increments it. A session has the epoch of its attempt.
- A *position* is an index in the stream that the station sends during one session. A `cursor` is a position.
- A *sequence number* (`number`) counts the messages that a host sends during one incarnation, from 1.
- (slot, n) is a message id: the slot of the origin station and the number in that station's stream.
- A `body` is a payload (`model.payloads`), which includes the message's headers.
- A vector has one counter per slot, and covers all log entries up to these numbers. The fields that serve the resume
  token have their default values in a session without a `Grant`.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import Final

from roamcast.middleware.model.fragments import Fragment
from roamcast.middleware.model.rows import Item, Kind, Vector

PROTOCOL_VERSION = (1, 8)
"""(major, minor) of the host link. A station refuses another major version, and any below `Settings.lowest_version`."""

PACKS_VERSION = (1, 8)
"""The version from which an agent reads packs (`model.packs`)."""

PROBE_VERSION = (1, 1)
"""The version in the HELLO with epoch 0 by which a bridge checks its group (`mh_agent/probe.py`). A station answers it
although the version is too low for a session, because a bridge takes a refusal for "undecided" and carries on."""

RUN_MESSAGES_MAX = 64
"""The most messages in one DATA_RUN or TOPIC_RUN."""

PAGES_AHEAD = 4
"""The most RETAINED_PAGE frames that a station sends beyond the last RETAINED_ACK."""

EXPIRED: Final = "(expired)"
"""The recipient of the placeholder of a message that expired before it was sent. The placeholder uses up the message's
sequence number. No host can have this name, so stations refuse it."""
EXPIRED_REFUSAL: Final = f"not sent in time {EXPIRED}"

JOINED_AT = -(1 << 32)
"""The value of `Welcome.at` in the first session of an incarnation that replaces an older one. It is far below zero, so
that the older incarnation's whole backlog fits between it and position 0."""


# ---- agent to station ----


@dataclass(frozen=True, slots=True)
class ResumeToken:
    """A host's position in a form that every station understands. The agent only merges and returns these vectors."""

    acked: Vector
    """Everything through the last message that the application has acknowledged."""
    given: Vector
    """Everything through the last message that this process has delivered. The next session starts here."""
    past: Vector
    """Everything that the host has ever received or been notified of. The next station must have delivered it."""


@dataclass(frozen=True, slots=True)
class Hello:
    """An attach attempt: the agent's first frame on every connection."""

    version: tuple[int, int]
    """The agent's (major, minor) version."""
    name: str
    """The host's enrolled name."""
    incarnation: int
    """64 random bits that identify the agent's state. An agent that loses its state draws new ones."""
    ephemeral: bool
    """True if the agent keeps no state, so that its custody expires after `Settings.ephemeral_away_max`."""
    epoch: int
    """The epoch of this attempt."""
    last: int
    """The slot of the previous session's station; in an incarnation's first HELLO, of the enrolling station."""
    last_epoch: int
    """The epoch of the last session whose WELCOME arrived; 0 if this incarnation has had none."""
    cursor: int
    """The position up to which the application has acknowledged everything in session `last_epoch`."""
    first_unacked: int
    """The lowest sequence number that no station has acknowledged."""
    ping_s: int
    """The agent's ping interval in seconds. The station derives its silence timeout from it."""
    token: ResumeToken | None = None
    """The resume token, once a station has granted one."""
    retained: tuple[int, int] = (0, 0)
    """The sequence number of a delivered SUB to a wildcard whose last page is missing, and the owner of the last
    retained message that the host has of it. The remaining pages then follow the first RETAINED_ACK."""
    proof: bytes = b""
    """The newest `proof` from any station; see `Welcome`."""
    unchanged_from: int = 0
    """With a token: no message from this sequence number on is a SUB or UNSUB. 0 if that is not stated."""
    sent_to: Vector = ()
    """By slot, the highest number from `first_unacked` on that this state may have sent to that station. Index 0
    applies to every station. It is empty if the agent does not state this."""
    login: bytes = b""
    """The pass of the host's newest credential; empty if it has none."""


@dataclass(frozen=True, slots=True)
class Ack:
    """A cumulative acknowledgement. The agent sends it in batches, and once to confirm each WELCOME."""

    epoch: int
    cursor: int
    """The position up to which the application has acknowledged everything."""
    acked: Vector = ()
    """As in `ResumeToken`; empty while the agent has no token."""


@dataclass(unsafe_hash=True, slots=True)  # never changed, but freezing slows its construction
class Data:
    """A broadcast or direct message. The agent resends it in later sessions until a station acknowledges it."""

    epoch: int
    number: int
    """The message's sequence number."""
    cursor: int
    """The last position delivered to the application before it sent this message. It acknowledges nothing."""
    to: str | None
    """The recipient's name; None for a broadcast."""
    body: bytes
    lifetime: int = 0
    """The remaining lifetime in microseconds, which is 1 for a resent message that has expired; 0 for no limit."""
    arrival: int = 0
    """The station's clock at which the frame arrives unless it is held up, as the agent estimates it; 0 if unknown.
    The station subtracts a delay beyond that from `lifetime`."""
    count: int = 1
    """The number of messages, if the frame is a pack (`model.packs`)."""


@dataclass(unsafe_hash=True, slots=True)  # never changed, but freezing slows its construction
class TopicData:
    """A publication or a change of subscription. It shares the outbox and the sequence numbers with `Data`."""

    epoch: int
    number: int
    """The message's sequence number."""
    cursor: int
    """As in `Data`."""
    kind: Kind
    """TOPIC, RETAINED, SUB or UNSUB. RETAINED with an empty body clears the topic's retained message."""
    topic: str
    """The topic's name."""
    body: bytes
    timestamp: int = 0
    """For TOPIC and RETAINED, the message's timestamp in UTC microseconds; 0 if the station sets it."""
    lifetime: int = 0
    arrival: int = 0
    count: int = 1
    """As in `Data`. Only the kind TOPIC can be a pack."""


@dataclass(frozen=True, slots=True)
class DataRun:
    """Several `Data` frames with consecutive numbers that differ only in their bodies. See `model.runs`."""

    epoch: int
    number: int
    """The sequence number of the first message."""
    cursor: int
    to: str | None
    messages: tuple[bytes, ...]
    """The bodies."""


@dataclass(frozen=True, slots=True)
class TopicRun:
    """Several `TopicData` frames of kind TOPIC with consecutive numbers, on one topic. See `model.runs`."""

    epoch: int
    number: int
    """The sequence number of the first message."""
    cursor: int
    topic: str
    messages: tuple[tuple[bytes, int], ...]
    """(body, timestamp) of each message."""


@dataclass(frozen=True, slots=True)
class Ping:
    """The agent's keepalive, answered by PONG. It also acknowledges up to `cursor`, like `Ack`."""

    epoch: int
    cursor: int
    acked: Vector = ()
    query: int = 0
    """If not 0, the agent asks for the host's subscriptions. The PONG repeats this number."""
    login: bytes = b""
    """A pass that is newer than that of HELLO. It extends the session."""


@dataclass(frozen=True, slots=True)
class Detach:
    """The agent ends the session. The host counts as away at once, and the station keeps custody."""

    epoch: int


@dataclass(frozen=True, slots=True)
class Leave:
    """The agent ends the host's membership permanently. The station answers LEFT once that is durable."""

    epoch: int


@dataclass(frozen=True, slots=True)
class Seen:
    """The agent's answer to ASK: the host's own record of its progress, which replaces that of a lost station."""

    epoch: int
    seen: tuple[tuple[int, int], ...]
    """(slot, n) pairs: each message of that slot up to n is acknowledged by the application or is not for this host.
    Empty if no station has reported `passed` yet."""
    ack: int
    """The sequence number up to which a station has acknowledged the host's messages, or delivered them back to it."""
    highest_sent: int
    """The highest sequence number that the agent has ever transmitted."""
    stored: tuple[int, ...]
    """The newest `STORED_MAX` sequence numbers up to `ack` that are not known to be stored at every station."""


@dataclass(frozen=True, slots=True)
class Heard:
    """The agent's acknowledgement of UNSUBSCRIBED. The station stops repeating what it has reported so far."""

    epoch: int


@dataclass(unsafe_hash=True, slots=True)  # never changed, but freezing slows its construction
class LiveData:
    """A live message. The station forwards it at once or not at all, and answers only with LIVE_REFUSED."""

    epoch: int
    number: int
    """The sequence number of the host's last durable message, which this live message follows."""
    to: str | None
    """The name of the recipient or topic; None for a broadcast."""
    is_topic: bool
    """True if `to` names a topic."""
    deadline: int
    """The message's lifetime in microseconds. It is never delivered later."""
    body: bytes
    tag: int = 0
    """A value that LIVE_REFUSED echoes. With 0, the station reports only an immediate refusal, not a later drop."""
    arrival: int = 0
    """As in `Data`, for `deadline`."""


LIVE_BYTES_MAX = 64 << 10
"""The largest body of a live message, in bytes."""
PROOF_BYTES_MAX = 64
"""The size limit of a `proof`."""
STORED_MAX = 1_000
"""The most sequence numbers in `Seen.stored`."""
ABSENT_MAX = 7 * STORED_MAX
"""The most sequence numbers that a station lists in `Welcome.absent`."""


# ---- station to agent ----


@dataclass(frozen=True, slots=True)
class Grant:
    """The start of the resume token in a session."""

    base: Vector
    """The host's position after the entries with negative positions, if any."""
    past: Vector
    """The station's DELIV vector, to merge into `ResumeToken.past`."""
    clock: int
    """The station's hybrid clock. The agent's timestamps must exceed it."""


@dataclass(frozen=True, slots=True)
class Welcome:
    """The station's acceptance of a HELLO, which opens the session. The agent ignores messages that precede it."""

    version: tuple[int, int]
    """The station's (major, minor) version. Only the major number counts: release 0.6.0 names 1.2 or 1.3 here."""
    epoch: int
    last_number: int
    """The highest sequence number of this host that the group has stored durably."""
    gap: bool
    """True if messages for this host were discarded, for example because its custody expired."""
    at: int
    """The position at which the session starts: the agent's new cursor. Spooled messages have negative positions."""
    message_bytes_max: int
    """The largest message body that the station accepts, in bytes."""
    window_entries: int
    """The number of unacknowledged messages at which the station stops sending."""
    stations: tuple[tuple[str, int, str, bytes], ...] = ()
    """(id, slot, endpoint, CURVE public key in Z85) of every station that serves hosts; empty for no update."""
    passed: tuple[tuple[int, int], ...] = ()
    """(slot, n) pairs: no message of that slot up to n is pending for this host. Empty if not reported."""
    absent: tuple[int, ...] = ()
    """Sequence numbers up to `last_number` that disappeared with a lost station, or whose refusal the `gap` hides.
    Those that had been acknowledged are lost; the fate of the others is unknown. The agent must resend none of them."""
    ended: tuple[tuple[int, int, str], ...] = ()
    """(slot, n of the SUB, topic) of subscriptions that the station has ended, repeated until the host is known to have
    received them. An empty topic stands for all subscriptions, whatever their ids."""
    reading: int = 0
    """The station's clock, as in `LiveMsg.at`; 0 if not reported."""
    grant: Grant | None = None
    """Set if the session's frames carry the resume token."""
    proof: bytes = b""
    """The station's authenticated statement of how far its log reaches. The agent stores and returns it, so that the
    station can tell a rollback of its store from a false claim. Empty if there is no new one."""
    absent_from: int = 0
    """The first number that disappeared, if `absent` lists only the last ones; otherwise 0."""
    lifetimes: bool = False
    """Always true. An agent takes a WELCOME without it for that of a station below version 1.7."""
    live_delta: int = 0
    """The longest deadline of a live message, in microseconds."""
    is_alone: bool = False
    """Whether the group has no other member. The station then ends the session before one joins and copies its store,
    so the agent need not sync `ResumeToken.past` before a delivery."""
    sent: int | None = None
    """The last position of the MSG frames that accompany this WELCOME; None if there are none, or it is not stated."""
    pack_limits: tuple[int, int] = (0, 0)
    """The most messages, and the most bytes, that the agent may combine into a new pack; 0 if it must make none."""


@dataclass(frozen=True, slots=True)
class Msg:
    """A batch from the station: every entry for this host at the positions (prev, last].

    The agent accepts the frame only if `prev` is the last position that it has received, so it cannot skip a lost
    frame.
    """

    prev: int
    last: int
    entries: tuple[tuple[int, Item], ...]
    """(position, payload) pairs in ascending order. Two entries share a position only if the first is a SUB and the
    second is the retained message of its topic."""
    skipped: tuple[tuple[int, int, int], ...] = ()
    """(position, slot, n), by ascending position: at that position the station had delivered the stream `slot` up to n.
    Together with the ids of the entries, these give the station's DELIV vector at each entry and at `last`."""
    clock: int = 0
    """As in `Grant`."""


@dataclass(frozen=True, slots=True)
class Uack:
    """The station's cumulative acknowledgement of the host's messages, sent after the commit."""

    epoch: int
    last_number: int
    """The sequence number up to which the host's messages are durable. That message has the id (`slot`, `n`)."""
    slot: int
    n: int
    proof: bytes = b""
    """As in `Welcome`."""


@dataclass(frozen=True, slots=True)
class Pong:
    """The station's answer to PING."""

    sent: int
    """The last position sent in this session. If the agent has received less, a frame was lost."""
    safe: int = 0
    """The sequence number up to which the host's messages are stored at every station; 0 if not reported."""
    passed: tuple[tuple[int, int], ...] = ()
    """As in `Welcome`."""
    reading: int = 0
    """As in `Welcome`."""
    pages: int = 0
    """The number of RETAINED_PAGE frames sent in this session. If the agent has received fewer, one was lost."""
    proof: bytes = b""
    """As in `Welcome`."""
    ping_max: int = 0
    """The longest interval between pings that the group allows, in seconds; 0 for no limit."""
    stable: Vector = ()
    """The entries that every station has stored, which no loss of a station can undo. Empty if it has not changed."""
    end: int | None = None
    """The position that covers everything that the station now has for the host; `sent` if it has sent all of that.
    A station always sets it. One that lacks entries of its peers names a position that the stream never reaches."""
    query: int = 0
    """The `Ping.query` that `topics` answers; 0 if there was none."""
    topics: tuple[str, ...] = ()
    """The names of the host's subscriptions after all its changes that the station has acknowledged."""


@dataclass(frozen=True, slots=True)
class Ask:
    """The station's request for SEEN after another station was lost, during the attempt or session `epoch`."""

    epoch: int


@dataclass(frozen=True, slots=True)
class Unsubscribed:
    """The station's report that it has ended subscriptions, for example because a permission was revoked.

    The station repeats it with every PONG until the agent answers HEARD.
    """

    epoch: int
    ended: tuple[tuple[int, int, str], ...]
    """All unacknowledged reports, in the form of `Welcome.ended`."""
    past: Vector = ()
    """As in `Grant`."""


@dataclass(frozen=True, slots=True)
class Move:
    """The station's request to attach elsewhere, because it is retiring, stopping, isolated or still joining."""

    stations: tuple[tuple[str, int, str, bytes], ...]
    """As in `Welcome`."""


@dataclass(frozen=True, slots=True)
class Wait:
    """The station's notice that an attach or a send is delayed. The agent suspends its timeouts for 15 s."""

    reason: str
    """The cause of the delay, for people."""
    station: int
    """The slot of the station that causes the delay; 0 for none."""
    since: int
    """The start of the delay in UTC microseconds; 0 if unknown."""
    remaining: int = 0
    """For a host with a token: the microseconds after which another station may be faster. It replaces the 15 s."""


@dataclass(frozen=True, slots=True)
class Reset:
    """The station's answer to a HELLO that names an unknown session. The agent must start a new incarnation."""

    epoch: int
    last_number: int = 0
    """As in `Welcome`, for the incarnation that ends. Its messages up to this number must not be sent again."""


@dataclass(frozen=True, slots=True)
class Stale:
    """The station's answer to a HELLO whose epoch is too low."""

    highest: int
    """The highest epoch that the stations have seen. The next attempt must exceed it."""


@dataclass(frozen=True, slots=True)
class Replaced:
    """The station's notice that a newer attachment has ended this session or attempt."""

    epoch: int
    """The session or attempt that has ended; 0 if a newer incarnation has replaced this one permanently."""


@dataclass(frozen=True, slots=True)
class Refused:
    """The station's refusal of a frame."""

    code: str
    """A reason code from docs/internals/host-link.md."""
    text: str
    """The explanation, for people."""


@dataclass(frozen=True, slots=True)
class NoSession:
    """The station's answer to any frame but HELLO on a connection without a session."""


@dataclass(frozen=True, slots=True)
class Left:
    """The station's answer to LEAVE, sent once the end of the membership is durable."""


@dataclass(unsafe_hash=True, slots=True)  # never changed, but freezing slows its construction
class LiveMsg:
    """A live message from the station, ordered after everything sent before it. It is never retransmitted."""

    last: int
    """The last position sent before this frame. If the agent has received less, a frame was lost."""
    id: tuple[int, int]
    """(timestamp, slot of the origin station), which is unique in the group."""
    sender: str
    """The sending host's name."""
    incarnation32: int
    """The low 32 bits of the sender's incarnation."""
    kind: Kind
    """BROADCAST, MAIL or TOPIC."""
    topic: str
    """The topic's name; empty unless `kind` is TOPIC."""
    left: int
    """The remaining lifetime at `at`, in microseconds. The agent drops the message after that."""
    at: int
    """The station's clock when it sent this frame, in microseconds. Only differences are meaningful."""
    body: bytes
    past: Vector = ()
    """As in `Grant`; empty if the position `last` implies it."""
    clock: int = 0
    """As in `Grant`."""


@dataclass(frozen=True, slots=True)
class LiveRefused:
    """The station's notice that it refused a live message of this session, or dropped it later.

    The session continues. Hosts at other stations may still have received the message.
    """

    code: str
    """A reason code from docs/reference/messages.md."""
    text: str
    """The explanation, for people."""
    tag: int = 0
    """The message's `LiveData.tag`."""


# ---- flow control ----


@dataclass(frozen=True, slots=True)
class LiveFlow:
    """The agent's request to pause or resume live messages, because the connection's queue is too long for them."""

    paused: bool


@dataclass(frozen=True, slots=True)
class LinkOptions:
    """The station's window in bytes, sent just before WELCOME."""

    window_bytes: int
    """The station waits for an ACK once this many bytes are unacknowledged."""
    runs: bool = False
    """Always true. Agents of 0.6.0 send no DATA_RUN or TOPIC_RUN without it."""
    properties: bool = False
    """Always true. Agents of 0.6.0 send no headers or replies without it."""


@dataclass(frozen=True, slots=True)
class Progress:
    """The station's notice that fragments, or a long run of ACKs, have arrived. It acknowledges no message."""


@dataclass(frozen=True, slots=True)
class Rejected:
    """The station's refusal of the message `number`, sent before the UACK that covers it.

    The refusal is itself a log entry, with the id (`slot`, `n`).
    """

    epoch: int
    number: int
    slot: int
    n: int
    reason: str
    """The cause of the refusal."""


# ---- wildcards ----


@dataclass(frozen=True, slots=True)
class RetainedPage:
    """Some of the retained messages of the wildcard SUB that ended the last MSG, or that HELLO has named.

    No MSG follows until the last page.
    """

    page: int
    """The number of this frame among the session's pages, from 1."""
    entries: tuple[tuple[int, Item], ...]
    """(host number of the topic's owner, retained message), in ascending order."""
    is_last: bool


@dataclass(frozen=True, slots=True)
class RetainedAck:
    """The agent's notice that it has received the session's pages up to `page`, and has room for more."""

    epoch: int
    page: int


UpFrame = (
    Hello
    | Ack
    | Data
    | TopicData
    | Ping
    | Detach
    | Leave
    | Seen
    | Heard
    | LiveData
    | Fragment
    | LiveFlow
    | DataRun
    | TopicRun
    | RetainedAck
)
DownFrame = (
    Welcome
    | Msg
    | Uack
    | Pong
    | Wait
    | Reset
    | Stale
    | Replaced
    | Refused
    | NoSession
    | Left
    | Ask
    | Move
    | Unsubscribed
    | LiveMsg
    | LiveRefused
    | Fragment
    | LinkOptions
    | Progress
    | Rejected
    | RetainedPage
)
