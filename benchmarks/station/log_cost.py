"""CPU time and bytes per delivery log event, and a check that the log has no event per delivery.

The CPU rounds use the real log writer, store and files, and sync every commit and block. They leave out the core: its
effects are prepared before timing starts.
"""

from __future__ import annotations

import math
import time
from collections import Counter
from contextlib import ExitStack
from pathlib import Path
from typing import Any

from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey

from benchmarks.rig.child import Json
from benchmarks.rig.group import StationGroup, attach, place_hosts
from benchmarks.rig.plan import Plan
from benchmarks.rig.tables import table
from roamcast.middleware.custody.progress import HOSTS_PER_ENTRY
from roamcast.middleware.model.delivery_log import ACK, DIGEST_MODULUS, EVENTS, ORDER, Logged, entry_hash
from roamcast.middleware.model.effects import Effect, Persist
from roamcast.middleware.model.rows import Item, Kind, Row
from roamcast.middleware.model.settings import SECOND, Settings
from roamcast.middleware.model.writes import PutRow, Write
from roamcast.mss_station.config.signing import Signer
from roamcast.mss_station.log.files import segment_path, segments
from roamcast.mss_station.log.writer import DeliveryLog
from roamcast.mss_station.store import StationIdentity, Store
from roamcast.mss_station.system.clock import Clock
from roamcast.mss_station.system.files import StationInfo
from roamcast.mss_station.system.metrics import Metrics
from roamcast.transport.codec import encode_item
from roamcast.transport.segment.reader import read_segment

TICKS = (1, 10, 100)
"""Batch sizes, in messages per tick."""

MESSAGES = {1: 3_000, 10: 15_000, 100: 40_000}
"""Messages per round, by batch size."""

BODY = bytes(128)
HOSTS = (10, 1_000)
SENT = 200
"""Broadcasts sent when counting logged events."""

SETTLE_S = 1.5
"""Time for logged events to reach the segment file."""

PROGRESS = "progress"
"""The key that counts the order events of PROGRESS entries. Each garbage collection writes some."""


class LogGrowsWithHosts(Exception):
    """The events logged per message depend on the number of hosts."""


def measure(workdir: Path, plan: Plan) -> Json:
    """Measure the CPU cost at each batch size, and count the events at each host count."""
    costs = [cost(workdir, size, plan) for size in TICKS]
    return {"log": {"cost": costs, "hosts": [logged(workdir, hosts, plan) for hosts in HOSTS]}}


# ---- CPU ----


def ticks_of(size: int, count: int) -> list[list[Effect]]:
    """Build the effects of `count` messages in ticks of `size`, with one acknowledgement per four messages."""
    made: list[list[Effect]] = []
    acked: Counter[int] = Counter()
    for begin in range(1, count + 1, size):
        effects: list[Effect] = []
        writes: list[Write] = []
        for n in range(begin, begin + size):
            host = 1 << 32 | n % 50 + 1
            incarnation = n % 50 << 57 | 12_345
            number = n // 50
            item = encode_item(Item(1, n, f"host-{n % 50}", incarnation & 0xFFFFFFFF, number, Kind.BROADCAST, BODY))
            stamp = ((2, n // 3),) if n % 3 == 0 else ()
            row = Row(
                slot=1,
                n=n,
                stamp=stamp,
                hlc=10**15 + n,
                kind=Kind.BROADCAST,
                host=host,
                incarnation=incarnation,
                number=number,
                sender_cursor=(1, n - 1),
                addressee=0,
                item=item,
                size=len(item),
                position=n,
            )
            writes.append(PutRow(row, n))
            flat = [part for pair in stamp for part in pair]
            fields = (n, 1, n, 0, host, incarnation, number, 10**15 + n, 1, n - 1, 0, len(item), flat)
            effects.append(Logged(ORDER, fields))
            if n % 4 == 0:
                stretch = range(acked[host] + 1, n)
                digest = sum(entry_hash(position, 1, position) for position in stretch) % DIGEST_MODULUS
                effects.append(Logged(ACK, (host, incarnation, 1, n - 1, len(stretch), len(stretch), digest)))
                acked[host] = n - 1
        made.append([*effects, Persist(tuple(writes))])
    return made


def cost(workdir: Path, size: int, plan: Plan) -> Json:
    """Run alternating rounds with and without the log, and compare the cheapest of each."""
    plan.progress(f"log: ticks of {size} messages, with and without the log")
    count = MESSAGES[size] // (1 if plan.repeats > 1 else 3)
    ticks = ticks_of(size, count)
    events = sum(isinstance(effect, Logged) for tick in ticks for effect in tick)
    used: dict[bool, list[float]] = {True: [], False: []}
    size_of_log = 0
    for i in range(max(2, plan.repeats)):
        for is_logged in (False, True):
            folder = workdir / f"log-{size}-{i}-{is_logged}"
            folder.mkdir()
            used[is_logged].append(_round(folder, ticks, is_logged))
            if is_logged:
                size_of_log = sum(segment_path(folder, seq).stat().st_size for seq in segments(folder))
    bare = min(used[False])
    full = min(used[True])
    return {
        "messages_per_tick": size,
        "ticks": len(ticks),
        "events": events,
        "without_us": 1e6 * bare / count,
        "with_us": 1e6 * full / count,
        "ratio": full / bare,
        "us_per_event": 1e6 * (full - bare) / events,
        "bytes_per_event": size_of_log / events,
        "all_s": {str(key): value for key, value in used.items()},
    }


def _round(folder: Path, ticks: list[list[Effect]], is_logged: bool) -> float:
    """Return the user and system CPU seconds for committing all ticks."""
    identity = StationIdentity("s1", 1, 7)
    Store.create(folder, identity)
    info = StationInfo(
        id="s1",
        slot=1,
        group="bench",
        generation=7,
        hosts="tcp://a:1",
        stations="tcp://a:2",
        key="k" * 40,
        signing_key="00" * 32,
    )
    signer = Signer(Ed25519PrivateKey.generate(), "bench")
    with Store.open(folder, identity) as store:
        log = DeliveryLog(folder, info, signer, [], dict, Clock(), Metrics())
        begin = time.process_time()
        for effects in ticks:
            writes: list[Any] = [write for effect in effects if type(effect) is Persist for write in effect.writes]
            if is_logged:
                writes += log.stage(effects, True)
            store.commit(writes)
            if is_logged:
                log.end_tick(True, True)
                log.maintain()
        log.close()
        return time.process_time() - begin


# ---- events per message ----


def logged(workdir: Path, hosts: int, plan: Plan) -> Json:
    """Count the events that a station logs for `SENT` broadcasts to `hosts` hosts."""
    plan.progress(f"log: {SENT} messages to {hosts} hosts")
    with ExitStack() as stack:
        group = StationGroup(workdir / f"log-hosts-{hosts}", 1, place_hosts(hosts, 1))
        stack.callback(group.close)
        fleet = attach(stack, group.fleet())
        began = time.monotonic()
        time.sleep(SETTLE_S)
        before = _in_log(group.directory)
        result = fleet.ask("round", seconds=60.0, body_bytes=len(BODY), rate=0.0, in_flight=40, count=SENT)
        time.sleep(SETTLE_S)
        results = _in_log(group.directory) - before
        collections = math.ceil((time.monotonic() - began) * SECOND / Settings().collect_interval)
    limits = Counter({ORDER: result["messages"], ACK: result["acks"]})
    limits[PROGRESS] = collections * math.ceil(hosts / HOSTS_PER_ENTRY)
    if results[ORDER] != result["messages"] or results - limits:
        raise LogGrowsWithHosts(
            f"{result['messages']} messages to {hosts} hosts, {result['acks']} acknowledgements: {dict(results)}"
        )
    return {
        "hosts": hosts,
        "messages": result["messages"],
        "deliveries": result["deliveries"],
        "order": results[ORDER],
        "progress": results[PROGRESS],
        "ack": results[ACK],
        "acks": result["acks"],
        "per_delivery": results.total() / result["deliveries"],
    }


def _in_log(directory: Path) -> Counter[str]:
    """Count the events in all segments, by type."""
    results: Counter[str] = Counter()
    for seq in segments(directory):
        segment = read_segment(segment_path(directory, seq).read_bytes())
        results.update({event: len(segment.columns(event).get("seq", ())) for event in EVENTS})
        progress = sum(kind == Kind.PROGRESS for kind in segment.columns(ORDER).get("kind", ()))
        results.update({ORDER: -progress, PROGRESS: progress})
    return results


# ---- tables ----


def report(results: Json) -> str:
    """Format the results."""
    return "\n".join([_costs(results["log"]["cost"]), _hosts(results["log"]["hosts"])])


def _costs(results: list[Json]) -> str:
    rows = [
        [
            f"{entry['messages_per_tick']}",
            f"{entry['events']:,}",
            f"{entry['without_us']:.2f}",
            f"{entry['with_us']:.2f}",
            f"{entry['ratio']:.2f} x",
            f"{entry['us_per_event']:.2f}",
            f"{entry['bytes_per_event']:.1f}",
        ]
        for entry in results
    ]
    head = ["messages/tick", "events", "without", "with", "ratio", "us/event", "bytes/event"]
    notes = [
        "without, with: CPU microseconds per message for store and log, all commits and blocks synced; best round.",
        "us/event: their difference per event. Each message logs one event, and every fourth an acknowledgement too.",
    ]
    return table("Cost of the delivery log, durability FULL", head, rows, notes)


def _hosts(results: list[Json]) -> str:
    rows = [
        [
            f"{entry['hosts']} hosts",
            f"{entry['messages']}",
            f"{entry['deliveries']:,}",
            f"{entry['order']}",
            f"{entry['progress']}",
            f"{entry['ack']:,}",
            f"{entry['acks']:,}",
            f"{entry['per_delivery']:.3f}",
        ]
        for entry in results
    ]
    head = [
        "",
        "messages",
        "deliveries",
        "order events",
        "PROGRESS",
        "ack events",
        "acknowledgements",
        "events/delivery",
    ]
    return table("Logged events by host count", head, rows)
