"""The send step of a tick: performing the core's effects, in order, once the tick's writes are durable."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from dataclasses import replace
from typing import Any, Final, cast

from roamcast.middleware.errors import InvariantError
from roamcast.middleware.model.delivery_log import Logged
from roamcast.middleware.model.effects import (
    Broadcast,
    CloseChannel,
    Deliver,
    DeliverRetained,
    Effect,
    Notice,
    Persist,
    Reject,
    SendHost,
    SendLive,
    SendPeer,
)
from roamcast.middleware.model.host_frames import Uack
from roamcast.middleware.model.rows import MessageId, Row, SpoolItem
from roamcast.middleware.model.sent_entries import record_frame
from roamcast.middleware.model.station_frames import (
    AdoptPart,
    Body,
    DataBatch,
    LiveCast,
    PeerFrame,
    Snapshot,
    SpoolPart,
)
from roamcast.middleware.peer_link.core import REMEDY
from roamcast.middleware.peer_link.in_transit import payload_keys
from roamcast.mss_station.net.hosts import HostPort
from roamcast.mss_station.net.peers import PeerPort
from roamcast.mss_station.system.failpoints import KillPoint
from roamcast.mss_station.system.metrics import Metrics
from roamcast.transport.wire.host import encode_down
from roamcast.transport.wire.host_fast import encode_msg, encode_page, item_as_of
from roamcast.transport.wire.peer import encode_peer

HOST_EVIDENCE: Final = (
    "this station's store is an old copy: host {host} has {knows} that the store does not know, so the station would "
    "reuse message ids. If a newer copy of the directory exists, start that one. Otherwise run: mss-station recover "
    "DIR. It continues from this store as a new station, and tells every host that it may have missed messages"
)


class Dispatcher:
    """The performer of effects. It encodes frames and sends them; other effects go to handlers registered with `on`.

    Args:
        load_item: Returns the payload of the stored message (slot, n), or None if the store has collected it.
        load_archived: Returns the payloads of several messages at once, as far as they are in the backlog.
        grant_command: Returns the command that grants a right whose lack a notice reports, or None.
    """

    def __init__(
        self,
        hosts: HostPort,
        peers: PeerPort,
        metrics: Metrics,
        kill: KillPoint,
        load_item: Callable[[int, int], bytes | None],
        load_archived: Callable[[Sequence[MessageId]], Mapping[MessageId, bytes]] = lambda messages: {},
        grant_command: Callable[[Notice], str | None] = lambda notice: None,
    ) -> None:
        self._hosts = hosts
        self._peers = peers
        self._metrics = metrics
        self._kill = kill
        self._load_item = load_item
        self._load_archived = load_archived
        self._grant_command = grant_command
        self._loaded: dict[tuple[int, int], bytes | None] = {}
        """The payloads read in this tick. Many hosts may need the same message."""
        self._opened_at = self._wall = 0
        self.rollback_reason: str | None = None
        """The error text once the core has found that the store is an old copy, which LINK did not reveal."""
        self._handlers: dict[type, Callable[[Any], None]] = {
            Deliver: self._deliver,
            DeliverRetained: self._deliver_retained,
            SendHost: self._send_host,
            SendLive: self._send_live,
            SendPeer: self._send_peer,
            Broadcast: self._broadcast,
            CloseChannel: self._close,
            Reject: metrics.reject,
            Notice: self._notice,
        }

    def on(self, effect_type: type, handler: Callable[[Any], None]) -> None:
        """Make `handler` the one handler of `effect_type`."""
        if effect_type in self._handlers:
            raise InvariantError(f"{effect_type.__name__} has a handler already")
        self._handlers[effect_type] = handler

    def confirm(self, effects: list[Effect]) -> None:
        """Send and remove the UACKs with which `effects` begins. They precede every `Persist`, and so the commit."""
        count = 0
        for effect in effects:
            if type(effect) is not SendHost or type(effect.frame) is not Uack:
                break
            self._send_host(effect)
            count += 1
        del effects[:count]

    def perform(self, effects: Sequence[Effect], persisted: bool, opened_at: int = 0, wall: int = 0) -> None:
        """Perform all effects except `Persist` and `Logged`, which the caller has committed.

        Args:
            persisted: Whether the tick had a transaction. Only such ticks count for kill points.
            opened_at: The core's time in this tick, in monotonic microseconds. Live messages may have expired since.
            wall: Its UTC time, in microseconds. With 0, no message counts as expired.

        Raises:
            StoreDamaged: A payload fails its checksum; the station must stop.
            StoreNotCommitted: A payload cannot be read at present.
        """
        sends = [effect for effect in effects if type(effect) is not Persist and type(effect) is not Logged]
        self._loaded.clear()
        self._opened_at = opened_at
        self._wall = wall
        for i, effect in enumerate(sends):
            if persisted and i == (len(sends) + 1) // 2:
                self._kill.reached("mid-send")
            self._handlers[type(effect)](effect)
        if persisted:
            self._kill.reached("after-send")

    def _notice(self, effect: Notice) -> None:
        self._metrics.notice(effect, self._grant_command(effect))
        if effect.event == "store-went-back":
            self.rollback_reason = HOST_EVIDENCE.format(**effect.fields) if "host" in effect.fields else REMEDY

    def _encoded(self, holders: Sequence[tuple[int, Row | SpoolItem]]) -> list[tuple[int, bytes]]:
        """Return the entries of a frame for hosts, each with its payload or placeholder in place of its holder."""
        wall = self._wall
        entries = [(at, item_as_of(one.item, wall, one.count)) for at, one in holders if one.item is not None]
        if len(entries) == len(holders):
            return entries
        evicted = [(holder.slot, holder.n) for _, holder in holders if holder.item is None]
        if len(evicted) > 1:
            self._loaded.update(self._load_archived([message for message in evicted if message not in self._loaded]))
        entries = []
        for position, holder in holders:
            item = self._item(holder) if holder.item is None else holder.item
            if item is None:
                raise InvariantError(f"message ({holder.slot}, {holder.n}) is pending for a host but not in the store")
            entries.append((position, item_as_of(item, wall, holder.count)))
        return entries

    def _deliver_retained(self, effect: DeliverRetained) -> None:
        self._metrics.count("frames_to_hosts")
        self._metrics.count("deliveries", len(effect.entries))
        entries = self._encoded(effect.entries)
        self._hosts.deliver((cast(bytes, effect.channel),), encode_page(effect.page, entries, effect.is_last))

    def _deliver(self, effect: Deliver) -> None:
        entries = self._encoded(effect.entries)
        self._metrics.count("frames_to_hosts")
        self._metrics.count("deliveries", sum([one.count for _, one in effect.entries]) * len(effect.channels))
        encoded: list[tuple[int, int, int]] = []
        data = encode_msg(effect.prev, effect.last, entries, effect.skipped, effect.clock, encoded)
        record_frame(effect.records, effect.last, encoded)
        self._hosts.deliver(cast(Sequence[bytes], effect.channels), data, effect.prev)

    def _send_host(self, effect: SendHost) -> None:
        self._hosts.deliver((cast(bytes, effect.channel),), encode_down(effect.frame))

    def _send_live(self, effect: SendLive) -> None:
        now, expires_at = self._peers.live.now(), self._opened_at + effect.frame.left
        if expires_at < now:
            self._metrics.count("live_over")
            return
        self._hosts.deliver_live(cast(Sequence[bytes], effect.channels), encode_down(effect.frame), now, expires_at)

    def _send_peer(self, effect: SendPeer) -> None:
        new = self._peers.without_copies(effect.slot, effect.frame)
        frame = None if new is None else self._with_items(new)
        if frame is not None:
            self._peers.send(effect.slot, encode_peer(frame), payload_keys(frame))

    def _broadcast(self, effect: Broadcast) -> None:
        if isinstance(effect.frame, LiveCast):
            if self._peers.live.has_peers:
                self._peers.live.broadcast(encode_peer(effect.frame), effect.frame.delta, effect.to)
            return
        frame = self._with_items(effect.frame)
        if frame is not None:
            self._peers.broadcast(encode_peer(frame), effect.to, payload_keys(frame))

    def _close(self, effect: CloseChannel) -> None:
        self._metrics.count("channels_closed")
        self._hosts.close(cast(bytes, effect.channel), answer=True)

    def _with_items(self, frame: PeerFrame) -> PeerFrame | None:
        """Return a copy of `frame` with evicted payloads read back from the store, or `frame` if none is evicted.

        The tick that produced the frame may also have collected a payload, because no station or host needs it
        any more. Batches omit such entries. A part of a spool or snapshot would have a hole, so the
        result is None and the peer asks again.
        """
        match frame:
            case DataBatch(rows=rows) if any(row.item is None and not row.lean for row in rows):
                loaded = [row if row.lean else replace(row, item=self._item(row)) for row in rows]
                kept = tuple(row for row in loaded if row.lean or row.item is not None)
                return replace(frame, rows=kept) if kept else None
            case Body(bodies=bodies) if any(body.item is None for body in bodies):
                read = (replace(body, item=self._item(body)) for body in bodies)
                return replace(frame, bodies=tuple(body for body in read if body.item is not None))
            case SpoolPart(_, _, _, _, entries) if any(entry.item is None for entry in entries):
                items = tuple(replace(entry, item=self._item(entry)) for entry in entries)
                return None if any(entry.item is None for entry in items) else replace(frame, entries=items)
            case AdoptPart(entries=spool) if any(entry.item is None for _, entry in spool):
                filled = tuple((position, replace(entry, item=self._item(entry))) for position, entry in spool)
                return None if any(entry.item is None for _, entry in filled) else replace(frame, entries=filled)
            case Snapshot(rows=placed, values=values):
                entries_at = tuple(
                    (at, audience, cut, row if row.lean else replace(row, item=self._item(row)))
                    for at, audience, cut, row in placed
                )
                retained = tuple((value, replace(entry, item=self._item(entry))) for value, entry in values)
                lacks_entry = any(row.item is None and not row.lean for *_, row in entries_at)
                lacks_retained = any(entry.item is None for _, entry in retained)
                return None if lacks_entry or lacks_retained else replace(frame, rows=entries_at, values=retained)
            case _:
                return frame

    def _item(self, holder: Row | SpoolItem) -> bytes | None:
        if holder.item is not None:
            return holder.item
        if not holder.size:
            return b""
        key = (holder.slot, holder.n)
        if key not in self._loaded:
            self._loaded[key] = self._load_item(*key)
        return self._loaded[key]
