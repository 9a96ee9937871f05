"""Header bytes per message on the host link and between stations, which must not depend on the number of hosts.

Integers have a variable-length encoding. Warm-up traffic therefore brings positions and station sequence numbers into
256..65535, and the sequence numbers of the two publishing hosts into 24..255.
"""

from __future__ import annotations

import time
from contextlib import ExitStack
from pathlib import Path

from benchmarks.rig.child import Json
from benchmarks.rig.group import StationGroup, attach, place_hosts
from benchmarks.rig.plan import Plan
from roamcast.middleware.model.settings import SECOND, Settings

BODY_BYTES = 128
WARM_UP = 520
"""Warm-up messages, sent by two hosts that do not publish later."""

LEAD_IN = 50
MEASURED = 50

START_TAGS_S = (Settings().live_delta + 3 * Settings().live_skew) / SECOND
"""The time after a station's start during which its log entries carry a live tag, even without live traffic."""


def measure(workdir: Path, hosts: int, plan: Plan) -> Json:
    """Measure with `hosts` hosts at two stations. One host per station publishes, one message at a time."""
    plan.progress(f"headers: two stations with {hosts} hosts")
    with ExitStack() as stack:
        everybody = place_hosts(hosts, 2)
        group = StationGroup(workdir / f"headers-{hosts}", 2, everybody)
        stack.callback(group.close)
        fleet = attach(stack, group.fleet())
        time.sleep(START_TAGS_S)
        load: Json = {"seconds": 60.0, "body_bytes": BODY_BYTES, "rate": 0.0}
        fleet.ask("round", in_flight=40, publishers=[2, 3], count=WARM_UP, **load)
        load |= {"publishers": [0, 1], "in_flight": 1 / hosts}
        fleet.ask("round", count=LEAD_IN, **load)
        for station in group.stations:
            station.ask("peer_frames")
        result = fleet.ask("round", count=MEASURED, **load)
        counted = [station.ask("peer_frames") for station in group.stations]
        content = BODY_BYTES + len(everybody[0].name)
        frames, size = (sum(frames["DataBatch"][i] for frames in counted) for i in (0, 1))
        claims = [sum(frames.get("Claims", [0, 0])[i] for frames in counted) for i in (0, 1)]
        return {
            "hosts": hosts,
            "host_link": result["header_bytes"] / result["deliveries"],
            "between_stations": size / frames - content,
            "claims_frame": claims[1] / max(1, claims[0]),
            "messages_per_frame": result["deliveries"] / result["frames"],
        }
