"""Effects: the instructions that a station core returns to its driver.

Effects form an ordered list, and the driver must keep one rule: a `Persist` must be durable before any later effect
leaves the process. Group commit satisfies it for a whole tick: commit every `Persist` of the list in one transaction,
then perform the other effects in order. A `Logged` becomes durable with the next `Persist` after it, in this tick or a
later one.

A list may begin with UACKs of messages that are durable already. A driver should send those before it commits.
"""

from __future__ import annotations

from collections.abc import Hashable, Sequence
from dataclasses import dataclass, field
from typing import Any

from roamcast.middleware.model.delivery_log import Logged
from roamcast.middleware.model.host_frames import DownFrame, LiveMsg
from roamcast.middleware.model.rows import Row, SpoolItem
from roamcast.middleware.model.sent_entries import SentEntries
from roamcast.middleware.model.station_frames import PeerFrame
from roamcast.middleware.model.writes import Write

Channel = Hashable
"""The driver's identifier of one connection. A station uses the ROUTER socket's random routing id."""


@dataclass(slots=True)
class Persist:
    """Apply `writes` atomically, and make them durable before any later effect leaves the process.

    If the commit fails, discard the later effects and rebuild the core from the store.
    """

    writes: tuple[Write, ...]


@dataclass(slots=True)
class Deliver:
    """Encode one MSG frame and send it to each of `channels`. `prev` and `last` are as in `Msg`.

    Report a channel that cannot accept the frame with `StationCore.channel_full` or `StationCore.channel_lost`.
    """

    channels: Sequence[Channel]
    prev: int
    last: int
    entries: Sequence[tuple[int, Row | SpoolItem]]
    """(position, message) pairs. If a message's `item` is None, load it from the store by (slot, n)."""
    skipped: tuple[tuple[int, int, int], ...] = ()
    clock: int = 0
    """With `skipped`, as in `Msg`. Either all of the channels have a resume token or none has."""
    records: Sequence[SentEntries] = field(default=(), compare=False, repr=False, kw_only=True)
    """The records of the channels' sessions. Pass them to `record_frame` with what has been encoded."""


@dataclass(slots=True)
class DeliverRetained:
    """Encode one RETAINED_PAGE and send it to `channel`. Report a full or lost channel as for `SendHost`."""

    channel: Channel
    page: int
    entries: Sequence[tuple[int, Row | SpoolItem]]
    """(owner, message) pairs, whose payloads may have to be loaded as for `Deliver`."""
    is_last: bool


@dataclass(slots=True)
class SendHost:
    """Send `frame` to one host. Report a full or lost channel as for `Deliver`."""

    channel: Channel
    frame: DownFrame


@dataclass(slots=True)
class SendLive:
    """Encode one live frame and send it to each of `channels`.

    Silently skip a channel that cannot accept the frame, or that has refused another frame in this tick.
    """

    channels: Sequence[Channel]
    frame: LiveMsg


@dataclass(slots=True)
class SendPeer:
    """Send `frame` to the station `slot`, after loading any payloads that are not in memory.

    The frame may be dropped if the link is down or full, because the cores retransmit.
    """

    slot: int
    frame: PeerFrame


@dataclass(slots=True)
class Broadcast:
    """Encode `frame` once and send it to several stations, as for `SendPeer`."""

    frame: PeerFrame
    to: tuple[int, ...] | None = None
    """The receivers' slots; None for all peers."""


@dataclass(slots=True)
class CloseChannel:
    """Close a host's connection after the frames that precede this effect."""

    channel: Channel
    reason: str
    """The cause, for the station's log."""


@dataclass(slots=True)
class Reject:
    """Count and log a frame that the core has refused. Any answer is a separate effect."""

    source: Channel
    """The host's channel, or the peer's slot."""
    code: str
    """The reason code, by which refusals are counted."""
    text: str
    """The explanation, for people."""


@dataclass(slots=True)
class Notice:
    """Write an event to the operator's log."""

    level: str
    """'info', 'warning' or 'alarm'."""
    event: str
    """The event's name. Operators match on it, so it must stay stable."""
    fields: dict[str, Any]
    """The event's details, by name."""


@dataclass(slots=True)
class Halt:
    """Stop the station and refuse later starts: it was removed from the group, or never became a member."""

    text: str
    """The explanation for the operator."""


@dataclass(slots=True)
class SlotGiven:
    """Admit a joining station with `StationCore.add_station`, because every station has reserved `slot` for it."""

    id: str
    """The joining station's id."""
    generation: int
    """The random id of its data directory; not a counter."""
    slot: int


@dataclass(slots=True)
class HandedOver:
    """Publish this station's retirement in the configuration: it holds nothing that the group still needs."""

    successor: int
    """The slot of the successor, which has taken over the custody records."""


@dataclass(slots=True)
class Renew:
    """Rebuild the core from the store, as an ordinary member: its snapshot is complete, or its retirement cancelled."""


GroupEffect = Renew | Halt | SlotGiven | HandedOver
HostEffect = Deliver | DeliverRetained | SendHost | SendLive | CloseChannel
Effect = Persist | Logged | HostEffect | SendPeer | Broadcast | Reject | Notice | GroupEffect
