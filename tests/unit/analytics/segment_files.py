"""Segments as files, as a station's uploader would leave them."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable
from pathlib import Path
from typing import Any

from roamcast.analytics.ingest.reading import decode
from roamcast.analytics.model.evidence import Segment
from roamcast.middleware.model.delivery_log import EVENTS, INTS
from roamcast.transport.segment.format import SegmentHeader
from roamcast.transport.segment.writer import SegmentEncoder
from tests.unit.analytics.audit_world import World
from tests.unit.analytics.midnight import MIDNIGHT


def store(segments: list[Segment], directory: Path) -> list[Path]:
    """Write every segment as a file of its own; each writer's are chained in the order in which they are given."""
    directory.mkdir(parents=True, exist_ok=True)
    ends: dict[str, bytes] = {}
    paths = []
    for segment in segments:
        header = segment.header
        made = SegmentHeader(
            writer="station", group="g", id=str(header["id"]), seq=header["seq"], prev=ends.get(header["id"], b""),
            opened=header["opened"], slot=header["slot"], generation=header["generation"],
        )  # fmt: skip
        data = encoded(segment, made)
        ends[header["id"]] = decode(data, "").end
        path = directory / f"{header['id']}-{header['seq']:04}.rclog"
        path.write_bytes(data)
        paths.append(path)
    return paths


def encoded(segment: Segment, header: SegmentHeader, sign: Callable[[bytes], bytes] | None = None) -> bytes:
    """Return the file of a decoded segment, with a trailer unless it is open."""
    encoder = SegmentEncoder(header)
    data = encoder.head()
    encoder.accept(data)
    events = sorted(
        (int(columns["seq"][i]), event, values)
        for event, columns in segment.events.items()
        for i, values in enumerate(_rows(event, columns))
    )
    for at in range(0, len(events), 64):
        block: dict[str, list[tuple[Any, ...]]] = defaultdict(list)
        for seq, (_, event, values) in enumerate(events[at : at + 64], at):
            block[event].append((seq, *values))
        made = encoder.data(block)
        encoder.accept(made)
        data += made
    return data if segment.status == "open" else data + encoder.trailer(segment.closed, sign)


def _rows(event: str, columns: dict[str, Any]) -> list[tuple[Any, ...]]:
    """(wall, values of the event's columns) of each row."""
    wall = columns["wall"].tolist()
    made = [wall]
    for name, kind in EVENTS[event].items():
        values = columns[name] if isinstance(columns[name], list) else columns[name].tolist()
        if kind == INTS:
            length = columns[name + "_len"].tolist()
            begin = [sum(length[:i]) for i in range(len(length))]
            values = [values[a : a + n] for a, n in zip(begin, length, strict=True)]
        made.append(values)
    return list(zip(*made, strict=True))


def encode(log: list[list[Any]], header: SegmentHeader, closed: int | None, sign: Any = None) -> bytes:
    """Return a segment file of these event rows, in blocks of four. If `closed` is None, it has no trailer."""
    encoder = SegmentEncoder(header)
    made = encoder.head()
    encoder.accept(made)
    data = made
    for at in range(0, len(log), 4):
        rows: dict[str, list[tuple[Any, ...]]] = defaultdict(list)
        for seq, (wall, event, values) in enumerate(log[at : at + 4], at):
            rows[event].append((seq, wall, *values))
        made = encoder.data(rows)
        encoder.accept(made)
        data += made
    return data + (encoder.trailer(closed, sign) if closed is not None else b"")


def write(world: World, directory: Path, group: str = "g") -> list[Path]:
    """Write a world's logs as two unsigned segments per station, and return their paths."""
    paths = []
    for slot, log in world.logs.items():
        prev = b""
        for seq, part in enumerate((log[: len(log) // 2], log[len(log) // 2 :]), 1):
            header = SegmentHeader(
                writer="station",
                group=group,
                id=f"s{slot}",
                seq=seq,
                prev=prev,
                opened=part[0][0],
                slot=slot,
                generation=1,
            )
            closed = MIDNIGHT if seq == 2 else part[-1][0]
            data = encode(part, header, closed)
            prev = decode(data, "").end
            path = directory / f"s{slot}-{seq}.rclog"
            path.write_bytes(data)
            paths.append(path)
    return paths
