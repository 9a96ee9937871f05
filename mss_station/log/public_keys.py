"""The public keys with which the stations of the group, including this one, sign their delivery logs."""

from __future__ import annotations

from pathlib import Path

from roamcast.mss_station.config.keys import endorsements
from roamcast.mss_station.config.registry import ConfigRegistry
from roamcast.mss_station.config.topic_updates import past_topics
from roamcast.mss_station.system.files import StationInfo
from roamcast.transport.segment.keys import TOPICS_MAX, KeysFile, StationKeys, keys_text


def keys_json_text(path: Path, info: StationInfo, registry: ConfigRegistry, wall: int) -> str:
    """Return the keys.json of the station in `path`, dated `wall` (UTC microseconds). Raises StoreError.

    Former stations and replaced keys are included, so that old segments can still be verified. So are removed
    topics, so that the audit can name them.
    """
    recorded = [StationKeys(record.id, record.slot, record.signing) for record in registry.members()]
    own = next((station for station in recorded if station.id == info.id), StationKeys(info.id, info.slot, ()))
    own = StationKeys(own.id, own.slot, tuple(dict.fromkeys((info.signing_key, *own.keys))))
    peers = [station for station in recorded if station.id != info.id]
    stations = sorted([own, *peers], key=lambda station: (station.slot, station.id))
    names = list((registry.topics().names() | past_topics(path)).items())[:TOPICS_MAX]  # the current ones first
    signed = {key: signature for key, signature in endorsements(path).items() if key in own.keys}
    return keys_text(KeysFile(info.group, info.id, wall, tuple(stations), dict(sorted(names)), signed))
