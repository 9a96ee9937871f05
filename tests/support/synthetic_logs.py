"""Synthetic delivery logs of a large, correct group, generated as columns without running the protocol.

Delays between stations obey the triangle inequality, so every station's order is causal. The time is divided into legs.
All hosts that are awake move between two legs, during a pause in which every message reaches every station.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator
from dataclasses import dataclass
from itertools import pairwise
from pathlib import Path
from typing import Any

import numpy as np
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey

from roamcast.analytics.ingest.bounds import select_rows
from roamcast.analytics.model.days import DAY, HOUR
from roamcast.analytics.model.evidence import Columns, Segment
from roamcast.analytics.model.tables import Ints
from roamcast.middleware.model.delivery_log import DIGEST_MODULUS, EVENTS, INTS, SLOT_FACTOR
from roamcast.middleware.model.rows import Kind
from roamcast.transport.segment.format import SegmentHeader, key_id
from roamcast.transport.segment.keys import KEYS_NAME, KeysFile, StationKeys, keys_text
from roamcast.transport.segment.writer import SegmentEncoder

GROUP = "synthetic"
FIRST_DAY = "2023-11-14"
BEGIN = 1_699_920_000_000_000
TOPIC = 7
FOLLOWER_EVERY = 10
SLEEP_DAYS = (14, 44)
"""The days on which the first and the last sleeper wake up."""
PAUSE = 100_000
"""Microseconds; longer than any delay."""
ACK_EVERY = 8
"""A host acknowledges one in so many broadcasts and direct messages, and the end of each session."""
BLOCK = 1 << 14


@dataclass(frozen=True)
class Shape:
    """The size of a group and its traffic. Its logs have `messages` x `stations` order events."""

    messages: int
    stations: int = 10
    hosts: int = 200
    moves: int = 6
    """Per day, or in the hour."""
    direct: float = 0.99
    """The share of direct messages. The others are broadcasts, or on the topic."""
    topical: float = 0.0
    """The share of messages on a topic that every tenth host follows."""
    days: int = 0
    """0 for one hour."""
    sleepers: int = 0
    """The number of hosts that only receive, and that are away for weeks after their first session."""
    busiest: float = 0.0
    """The share of messages that the first host sends and receives, beyond its equal part."""
    seed: int = 7


class Group:
    """The history of a group of some shape. Stations and hosts are numbered from 0."""

    def __init__(self, shape: Shape) -> None:
        self.shape = shape
        rng = np.random.default_rng(shape.seed)
        count, legs = shape.messages, (shape.moves + 1) * max(1, shape.days)
        length = shape.days * DAY - (legs + 1) * PAUSE if shape.days else HOUR
        sites = rng.random((shape.stations, 2)) * 50_000
        self._delay = np.linalg.norm(sites[:, None] - sites[None], axis=2).astype(np.int64) + 1_000
        np.fill_diagonal(self._delay, 0)
        self._route = rng.integers(0, shape.stations, (shape.hosts, legs))
        self._hosts = (self._route[:, 0] + 1) << 32 | np.arange(1, shape.hosts + 1)

        time = np.sort(rng.integers(0, length - count, count)) + np.arange(count)
        self._leg = time * legs // length
        self._time = time + (self._leg + 1) * PAUSE
        self._leg_ends = np.arange(1, legs + 1) * length // legs + np.arange(1, legs + 1) * PAUSE
        self._sender, self._addressee = (
            np.where(rng.random(count) < shape.busiest, 0, rng.integers(0, shape.hosts, count)) for _ in range(2)
        )
        self._sender %= shape.hosts - shape.sleepers
        share = rng.random(count)
        self._kind = np.select([share < shape.direct, share >= 1 - shape.topical], [Kind.MAIL, Kind.TOPIC], 0)
        if shape.topical:
            followers = np.arange(0, shape.hosts, FOLLOWER_EVERY)
            self._kind[: len(followers)], self._sender[: len(followers)] = Kind.SUB, followers
        self._is_direct = self._kind == Kind.MAIL
        self._is_awake = np.ones((shape.hosts, legs), bool)
        for host, day in enumerate(np.linspace(*SLEEP_DAYS, shape.sleepers), shape.hosts - shape.sleepers):
            self._is_awake[host, 1 : int(day * (shape.moves + 1))] = False
        self._origin = self._route[self._sender, self._leg]
        self._times_of = [self._time[self._origin == origin] for origin in range(shape.stations)]
        self._facts = self._message_facts()

    def segments(self) -> list[Segment]:
        """Return one unsigned segment per station."""
        header = {"writer": "station", "group": GROUP, "seq": 1, "generation": 1}
        return [
            Segment(
                header | {"slot": station + 1, "id": f"s{station}"},
                self.events(station),
                path=f"s{station}",
                end=bytes([station]) * 32,
                closed=BEGIN + 2 * HOUR,
            )
            for station in range(self.shape.stations)
        ]

    def events(self, station: int) -> dict[str, Columns]:
        """Return the log of a station."""
        arrival = self._time + self._delay[self._origin, station]
        order = np.argsort(arrival, kind="stable")
        columns = {name: values[order] for name, values in self._facts.items()}
        columns |= {"position": np.arange(1, len(order) + 1), "wall": BEGIN + arrival[order]}
        columns["stamp_len"], columns["stamp"] = self._stamps(station, order)
        sessions, acks = self._sessions(station), self._acks(station, order, arrival[order])
        events = {
            "member": self._members(station),
            "session": sessions,
            "order": columns,
            "ack": {**acks, **_stretches(columns, sessions, acks)},
        }
        # The first day has a restatement too, as after a restart, so that it costs what any night does.
        days = [self._restatement(station, events, day * DAY or HOUR // 2) for day in range(self.shape.days)]
        return events | {event: _joined([day[event] for day in days]) for event in (days[0] if days else ())}

    def _restatement(self, station: int, events: dict[str, Columns], time: int) -> dict[str, Columns]:
        """Return what a station restates at a time, given its other events."""
        order, acks = (select_rows(events[name], events[name]["wall"] < BEGIN + time) for name in ("order", "ack"))
        host = np.arange(self.shape.hosts)
        leg = np.searchsorted(self._leg_ends, time, side="right")
        legs = np.where(self._is_awake[:, leg], leg, 0)
        home = self._route[host, legs]
        acks = select_rows(acks, acks["e"] == legs[acks["incarnation"] - 1] + 1)
        cursor = np.full_like(host, -1)
        np.maximum.at(cursor, acks["incarnation"] - 1, acks["c"])
        sessions = select_rows(
            events["session"], events["session"]["e"] == legs[events["session"]["incarnation"] - 1] + 1
        )
        subs = select_rows(order, order["kind"] == Kind.SUB)
        number = np.bincount(order["incarnation"] - 1, minlength=len(host))
        delivered = np.bincount(order["slot"], minlength=self.shape.stations + 1)
        ends = {"delivered": delivered, "delivered_len": len(delivered)}
        parts: dict[str, Columns] = {
            "restating": ends,
            "restated_host": self._identities(host, legs) | {"home": home + 1, "number": number},
            "restated_sub": subs | {"topic": TOPIC},
            "restated_session": sessions | {"c": cursor[sessions["incarnation"] - 1], "confirmed": 1},
            "restated": ends,
        }
        place = {"wall": BEGIN + time, "position": delivered.sum()}
        return {event: _filled(event, {**values, **place}) for event, values in parts.items()}

    def _vectors(self, station: Ints | int, time: Ints) -> Ints:
        """Return how many entries of each origin a station has ordered before a time."""
        counts = [np.searchsorted(times, time - self._delay[k, station]) for k, times in enumerate(self._times_of)]
        return np.stack(counts, axis=1)

    def _message_facts(self) -> dict[str, Ints]:
        taken = np.zeros(len(self._time), np.int64)
        for station, times in enumerate(self._times_of):
            taken[self._origin == station] = self._vectors(station, times).sum(axis=1)
        return {
            "slot": self._origin + 1,
            "n": _ranks(self._origin),
            "kind": self._kind,
            "host": self._hosts[self._sender],
            "incarnation": self._sender + 1,
            "number": _ranks(self._sender),
            "hlc": BEGIN + self._time,
            "taken_e": self._leg + 1,
            "taken_c": taken,
            "addressee": np.select([self._is_direct, self._kind > 0], [self._hosts[self._addressee], TOPIC], 0),
            "size": np.full(len(taken), 100),
        }

    def _stamps(self, station: int, order: Ints) -> tuple[Ints, Ints]:
        """Return the changes of the station's own vector timestamps as (lengths, flattened pairs)."""
        vectors = self._vectors(station, self._times_of[station])
        changed = np.diff(vectors, axis=0, prepend=0) != 0
        changed[:, station] = False
        row, origin = np.nonzero(changed)
        lengths = np.zeros(len(order), np.int64)
        lengths[self._origin[order] == station] = 2 * changed.sum(axis=1)
        return lengths, np.stack((origin + 1, vectors[row, origin]), axis=1).reshape(-1)

    def _identities(self, host: Ints, leg: Ints) -> dict[str, Ints]:
        return {"host": self._hosts[host], "incarnation": host + 1, "e": leg + 1}

    def _members(self, station: int) -> Columns:
        hosts = self._hosts[self._route[:, 0] == station]
        zero = np.zeros_like(hosts)
        return {
            "host": hosts,
            "incarnation": zero,
            "what": zero,
            "base": zero[:0],
            "base_len": zero,
            "wall": zero + BEGIN,
        }

    def _sessions(self, station: int) -> Columns:
        host, leg = np.nonzero((self._route == station) & self._is_awake)
        legs_done = np.where(self._is_awake[host, leg - 1], leg, np.minimum(leg, 1))
        begins = np.append(0, self._leg_ends)
        had = self._vectors(self._route[host, legs_done - 1], begins[legs_done])
        zero = np.zeros_like(host)
        return self._identities(host, leg) | {
            "at": zero - 1,
            "le": legs_done,
            "c": had.sum(axis=1),
            "gap": zero,
            "base": np.column_stack((zero, had)).reshape(-1),
            "base_len": zero + self.shape.stations + 1,
            "spool": zero[:0],
            "spool_len": zero,
            "wall": BEGIN + begins[leg],
        }

    def _acks(self, station: int, order: Ints, arrival: Ints) -> Columns:
        leg = np.searchsorted(self._leg_ends[:-1], arrival, side="right")
        direct = np.flatnonzero(self._is_direct[order])[::ACK_EVERY]
        is_here = (self._route == station) & self._is_awake
        direct = direct[is_here[self._addressee[order[direct]], leg[direct]]]
        parts = [(self._addressee[order[direct]], direct)]
        broadcasts = np.flatnonzero(self._kind[order] == Kind.BROADCAST)[::ACK_EVERY]
        for number in np.unique(leg):
            present = np.flatnonzero(is_here[:, number])
            rows = np.union1d(broadcasts[leg[broadcasts] == number], np.flatnonzero(leg == number)[-1:])
            parts.append((np.repeat(present, len(rows)), np.tile(rows, len(present))))
        host, row = (np.concatenate(column) for column in zip(*parts, strict=True))
        row, host = np.divmod(np.unique(row * self.shape.hosts + host), self.shape.hosts)
        return self._identities(host, leg[row]) | {"c": row + 1, "wall": BEGIN + arrival[row] + 1_000}


def _stretches(order: Columns, sessions: Columns, acks: Columns) -> Columns:
    """Return the `span`, `count` and `digest` of a station's acknowledgements, which are sorted by position."""
    span, count, digest = (np.zeros_like(acks["c"]) for _ in range(3))
    hashes = order["position"] * ((order["slot"] * SLOT_FACTOR + order["n"]) % DIGEST_MODULUS) % DIGEST_MODULUS
    bases = np.split(sessions["base"], np.cumsum(sessions["base_len"]))
    for host in np.unique(acks["host"]):
        stream, own_acks = _stream(order, host), np.flatnonzero(acks["host"] == host)
        slot, n = order["slot"][stream], order["n"][stream]
        for session in np.flatnonzero(sessions["host"] == host):
            rows = own_acks[acks["e"][own_acks] == sessions["e"][session]]
            sent = stream[n > bases[session][slot]]
            cursors = np.append(0, acks["c"][rows])
            ends = np.searchsorted(sent, cursors)
            span[rows], count[rows] = np.diff(cursors), np.diff(ends)
            digest[rows] = np.diff(np.append(0, np.cumsum(hashes[sent]))[ends]) % DIGEST_MODULUS
    return {"span": span, "count": count, "digest": digest}


def _stream(order: Columns, host: int) -> Ints:
    """Return the rows of a station's order that are meant for a host."""
    kind = order["kind"]
    is_own_sub = (kind == Kind.SUB) & (order["host"] == host)
    is_followed = (kind == Kind.TOPIC) & np.logical_or.accumulate(is_own_sub)
    return np.flatnonzero((kind == Kind.BROADCAST) | (order["addressee"] == host) | is_own_sub | is_followed)


def _filled(event: str, values: Columns) -> Columns:
    """Return an event's columns: one row per host, or a single one. Those that `values` lacks are 0 or empty."""
    zero = np.zeros(len(values.get("host", [0])), np.int64)
    lists = {name: values.get(name, zero[:0]) for name, kind in EVENTS[event].items() if kind == INTS}
    numbers = [f"{name}_len" if name in lists else name for name in ("wall", *EVENTS[event])]
    return lists | {name: zero + values.get(name, 0) for name in numbers}


def _joined(parts: list[Columns]) -> Columns:
    return {name: np.concatenate([part[name] for part in parts]) for name in parts[0]}


def _ranks(group: Ints) -> Ints:
    """Number the elements of each group from 1, keeping their order."""
    by = np.argsort(group, kind="stable")
    first = np.searchsorted(group[by], group[by], side="left")
    ranks = np.empty(len(group), np.int64)
    ranks[by] = np.arange(len(group)) - first + 1
    return ranks


def write(shape: Shape, directory: Path, segment_events: int = 1 << 17) -> None:
    """Write signed segments and key files as `logs upload` lays them out. With days, a segment has one hour."""
    group = Group(shape)
    secrets = [Ed25519PrivateKey.generate() for _ in range(shape.stations)]
    publics = [secret.public_key().public_bytes_raw() for secret in secrets]
    keys = tuple(StationKeys(f"s{station}", station + 1, (key.hex(),)) for station, key in enumerate(publics))
    for station, own in enumerate(keys):
        folder = directory / GROUP / f"{own.id}-{1:016x}"
        folder.mkdir(parents=True)
        (folder / KEYS_NAME).write_text(keys_text(KeysFile(GROUP, own.id, BEGIN, keys)))
        prev = b""
        events = group.events(station)
        whole = ((BEGIN, BEGIN + 2 * HOUR, rows) for rows in _chunks(events, segment_events))
        for seq, (opened, closed, rows) in enumerate(_hours(events, shape.days) if shape.days else whole, 1):
            header = SegmentHeader(
                writer="station",
                group=GROUP,
                id=own.id,
                slot=own.slot,
                generation=1,
                seq=seq,
                prev=prev,
                opened=opened,
                key=key_id(publics[station]),
            )
            encoder = SegmentEncoder(header)
            (folder / f"{seq:08d}.rclog").write_bytes(_encoded(encoder, rows, closed, secrets[station]))
            prev = encoder.end


def _hours(events: dict[str, Columns], days: int) -> Iterator[tuple[int, int, list[tuple[str, Any]]]]:
    """Yield the begin, the end and the events of each hour."""

    def between(source: dict[str, Columns], begin: int, end: int) -> dict[str, Columns]:
        return {
            name: select_rows(each, (each["wall"] >= begin) & (each["wall"] < end)) for name, each in source.items()
        }

    for midnight in range(BEGIN, BEGIN + days * DAY, DAY):
        day = between(events, midnight, midnight + DAY)
        for begin in range(midnight, midnight + DAY, HOUR):
            yield begin, begin + HOUR, next(_chunks(between(day, begin, begin + HOUR), 1 << 62), [])


def _encoded(encoder: SegmentEncoder, rows: list[tuple[str, Any]], closed: int, secret: Ed25519PrivateKey) -> bytes:
    parts = [encoder.head()]
    encoder.accept(parts[-1])
    for start in range(0, len(rows), BLOCK):
        block: dict[str, list[Any]] = defaultdict(list)
        for seq, (event, row) in enumerate(rows[start : start + BLOCK], start):
            block[event].append((seq, *row))
        parts.append(encoder.data(block))
        encoder.accept(parts[-1])
    return b"".join(parts) + encoder.trailer(closed, secret.sign)


def _chunks(events: dict[str, Columns], size: int) -> Iterator[list[tuple[str, Any]]]:
    """Yield (event, (wall, *values)) of all events, at most `size` at a time."""
    waiting: list[tuple[str, Any]] = []
    for event, columns in events.items():
        for start in range(0, len(columns["wall"]), BLOCK):
            values = [_values(columns, name, kind, start) for name, kind in {"wall": "", **EVENTS[event]}.items()]
            waiting += ((event, row) for row in zip(*values, strict=True))
            while len(waiting) >= size:
                yield waiting[:size]
                del waiting[:size]
    if waiting:
        yield waiting


def _values(columns: Columns, name: str, kind: str, start: int) -> list[Any]:
    """Return one block of a column as Python values."""
    if kind != INTS:
        return list(columns[name][start : start + BLOCK].tolist())
    lengths = columns[name + "_len"]
    offsets = np.append(0, np.cumsum(lengths[start : start + BLOCK]))
    flat = columns[name][lengths[:start].sum() :][: offsets[-1]].tolist()
    return [flat[low:high] for low, high in pairwise(offsets.tolist())]
