"""Signed station records for the tests of joining."""

from __future__ import annotations

from dataclasses import replace

from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey

from roamcast.middleware.model.config_records import Entry, Version
from roamcast.middleware.model.join_frames import Join
from roamcast.mss_station.config.schema import StationRecord, station_key, station_value
from roamcast.mss_station.services.invitations import record_of
from roamcast.mss_station.system.files import StationInfo
from roamcast.transport.identity import curve
from roamcast.transport.wire.config import signed_bytes


class Records:
    """The station records of a group whose only member is hill; it signs all of them."""

    def __init__(self) -> None:
        self.signing = Ed25519PrivateKey.generate()
        self.keys = curve.generate()
        public = self.signing.public_key().public_bytes_raw().hex()
        self.info = StationInfo("hill", 1, "fleet", 9, "tcp://10.0.0.1:1", "tcp://10.0.0.1:2", self.keys.public, public)
        hill = StationRecord("hill", 1, 9, self.info.hosts, self.info.stations, (self.keys.public,), (public,))
        self.records = {"hill": hill}

    def add(self, join: Join, slot: int) -> StationRecord:
        record = self.records[join.id] = record_of(join, slot)
        return record

    def entry(self, record: StationRecord) -> Entry:
        entry = Entry(station_key(record.id), Version(1, 0, "hill", 5), station_value(record))
        return replace(entry, signature=self.signing.sign(signed_bytes("fleet", entry)))

    def entries(self) -> tuple[Entry, ...]:
        return tuple(self.entry(record) for record in self.records.values())
