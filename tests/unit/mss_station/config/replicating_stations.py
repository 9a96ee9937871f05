"""Stations that consist of a replicator and a registry, and whose frames a test carries."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace

from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey

from roamcast.middleware.model.config_records import Entry, LanAck, LanImage, LanPacket, LanWrite, Version
from roamcast.middleware.model.settings import MS, SECOND
from roamcast.middleware.model.writes import DurableState
from roamcast.middleware.simulator.nodes.lan import copy_image
from roamcast.mss_station.config import schema
from roamcast.mss_station.config.registry import Change, ConfigRegistry
from roamcast.mss_station.config.replicator import ConfigReplicator
from roamcast.mss_station.config.schema import HostRecord, StationRecord
from roamcast.mss_station.config.signing import Signer
from roamcast.mss_station.system.files import StationInfo
from roamcast.mss_station.system.metrics import Metrics
from roamcast.transport.identity.curve import generate
from roamcast.transport.wire.peer import decode_peer

WALL = 1_700_000_000 * SECOND
CURVE = {id: generate().public for id in ("s1", "s2")}
SECRETS = {id: Ed25519PrivateKey.from_private_bytes(id.encode() * 16) for id in ("s1", "s2")}
SLOTS = {"s1": 1, "s2": 2}
ANN = HostRecord("ann", 1 << 32 | 1, generate().public, 1)


def record(id: str) -> Entry:
    signing = SECRETS[id].public_key().public_bytes_raw().hex()
    value = StationRecord(id, SLOTS[id], SLOTS[id], f"tcp://{id}:1", f"tcp://{id}:2", (CURVE[id],), (signing,))
    entry = Entry(schema.station_key(id), Version(WALL, 0, id, 1), schema.station_value(value))
    return replace(entry, signature=Signer(SECRETS[id], "g").sign(entry))


class Station:
    """One station's replicator, with an image as its disk. Sent frames collect in `sent`."""

    def __init__(self, id: str, entries=(), alive=0, incomplete=()) -> None:
        self.slot = SLOTS[id]
        self.disk = LanImage({each.key: each for each in (*map(record, SLOTS), *entries)}, alive)
        self.disk.incomplete = frozenset(incomplete)
        signing = SECRETS[id].public_key().public_bytes_raw().hex()
        card = StationInfo(id, self.slot, "g", self.slot, f"tcp://{id}:1", f"tcp://{id}:2", CURVE[id], signing)
        self.directory = ConfigRegistry(card, self.disk.entries)
        self.metrics = Metrics()
        self.sent: list[LanPacket | LanAck] = []
        self.takes: bool | None = True
        self.in_transit = False
        self.now = 0
        self.port = ConfigReplicator(
            own=card, image=self.copy(), signer=Signer(SECRETS[id], "g"), registry=self.directory, metrics=self.metrics
        )
        self.changes: list[Change] = []
        self.port.subscribe(lambda changes, rolled_back: self.changes.extend(changes))

    def is_lan_in_transit(self, slot: int) -> bool:
        return self.in_transit

    def copy(self) -> LanImage:
        return copy_image(self.disk)

    def send_lan(self, slot: int, data: bytes) -> bool | None:
        frame = decode_peer(data)
        assert slot != self.slot and isinstance(frame, LanPacket | LanAck)
        if self.takes:
            self.sent.append(frame)
        return self.takes

    def tick(
        self, *inputs: Callable[[ConfigReplicator], object], commit: bool = True
    ) -> tuple[list[LanWrite], list[Change]]:
        self.now += MS
        self.port.begin(self.now, WALL + self.now)
        before = len(self.sent)
        for each in inputs:
            each(self.port)
        self.changes = changes = []
        self.port.after_timers(self)
        writes, _ = self.port.flush()
        assert len(self.sent) == before, "nothing is sent before the commit"
        if commit:
            for write in writes:
                self.disk.apply(write)
            self.port.committed(self)
        return writes, changes

    def receive(self, slot: int, frame: LanPacket | LanAck, commit: bool = True) -> tuple[list[LanWrite], list[Change]]:
        return self.tick(lambda port: port.receive(slot, frame), commit=commit)

    def roll_back(self) -> list[Change]:
        self.changes = []
        self.port.reload(DurableState(lan=self.copy()), rolled_back=True)
        return self.changes

    def taken(self) -> list[LanPacket | LanAck]:
        sent, self.sent = self.sent, []
        return sent


class Pair:
    """Two stations whose frames the test carries."""

    def __init__(self) -> None:
        self.one, self.other = Station("s1"), Station("s2")

    def settle(self) -> list[Change]:
        """Carry frames until none is left. Return the changes at the second station."""
        learned: list[Change] = []
        while self.one.sent or self.other.sent:
            for source, target in ((self.one, self.other), (self.other, self.one)):
                for frame in source.taken():
                    _, changes = target.receive(source.slot, frame)
                    learned += changes if target is self.other else []
        return learned
