"""Produce sample encodings with the release's internals. Only `record.py` runs this, and only on released code."""

from __future__ import annotations

import runpy
import zlib
from pathlib import Path
from typing import Any

import cbor2

from roamcast.mh_agent.state.file import StateFile
from roamcast.mh_agent.state.log import StateLog
from roamcast.middleware.mobile_host import optional_facts as optional
from roamcast.middleware.mobile_host import state
from roamcast.middleware.mobile_host.key_table import rows_of
from roamcast.middleware.mobile_host.lifetimes import Instant, Lifetime
from roamcast.middleware.model.payloads import join
from roamcast.middleware.model.rows import Kind
from roamcast.transport.wire.properties import encode_properties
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
    state.Queued(7, "bob", join(encode_properties({"type": "job"}, ("bob", 9, 4)), b"reply"), False),
    state.Stamped(((3, 1_736_942_400_000_000), (4, 1_736_942_400_000_001))),
    state.Token((0, 71, 75), (0, 72, 80), 5),
    state.Given(((1, 72),), "boot", False),
    state.Given(((1, 73), (2, 81)), "", True),
    state.Parked(1, (1,)),
    state.Parked(2, (2,)),
    state.Unparked(1),
    state.Failed(9, 2, "refused", "unknown host"),
    state.Failed(9, 3, "renumbered", "", (10, 1)),
    state.Unfinished(5, 1 << 32),
    optional.Proof(b"proof"),
    optional.Lost(7, 1, 2),
    optional.LastChange(6),
    optional.Received((("ada", 7, 1, 99, 1, 4), ("ada", 7, 2, 98, 1, 5))),
    optional.Stable((0, 4)),
    optional.Present((("ada", 7, 3, True),)),
    optional.Marking(),
    optional.Expiring(3, 4, Lifetime(60_000_000, Instant("boot", 6, 1_736_942_400_000_000))),
    optional.Dated(3, 1_736_942_400_000_000, 1_736_942_460_000_000),
    optional.Excluded("replaced", "a newer incarnation of this host has joined", "key"),
    optional.Keyed(rows_of(b"a" * 16, [(9, range(3, 4))]) + rows_of(b"b" * 16, [(9, range(4, 7))])),
    optional.Keyed(rows_of(b"b" * 16, [(9, range(4, 5)), (10, range(1, 3))])),
    optional.KeysTrimmed(1),
)


def agent_state() -> dict[str, Any]:
    """Return, for each fact, the bytes that it adds to a state file and the state that the file then holds."""
    assert {type(fact) for fact in FACTS} == {*state._FACTS, *optional.OPTIONAL_FACTS}
    path = Path("facts.state")
    log = StateLog(StateFile(path), cbor2.dumps, cbor2.loads, zlib.crc32)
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


def frames(vectors: Path) -> dict[str, Any]:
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
