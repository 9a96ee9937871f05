"""The outputs of the agent's core: effects for its driver, and deliveries for the application.

The driver performs effects in order. A `Save` must be durable before any later effect leaves the process or reaches the
application. `AgentCore.flush` returns at most one `Save`, and it comes first.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass, field, replace
from itertools import starmap
from typing import Any, Literal, final

from roamcast.middleware.mobile_host.handshakes import ROUND_TRIPS
from roamcast.middleware.mobile_host.state import Fact
from roamcast.middleware.model.host_frames import LiveData, UpFrame
from roamcast.middleware.model.packs import ID_STEP
from roamcast.middleware.model.rows import Kind, MessageId, numbers_of

# ---- effects ----


@final
@dataclass(slots=True)
class Save:
    """Append all facts to the agent's state in one atomic, durable step."""

    facts: tuple[Fact, ...]


@dataclass(slots=True)
class Connect:
    """Make `connection` the current one, opening it unless it exists. Close all others except those in `keep`.

    From here on, frames are sent and received on this connection only. A driver that never calls
    `AgentCore.connection_changed` may ignore `connection` and `keep` and always open a new connection; it then attaches
    only where the handshake takes less than `attach_timeout`.
    """

    slot: int
    endpoint: str
    key: bytes
    """CURVE public key, Z85."""
    connection: int = field(default=0, compare=False)
    keep: tuple[int, ...] = field(default=(), compare=False)
    station: str = field(default="", compare=False)
    """The station's id, by which a relay finds it."""
    is_spare: bool = field(default=False, compare=False)
    """Whether to open the connection without making it the current one; see fast_reconnect.py."""


@dataclass(slots=True)
class Disconnect:
    """Close all connections except those in `keep`. If `polite`, first let queued frames (a DETACH) leave."""

    polite: bool = False
    keep: tuple[int, ...] = field(default=(), compare=False)


@dataclass(slots=True)
class SendUp:
    """Send a frame on the current connection. Queue it until the connection is up, or call `AgentCore.link_lost`."""

    frame: UpFrame


@dataclass(slots=True)
class SendLive(SendUp):
    """Send a live frame in its turn, or drop it and call `AgentCore.drop_live`. It may wait only briefly."""

    frame: LiveData
    since: int = field(default=0, compare=False)
    """The time from which its deadline counts. A driver that makes it wait shortens the deadline."""


@final
@dataclass(slots=True)
class Receipt:
    """Report the outcome of an outgoing message to the application."""

    number: int
    """The message's sequence number; negative for a live message."""
    state: str
    """One of

    - pending: `AgentCore.rejoin` has queued it again.
    - stored: durable at a station.
    - refused: unknown recipient or topic, or no permission. May follow `stored`.
    - expired: its lifetime ended before it was sent.
    - lost: the only station that had it is permanently lost. Follows `stored`.
    - unknown: it was in transit when a station or the agent's state was lost.
    - renumbered: it continues as number `became` of a new incarnation. These come in ascending order, after `unknown`.
    - sent: a live message was passed to the link.
    - dropped: a live message was not sent, or the station dropped it.
    """
    id: MessageId | None = None
    """The message's id, if it is known."""
    became: int = 0
    reason: str = ""
    """The text of a refusal, or the code of a drop."""
    count: int = 1
    """A `stored` receipt can stand for this many consecutive messages. `number` and `id` are those of the last."""

    @property
    def numbers(self) -> range:
        """The numbers of its messages."""
        return numbers_of(self.number, self.count)


@final
@dataclass(slots=True)
class Report:
    """Log an event. The docstring of `core.py` lists them."""

    event: str
    fields: dict[str, Any]


AgentEffect = Save | Connect | Disconnect | SendUp | Receipt | Report


@dataclass(frozen=True, slots=True)
class ConnectionEvent:
    """The driver's report on a connection that carries no frames yet."""

    connection: int
    state: Literal["pending", "established", "failed"]
    reason: str = ""
    """The reason why the connection is still pending, or has failed."""
    is_accepted: bool = False
    """Whether the other end has accepted the TCP connection of a pending handshake."""
    round_trips: int = ROUND_TRIPS
    """The round trips that an established connection has taken."""


# ---- deliveries ----
# A delivery's `token` is its serial number in this process. It has nothing to do with the resume token.
# Parked events are stored in the field order of these classes: only append fields.


@final
@dataclass(slots=True)
class Delivered:
    """A message, a change of a subscription (SUB, UNSUB, NOSUB), or a host's presence (ONLINE, OFFLINE).

    The host is subscribed to a topic from its SUB to the next UNSUB or NOSUB.
    """

    token: int
    """The argument for `AgentCore.ack`, which also acknowledges all lower tokens."""
    id: MessageId
    """The id of its entry, raised by `packs.ID_STEP` for each later message in its pack."""
    sender: str
    incarnation32: int
    number: int
    """The sender's sequence number; for presence, the host's epoch."""
    kind: Kind
    own: bool
    """Whether this host sent it, in its current incarnation."""
    body: bytes
    topic: str = ""
    """The topic's name; empty if there is none."""
    hlc: int = 0
    """The hybrid clock of a message on a topic. The largest (hlc, slot) is the topic's newest."""
    retained: bool = False
    """Whether it is the retained message that came with a SUB. It may be older than earlier deliveries."""
    place: tuple[int, int] = (0, 0)
    """The session's epoch and the position at which it was delivered."""
    time: int = 0
    expires: int = 0
    """As in `Item`."""

    def later(self, step: int, body: bytes) -> Delivered:
        """Return the delivery of the message with this `body`, which comes `step` messages later in the same pack."""
        slot, n = self.id
        return replace(
            self,
            token=self.token + step,
            id=(slot, n - step * ID_STEP),
            number=self.number + step,
            body=body,
            hlc=self.hlc and self.hlc + step,
        )


@final
@dataclass(slots=True)
class Run:
    """Two or more consecutive messages of one pack, which spares a reader of batches a `Delivered` for each."""

    first: Delivered
    bodies: list[bytes]
    """The payloads of all its messages."""

    def __iter__(self) -> Iterator[Delivered]:
        return starmap(self.first.later, enumerate(self.bodies))


@dataclass(slots=True)
class Discontinuity:
    """Notice that messages for this host were discarded. Like every notice, it is repeated until acknowledged."""

    token: int


@dataclass(slots=True)
class StateLost:
    """Notice that the stations do not know this host's last session, or that its state was rolled back.

    The host continues as a new incarnation without subscriptions. Messages may be missing or duplicated here, and
    outgoing messages that were in transit get the receipt `unknown`.
    """

    token: int


@dataclass(slots=True)
class SubscriptionEnded:
    """Notice that a station ended a subscription, for example because its permission was revoked."""

    token: int
    sub: MessageId
    """The id of the SUB; (0, 0) means all subscriptions."""
    topic: str
    """Empty for all subscriptions."""


@final
@dataclass(slots=True)
class LiveDelivered:
    """A live message. It is never repeated, and needs no acknowledgement."""

    token: int
    """The token of the preceding delivery."""
    id: MessageId
    """The timestamp and slot of the station that accepted it."""
    sender: str
    incarnation32: int
    kind: Kind
    """BROADCAST, MAIL or TOPIC."""
    topic: str
    body: bytes


@final
@dataclass(slots=True)
class Ended:
    """The end of the stream, which every later `take` returns again."""

    code: str
    """'left', 'replaced', or the code of a final refusal."""
    text: str


Notice = Discontinuity | StateLost | SubscriptionEnded
Delivery = Delivered | Run | LiveDelivered | Notice | Ended
