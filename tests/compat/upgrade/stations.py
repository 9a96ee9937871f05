"""A simulated station that runs the released core on a released SQLite store until it is upgraded."""

from __future__ import annotations

from copy import deepcopy
from dataclasses import fields, is_dataclass, replace
from pathlib import Path
from typing import Any
from unittest.mock import patch

from roamcast.middleware.model import effects, rows
from roamcast.middleware.model.backlog import MemoryBacklog
from roamcast.middleware.model.host_frames import UpFrame
from roamcast.middleware.model.settings import AUTO_COPIES, Settings
from roamcast.middleware.model.writes import DurableState, PutStart
from roamcast.middleware.simulator.engine.disk import Disk
from roamcast.middleware.simulator.engine.links import WiredNet
from roamcast.middleware.simulator.nodes import station
from roamcast.middleware.simulator.nodes.clustered_station import ClusterStationNode
from roamcast.mss_station.store import STORE_NAME, StationIdentity, Store
from roamcast.transport import codec
from tests.compat.upgrade.release import PACKAGE, namesake, released, settings_like


class ReleasedStation:
    """The released `StationCore` with the current interface. Host frames cross in their real encoding."""

    has_flushed = True
    is_routine = False

    def __init__(self, *, settings: Settings, placement: object, encode_item: Any, **arguments: Any) -> None:
        own_settings = settings_like(
            settings,
            released("middleware.settings").Settings,
            copies=1 if settings.copies == AUTO_COPIES else settings.copies,
            spool_behind_time=10 * settings.spool_grace,
            custody_retry=2 * settings.handoff_retry,
            custody_retry_max=4 * settings.handoff_retry_max,
        )
        self._codec = released("transport.codec")
        self._core = released("middleware.station.core").StationCore(
            settings=own_settings, encode_item=lambda item: encode_item(namesake(item, rows)), **arguments
        )
        self.station = self._core.ledger
        self.joining_station = self._core.newcomer
        self.drain = self._core.heir

    def __getattr__(self, name: str) -> Any:
        return getattr(self._core, name)

    def peer_lost(self, slot: int) -> None:
        """Do nothing: the released core is not told about connections."""

    def set_secret(self, secret: bytes) -> None:
        """Do nothing: the released core gives hosts no proofs."""

    def stop(self) -> None:
        """Do nothing: a released station exits at once."""

    def receive_host(self, channel: effects.Channel, host: int, frame: UpFrame) -> None:
        self._core.receive_host(channel, host, self._codec.decode_up(codec.encode_up(frame)))

    def flush(self) -> list[effects.Effect]:
        """Return the effects without the delivery log. Writes and frames between stations keep their released types."""
        translated: list[effects.Effect] = []
        for own in self._core.flush():
            if type(own).__name__ == "Logged":
                continue
            match effect := namesake(own, effects):
                case effects.SendHost(channel, frame):
                    translated.append(effects.SendHost(channel, codec.decode_down(self._codec.encode_down(frame))))
                case effects.Broadcast(frame, to):
                    peers = self.station.fifo.peers if to is None else to
                    translated += [effects.SendPeer(peer, frame) for peer in peers]
                case _:
                    translated.append(effect)
        return translated


class UpgradableStation(ClusterStationNode):
    """A station whose core is the released one from `install_release` until `upgrade`."""

    is_upgraded = True

    def install_release(self, directory: Path) -> None:
        """Create a store of format 4 in the new `directory`. Every write that becomes durable is committed to it."""
        store = released("mss_station.store")
        writes = released("middleware.writes")
        identity = store.StationIdentity(f"s{self.slot}", self.slot, 1)
        directory.mkdir()
        released("mss_station.store.opening").create(directory / STORE_NAME, identity)
        self._directory = directory
        self.released_store = store.Store.open(directory, identity, durability="process")
        self._current_disk = self.disk
        # The checkers read the backlog of every station.
        state = type("DurableState", (writes.DurableState,), {"backlog": MemoryBacklog()})()
        self.disk = Disk(state, self._commit, deepcopy, self._rng)
        self.check_delivery, self._current_check = None, self.check_delivery
        self.is_upgraded = False
        if (view := self._current_disk.state.view) is not None:
            joining = released("middleware.membership.view").View(view.members, serving=False, sponsor=view.sponsor)
            self._commit(state, (writes.PutView(joining),))

    def _commit(self, state: Any, writes: tuple[Any, ...]) -> None:
        if isinstance(writes[0], PutStart):
            writes = (namesake(writes[0], released("middleware.writes")),)
        state.apply(writes)
        self.released_store.commit(writes)

    def upgrade(self) -> None:
        """Kill the process, and migrate its store. The next start runs the current core."""
        self.crash()
        self._trace.note("upgrade", self.slot)
        self.released_store.close()
        self.disk = self._current_disk
        self.disk.reset(_migrated(self._directory, self.slot))
        self.check_delivery = self._current_check
        self.is_upgraded = True
        for number in [number for number in self._enrolling if (number, 0, 0) in self.disk.state.records]:
            self._enrolling.pop(number)[1]()  # the node would repeat the request, but no real driver reuses a number

    def _build(self) -> None:
        if self.is_upgraded:
            super()._build()
            return
        begin_log = released("middleware.custody.log_events").begin_log
        with patch.multiple(station, StationCore=ReleasedStation, begin_log=begin_log):
            super()._build()

    def receive_peer(self, slot: int, frame: Any) -> None:
        """Drop the frames of the other version, with which no link exists."""
        if type(frame).__module__.startswith(PACKAGE) != self.is_upgraded:
            super().receive_peer(slot, frame if self.is_upgraded else self._as_received(frame))

    def _send_peer(self, slot: int, frame: Any) -> None:
        if self.is_upgraded:
            super()._send_peer(slot, frame)
            return
        try:
            frame = self._as_received(frame)
        except KeyError:  # a payload was deleted later in the same tick; see `refers_to_deleted_payload`
            return
        self._wired.send(self.slot, slot, frame)

    def _as_received(self, value: Any) -> Any:
        """Return a copy of a released frame, or of a part of it, with payloads and without log positions."""
        if type(value) in (tuple, list):
            return type(value)(map(self._as_received, value))
        if not is_dataclass(value):
            return value
        values = {field.name: self._as_received(getattr(value, field.name)) for field in fields(value)}
        if "item" in values and value.item is None and not values.get("lean"):
            values["item"] = self._load(value.slot, value.n)
        if type(value).__name__ == "Row":
            values |= {"position": None, "hlc": 0 if value.steps is not None and value.steps.clock else value.hlc}
        return type(value)(**values)


class VersionedNet(WiredNet):
    """The network between stations, on which only stations of the same version link."""

    def answers(self, source: int, target: int) -> bool:
        is_same_version = self.stations[source].is_upgraded == self.stations[target].is_upgraded
        return is_same_version and super().answers(source, target)


def _migrated(directory: Path, slot: int) -> DurableState:
    """Open a released store with the current code, and return its content with the payloads."""
    with Store.open(directory, StationIdentity(f"s{slot}", slot, 1), durability="process") as store:
        state = replace(store.load(), backlog=MemoryBacklog())
        for row in state.rows.values():
            if row.item is None and not row.lean:
                row.item = store.load_item(*row.id)
        state.items = {key: replace(one, item=store.load_item(*key)) for key, one in state.items.items()}
    return state
