"""Produce sample encodings with the release's internals. Only `record.py` runs this, and only on released code."""

from __future__ import annotations

import runpy
import zlib
from pathlib import Path
from typing import Any

import cbor2

from roamcast.mh_agent.state_file import StateFile, encode
from roamcast.middleware.mobile_host import state
from roamcast.middleware.mobile_host.state_log import StateLog
from roamcast.middleware.rows import Kind
from tests.compat.plain_values import plain

FACTS = (
    state.Checkpoint(11, 9, 2, 8, 40, 7, True, False, 6),
    state.NewIncarnation(1 << 60, 3, True),
    state.Told(),
    state.Epoch(12),
    state.Queued(1, None, b"broadcast"),
    state.Queued(2, "bob", b"mail", False),
    state.Queued(3, "weather", b"topic", False, int(Kind.TOPIC)),
    state.Queued(4, "weather", b"retained", False, int(Kind.RETAINED)),
    state.Queued(5, "news", b"", False, int(Kind.SUB)),
    state.Queued(6, "news", b"", False, int(Kind.UNSUB)),
    state.Sent(4),
    state.Welcomed(2, 13, 50, True, 1, False),
    state.OutboxTrimmed(2),
    state.LateAck(1, 70),
    state.LateAck(2, 80),
    state.Acked(13, 51, ((1, 70),), ((1, 71),)),
    state.Acked(13, 52, (), ((2, 75),)),
    state.Stations((("north", 1, "tcp://north.example:7001", b"k" * 40),)),
    state.SubsEnded(((1, 5, "weather"), (1, 6, "news"), (1, 7, "road"))),
    state.SubsEnded((), ((1, 6),), ((1, 7),)),
)


def agent_state() -> dict[str, Any]:
    """Return, for each fact, the bytes that it adds to a state file and the state that the file then holds."""
    assert {type(fact) for fact in FACTS} == set(state._FACTS)
    path = Path("facts.state")
    log = StateLog(StateFile(path), encode, cbor2.loads, zlib.crc32)
    image = state.AgentImage()
    steps = {}
    size = 0
    for number, fact in enumerate(FACTS, 1):
        log.save((fact,))
        image.apply(fact)
        steps[f"{number} {type(fact).__name__}"] = {"hex": path.read_bytes()[size:].hex(), "state": plain(image)}
        size = path.stat().st_size
    log.close()
    return steps


def host_link(vectors: Path) -> dict[str, Any]:
    """Return the release's golden vectors of the host link, with the frames that they stand for."""
    examples = runpy.run_path(str(vectors / "examples.py"))
    return {
        name: {
            "direction": direction,
            "hex": (vectors / f"{name}.hex").read_text().strip(),
            "type": type(frame).__name__,
            "fields": plain(frame),
        }
        for direction in ("up", "down")
        for name, frame in examples[f"{direction.upper()}_EXAMPLES"].items()
    }
