"""Overheads of topics: header size, subscribing, attaching with subscriptions, revoking a permission, and presence.

All run in one process (core_world.py). Of repeated rounds the cheapest counts.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import replace
from pathlib import Path
from random import Random

from benchmarks.rig.child import Json
from benchmarks.rig.core_world import CoreHost, CoreStation, CoreWorld
from benchmarks.rig.plan import Plan
from roamcast.middleware.model.host_frames import Msg
from roamcast.middleware.model.rows import Kind
from roamcast.middleware.model.topics import Topic, Topics
from roamcast.transport.limits import UINT32_MAX
from roamcast.transport.wire.host import decode_down

BODY = bytes(128)
WARM_UP = 300
"""Warm-up messages, after which positions and sequence numbers take three bytes each."""

HEADERS_AT = (1, 10_000)
INTEGER_BYTES = 4
"""Tolerance for topic numbers, which have 32 bits and take 1 to 5 bytes in CBOR."""

EXISTING_SUBSCRIPTIONS = (0, 1, 999)
SUBSCRIBED = (0, 10, 1_000)
DELIVERY_TURNS_MAX = 10
PER_TICK = 20
"""Hosts that act in the same tick."""


class HeadersDiffer(Exception):
    """The header size depends on the number of topics."""


def topics_of(count: int) -> list[Topic]:
    """Return `count` unrestricted topics with random numbers."""
    numbers = Random("topics").sample(range(1, UINT32_MAX), count)
    return [Topic(number, f"topic{i:04d}") for i, number in enumerate(numbers)]


# ---- headers ----


def headers(workdir: Path, plan: Plan, counts: Sequence[int] = HEADERS_AT) -> list[Json]:
    """Measure the header of a topic message at each topic count. Raise HeadersDiffer if the sizes differ."""
    plan.progress("topics: header sizes")
    results = [_headers(workdir, count) for count in counts]
    for key in ("item", "row", "frame_to_host", "frame_to_station"):
        sizes = [entry[key] for entry in results]
        if max(sizes) - min(sizes) > INTEGER_BYTES:
            raise HeadersDiffer(f"{key}: {dict(zip(counts, sizes, strict=True))} bytes by number of topics")
    return results


def _first_delivery(world: CoreWorld, station: CoreStation) -> bytes:
    """Return the next MSG of `station`, which waits until its peer has confirmed the second copy."""
    for _ in range(DELIVERY_TURNS_MAX):
        world.turn()
        if frames := [data for last, data in station.to_hosts if last >= 0]:
            (data,) = frames
            return data
    raise RuntimeError("the message was not delivered")


def _headers(workdir: Path, count: int) -> Json:
    """Measure one message on the last of `count` topics, with one subscriber at the sender's station."""
    topics = topics_of(count)
    topic = topics[-1]
    with CoreWorld(workdir / f"headers-{count}", 2) as world:
        world.set_topics(Topics(topics))
        sender, subscriber = world.enrol(["sender", "reader"], 1)
        world.attach([sender, subscriber], lambda i: 1)
        subscriber.publish(Kind.SUB, topic.name)
        for _ in range(WARM_UP):
            sender.send(BODY)
            world.turn()
        world.settle()
        station = world.stations[1]
        world.reset()
        sender.send(BODY)
        to_host = _first_delivery(world, station)
        plain = len(BODY) + len(sender.name)
        broadcast = {
            "broadcast_to_host": len(to_host) - plain,
            "broadcast_to_station": station.sent["DataBatch"] - plain,
        }
        world.settle()
        world.reset()
        sender.publish(Kind.TOPIC, topic.name, BODY)
        data = _first_delivery(world, station)
        frame = decode_down(data)
        assert isinstance(frame, Msg) and len(frame.entries) == 1
        row = station.core.station.table.row_at(frame.last)
        assert row is not None and row.addressee == topic.number
        content = len(BODY) + len(sender.name) + len(topic.name)
        return {
            "topics": count,
            "number": topic.number,
            "content": content,
            "item": row.size - content,
            "frame_to_host": len(data) - content,
            "row": station.sent["DataBatch"] - row.size - FRAME_OF_ROW,
            "frame_to_station": station.sent["DataBatch"] - content,
            **broadcast,
        }


FRAME_OF_ROW = 4
"""Framing bytes of a DATA frame with one log entry: array head, frame type, origin and entry count."""


# ---- subscriptions ----


def subscribing(workdir: Path, plan: Plan) -> list[Json]:
    """Measure a SUB at both stations, by the host's existing subscriptions, with and without a retained message."""
    results = []
    for held in EXISTING_SUBSCRIPTIONS:
        for value in (False, True):
            plan.progress(f"topics: subscribing with {held} existing subscriptions{', retained message' * value}")
            rounds = [_subscribing(workdir / f"sub-{held}-{value}-{i}", held, value) for i in range(plan.repeats + 1)]
            results.append(min(rounds, key=lambda entry: entry["here_us"]))
    return results


def _subscribing(workdir: Path, held: int, value: bool, hosts: int = 100) -> Json:
    topics = topics_of(held + 1)
    fresh = topics[-1]
    with CoreWorld(workdir, 2) as world:
        world.set_topics(Topics(topics))
        enrolled = world.enrol([f"host{i:04d}" for i in range(hosts)], 1, _numbers(topics[:held]))
        world.attach(enrolled, lambda i: 1)
        if value:
            enrolled[0].publish(Kind.RETAINED, fresh.name, BODY)
            world.settle()
        world.collect()
        delivered = sum(host.delivered for host in enrolled)
        cost = _per_host(world, enrolled, lambda host: host.publish(Kind.SUB, fresh.name))
        arrived = sum(host.delivered for host in enrolled) - delivered
        assert arrived == hosts * (2 if value else 1), f"{arrived} entries delivered to {hosts} hosts"
        return {"held": held, "value": value, **cost}


def _numbers(topics: Sequence[Topic]) -> list[int]:
    return [topic.number for topic in topics]


def _per_host(world: CoreWorld, hosts: Sequence[CoreHost], act: Callable[[CoreHost], None]) -> Json:
    """Apply `act` to each host, `PER_TICK` at a time. Return CPU time and traffic of stations 1 and 2, per host."""
    world.reset()
    for begin in range(0, len(hosts), PER_TICK):
        for host in hosts[begin : begin + PER_TICK]:
            act(host)
        world.turn()
    world.settle()
    world.now += world.settings.handoff_retry  # a station publishes the sessions of arrived hosts after this delay
    world.turn()
    world.turn()
    here = world.stations[1]
    there = world.stations[2]
    sent = here.sent + there.sent
    rows = sent.pop("rows", 0)
    claims = sent.pop("Claims", 0)
    return {
        "here_us": 1e6 * here.cpu_s / len(hosts),
        "there_us": 1e6 * there.cpu_s / len(hosts),
        "bytes": sent.total() / len(hosts),
        "claims_bytes": claims / len(hosts),
        "rows": rows / len(hosts),
    }


# ---- attachments ----


def attaching(workdir: Path, plan: Plan) -> list[Json]:
    """Measure reattaching at the same station and moving to the other one, by number of subscriptions."""
    results = []
    for held in SUBSCRIBED:
        plan.progress(f"topics: attachments of hosts with {held} subscriptions")
        rounds = [_attaching(workdir / f"attach-{held}-{i}", held) for i in range(plan.repeats + 1)]
        results.append({"held": held, **{key: min((r[key] for r in rounds), key=_cpu) for key in rounds[0]}})
    return results


def _cpu(cost: Json) -> float:
    return float(cost["here_us"] + cost["there_us"])


def _attaching(workdir: Path, held: int, hosts: int = 100) -> Json:
    topics = topics_of(max(1, held))
    with CoreWorld(workdir, 2) as world:
        world.set_topics(Topics(topics))
        enrolled = world.enrol([f"host{i:04d}" for i in range(hosts)], 1, _numbers(topics[:held]))
        world.attach(enrolled, lambda i: 1)
        world.collect()
        world.cut(enrolled)
        again = _per_host(world, enrolled, lambda host: host.attach(1))
        moved = _per_host(world, enrolled, lambda host: host.attach(2))
        if not all(host.open for host in enrolled):
            raise RuntimeError("not all hosts were welcomed")
        return {"again": again, "moved": moved}


# ---- permissions ----


def revoking(workdir: Path, plan: Plan, hosts: int = 1_000) -> list[Json]:
    """Measure the tick in which a permission is revoked while `hosts` hosts are attached."""
    return [_revoking(workdir / f"revoke-{held}", plan, hosts, held) for held in SUBSCRIBED]


def _revoking(workdir: Path, plan: Plan, hosts: int, held: int) -> Json:
    plan.progress(f"topics: revoking a permission from hosts with {held} subscriptions")
    topics = topics_of(10_000)
    with CoreWorld(workdir, 1) as world:
        world.set_topics(Topics(topics))
        enrolled = world.enrol([f"host{i:04d}" for i in range(hosts)], 1, _numbers(topics[:held]))
        world.attach(enrolled, lambda i: 1)
        world.collect()
        station = world.stations[1]
        everybody = frozenset(host.number for host in enrolled)
        from_one = [_change(world, station, topics, i, everybody - {enrolled[i].number}) for i in range(3)]
        added = [_change(world, station, [*topics, Topic(UINT32_MAX, "more")], 9_999, everybody) for _ in range(3)]
        return {
            "held": held,
            "hosts": hosts,
            "one_ms": min(from_one),
            "added_ms": min(added),
            "all_ms": _change(world, station, topics, 5, frozenset()),
        }


def _change(world: CoreWorld, station: CoreStation, topics: Sequence[Topic], i: int, receive: frozenset[int]) -> float:
    """Restrict the i-th topic to the hosts in `receive`, and return the CPU milliseconds of that tick."""
    changed = [*topics[:i], replace(topics[i], receive=receive), *topics[i + 1 :]]
    world.set_topics(Topics(topics))
    world.reset()
    station.tick(lambda core: core.set_topics(Topics(changed)))
    return 1e3 * station.cpu_s


# ---- presence ----


def presence(workdir: Path, plan: Plan) -> list[Json]:
    """Measure the traffic between stations as hosts come and go, with presence off and on."""
    plan.progress("topics: presence")
    return [_presence(workdir / f"presence-{on}", on) for on in (False, True)]


def _presence(workdir: Path, on: bool, hosts: int = 100) -> Json:
    with CoreWorld(workdir, 2) as world:
        world.set_topics(Topics([], presence=on))
        enrolled = world.enrol([f"host{i:04d}" for i in range(hosts)], 1)
        world.collect()  # let the effects of enabling presence finish
        first = _per_host(world, enrolled, lambda host: host.attach(1))
        world.cut(enrolled)
        again = _per_host(world, enrolled, lambda host: host.attach(1))
        moved = _per_host(world, enrolled, lambda host: host.attach(2))
        world.cut(enrolled)
        world.now += world.settings.presence_grace
        away = _per_host(world, enrolled, lambda host: None)
        back = _per_host(world, enrolled, lambda host: host.attach(2))
        return {"on": on, "first": first, "again": again, "moved": moved, "away": away, "back": back}
