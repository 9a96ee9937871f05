"""Several days of signed uploads, and the command that audits them."""

from __future__ import annotations

import json
from collections.abc import Callable, Mapping
from dataclasses import replace
from pathlib import Path
from typing import Any

import pyarrow.parquet as pq

from roamcast.analytics import cli
from roamcast.analytics.ingest.reading import decode
from roamcast.middleware.model.rows import PRESENCE, Kind
from roamcast.transport.segment.format import SegmentHeader, key_id
from roamcast.transport.segment.keys import KeysFile, StationKeys, keys_text
from tests.unit.analytics.audit_world import NOON, A, B, C, World
from tests.unit.analytics.segment_files import encode
from tests.unit.analytics.signed_logs import PUBLICS, SECRETS
from tests.unit.analytics.topic_world import DAY, FAMILY, TOPIC, TopicWorld

DAYS = ("2027-01-15", "2027-01-16", "2027-01-17")
STATIONS = {1: "north", 2: "south"}
TOPICS = {TOPIC: "news", FAMILY: "pos.<host>"}


def three_days(*, loses_on: int | None = None) -> TopicWorld:
    """Ann's mail to cid waits from the first day to the third, and bob's broadcast crosses the first midnight.

    On the day with the index `loses_on`, station south begins a session of bob beyond a mail that he never got.
    """
    world = TopicWorld()
    for host in (A, C, B):
        world.enrol(host)
    world.replicate()
    for host, station in ((A, 1), (C, 1), (B, 2)):
        world.attach(host, station)
    for topic in (TOPIC, FAMILY, PRESENCE | A):
        world.send_on(B, Kind.SUB, topic)
    world.deliver_all()
    for day in range(len(DAYS)):
        world.now = max(world.now, NOON + day * DAY)
        world.send_on(A, Kind.TOPIC, FAMILY | A if day else TOPIC)
        world.announce_presence(A)
        world.send(A, to=B if day else C)
        _acknowledge(world, (A, B, C) if day == 2 else (A, B))
        if day == loses_on:
            world.send(A, to=B)
            world.replicate()
            world.attach(B, 2)
            world.base[B] = list(world.vector[2])
            world.change(2, "session", {"host": B, "e": 2}, base=list(world.vector[2]))
        if day == 0:
            world.now = NOON + DAY // 2 - 2_500_000
            world.send(B)
            _acknowledge(world, (A, B))
    return world


def _acknowledge(world: World, hosts: tuple[int, ...]) -> None:
    world.replicate()
    for host in hosts:
        world.ack(host)


def upload(
    world: World,
    logs: Path,
    days: int = len(DAYS),
    topics: Mapping[int, str] = TOPICS,
    group: str = "fleet",
    clock: Callable[[list[Any]], int] = lambda row: row[0],
) -> dict[int, Path]:
    """Write one segment per station and day, and return each station's folder. `clock` dates each row."""
    folders = {slot: logs / group / f"{name}-{slot:016x}" for slot, name in STATIONS.items()}
    keys = tuple(StationKeys(name, slot, (PUBLICS[slot],)) for slot, name in STATIONS.items())
    for slot, log in world.logs.items():
        folders[slot].mkdir(parents=True, exist_ok=True)
        (folders[slot] / "keys.json").write_text(keys_text(KeysFile(group, STATIONS[slot], 5, keys, topics)))
        header = SegmentHeader(
            writer="station", group=group, id=STATIONS[slot], seq=1, prev=b"", opened=NOON // DAY * DAY, slot=slot,
            generation=slot, key=key_id(bytes.fromhex(PUBLICS[slot])),
        )  # fmt: skip
        for _ in range(days):
            end = header.opened + DAY
            events = [[clock(row), *row[1:]] for row in log if header.opened <= row[0] < end]
            data = encode(events, header, end, SECRETS[slot].sign)
            (folders[slot] / f"{header.seq:08}.rclog").write_bytes(data)
            header = replace(header, seq=header.seq + 1, prev=decode(data, "").end, opened=end)
    return folders


def audit(home: Path, date: str, *options: str) -> int:
    """Audit `home/logs` into `home/out`, and return the exit code."""
    return cli.main([f"--logs={home}/logs", f"--out={home}/out", "--engine=local", f"--date={date}", *options])


def report(home: Path, day: str) -> dict[str, Any]:
    return dict(json.loads((home / "out" / day / "report.json").read_text()))


def rows(home: Path, table: str) -> list[dict[str, Any]]:
    """Return all rows of a warehouse table, sorted."""
    return sorted(pq.read_table(home / "out" / "warehouse" / table).to_pylist(), key=repr)
