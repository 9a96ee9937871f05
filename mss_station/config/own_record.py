"""This station's record in the replicated configuration, kept in step with its local addresses and keys."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace
from pathlib import Path

from roamcast.middleware.lan_update.errors import LanRefused
from roamcast.middleware.model.config_records import Version
from roamcast.middleware.model.effects import Notice
from roamcast.middleware.model.view import View
from roamcast.mss_station.config import keys as rotation
from roamcast.mss_station.config import schema
from roamcast.mss_station.config.schema import StationRecord
from roamcast.mss_station.errors import StationRetired
from roamcast.mss_station.system.files import StationInfo
from roamcast.mss_station.system.metrics import Metrics

Put = Callable[[str, bytes], Version]
"""A function that writes a configuration entry in a tick, or raises LanRefused."""

REJOIN_REMEDY = "To join under another id, without the stored data, run: mss-station join DIR TOKEN --rejoin"


def check_membership(own: StationInfo, record: StationRecord | None, view: View | None = None) -> None:
    """Raise StationRetired if the station's record or its stored view forbids it to run.

    A station that has retired itself may run, without serving hosts, until a peer has confirmed the retirement.
    """
    if view is not None and own.slot in view.closed:
        state = record.state if record is not None and record.state in schema.ENDED else "no longer a member"
        raise StationRetired(_ended_text(own, state))
    if record is None:
        return
    if (record.slot, record.generation) != (own.slot, own.generation):
        raise StationRetired(
            f"the group knows {own.id} in slot {record.slot} with a different generation than this directory: two "
            "stations have joined under one id, and the other station holds it. Join under another id: "
            "mss-station join DIR TOKEN --rejoin"
        )
    unconfirmed = record.state == schema.RETIRED and view is not None and view.handing_over
    if record.state in schema.ENDED and not unconfirmed:
        raise StationRetired(_ended_text(own, record.state))


def _ended_text(own: StationInfo, state: str) -> str:
    return f"the group has ended the membership of {own.id}: it is {state}. {REJOIN_REMEDY}"


def wanted_record(path: Path, own: StationInfo, record: StationRecord | None) -> StationRecord:
    """Return `record` updated with the link version, and the addresses and keys in the station directory `path`.

    Raises:
        KeyFileError: A key file cannot be read.
    """
    host_key = rotation.read_host_keys(path).public
    if record is None:
        keys, signing = (own.key,), (own.signing_key,)
        record = StationRecord(own.id, own.slot, own.generation, own.hosts, own.stations, keys, signing)
    moved = replace(record, hosts=own.hosts, stations=own.stations, host_key=host_key)
    return rotation.announced(moved, own, rotation.pending(path))


class OwnRecord:
    """The publisher of this station's record.

    Args:
        path: The station directory.
        own: Returns this station's addresses and current keys.
        read: Returns the stored value and the record parsed from it, or (None, None).
    """

    def __init__(
        self,
        *,
        path: Path,
        own: Callable[[], StationInfo],
        read: Callable[[], tuple[bytes | None, StationRecord | None]],
        put: Put,
        metrics: Metrics,
    ) -> None:
        self._path = path
        self._own = own
        self._read = read
        self._put = put
        self._metrics = metrics
        self._may_differ = True

    def invalidate(self) -> None:
        """Make the next `publish` compare the record again."""
        self._may_differ = True

    def publish(self) -> None:
        """Write the record if it is out of date. After a refusal, the next call tries again."""
        if not self._may_differ:
            return
        own = self._own()
        value, record = self._read()
        wanted = wanted_record(self._path, own, record)
        if wanted != record:
            try:
                self._put(schema.station_key(own.id), schema.station_value(wanted, value))
            except LanRefused as error:
                self._metrics.notice(Notice("warning", "own_record_not_published", {"reason": str(error)}))
                return
        self._may_differ = False
