"""The audit of sessions with a resume token, and of messages that were resent after a failover."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from roamcast.analytics.checks.report import Report
from roamcast.analytics.model.evidence import Segment
from roamcast.analytics.model.histograms import NEGATIVE
from roamcast.analytics.model.tables import UNDECIDED
from roamcast.analytics.model.verdict import CLEAN
from roamcast.analytics.report.summary import describe_evidence
from roamcast.middleware.model.payloads import join
from roamcast.middleware.model.rows import Item, Kind
from roamcast.transport.wire.host_fast import encode_item
from roamcast.transport.wire.properties import encode_properties
from tests.tiers import sample_size
from tests.unit.analytics import simulated
from tests.unit.analytics.audit_world import A, B, C, World, of_severity, resent_broadcast, resume, story
from tests.unit.analytics.auditing import audit, deliveries
from tests.unit.analytics.live_world import live_story
from tests.unit.analytics.night_series import nights_of_world
from tests.unit.analytics.simulated_nights import DAYS, nights

NO_STATION_FAULTS: dict[str, Any] = {
    "outage": "",
    "crashes_count": 0,
    "crash_per_effect": 0.0,
    "freezes_count": 0,
    "partitions_count": 0,
    "stops_count": 0,
    "full_per_write": 0.0,
    "wired_loss": 0.0,
    "wired_slow": 0.0,
    "lost_count": 0,
    "retired_count": 0,
    "added_count": 0,
    "gateways_count": 0,
    "layouts_count": 0,
}


def kinds(report: Report, severity: str) -> set[object]:
    return {row["kind"] for row in of_severity(report, severity)}


def moved_with_an_unacknowledged_message() -> tuple[World, list[int]]:
    """Return a world in which cid has received a broadcast at station 1 and moved, and cid's acknowledged vector."""
    world = story()
    acked = world.received_vector(C)
    world.send(B)
    world.replicate()
    resume(world, C, 2, world.vector[1], acked)
    return world, acked


def test_a_base_may_cover_an_unacknowledged_delivery() -> None:
    world, _ = moved_with_an_unacknowledged_message()
    report = audit(world.segments(journals=(C,)))
    assert report.verdict == CLEAN
    assert deliveries(report) == deliveries(audit(story().segments())) + 1


def test_the_same_base_without_a_token_is_a_violation() -> None:
    world, _ = moved_with_an_unacknowledged_message()
    world.logs[2].remove(world.find(2, "resumed"))
    assert kinds(audit(world.segments()), "violation") == {"missing"}


@pytest.mark.parametrize("receives_again", [False, True])
def test_a_restarted_agent_resumes_from_its_acknowledgement(receives_again: bool) -> None:
    world, acked = moved_with_an_unacknowledged_message()
    resume(world, C, 1, acked, acked)
    if receives_again:
        world.ack(C)
    report = audit(world.segments())
    assert report.verdict == CLEAN
    pending = {row["host"]: row["pending"] for row in report.hosts.to_pylist()}
    assert pending["cid"] == (0 if receives_again else 1)


def test_a_base_below_the_acknowledgement_is_a_violation() -> None:
    world, acked = moved_with_an_unacknowledged_message()
    world.change(2, "resumed", {}, acked=list(world.vector[1]))
    resume(world, C, 1, acked, acked)
    world.ack(C)
    assert "duplicate" in kinds(audit(world.segments()), "violation")


def test_a_base_beyond_the_order_of_the_former_station_is_a_violation() -> None:
    world = story()
    world.send(B)
    resume(world, C, 2, world.vector[2], world.received_vector(C))
    assert kinds(audit(world.segments()), "violation") == {"missing"}


def skipped_at_an_attach(logs_token: bool) -> World:
    """Return a world in which station 2 starts cid's session after a broadcast that cid has not received."""
    world = story()
    had = world.received_vector(C)
    world.send(B)
    world.replicate()
    resume(world, C, 2, world.vector[2], had)
    if logs_token:
        world.log_token(C, station=2, given=had)
    world.send(B)
    world.replicate()
    world.ack(C)
    return world


@pytest.mark.parametrize(("logs_token", "journals"), [(True, ()), (True, (C,)), (False, (C,))])
def test_a_base_beyond_the_token_is_a_violation(logs_token: bool, journals: tuple[int, ...]) -> None:
    report = audit(skipped_at_an_attach(logs_token).segments(journals=journals))
    assert [(row["host"], row["n"]) for row in of_severity(report, "violation") if row["kind"] == "missing"] == [
        ("cid", 5)
    ]
    assert describe_evidence(report)["sessions_unverified"] == 0


def test_the_verdict_says_that_the_token_was_not_logged() -> None:
    evidence = describe_evidence(audit(skipped_at_an_attach(logs_token=False).segments(journals=(A,))))
    assert (evidence["hosts"], evidence["journals"], evidence["sessions_unverified"]) == (3, 1, 1)
    assert "1 of 3 hosts has a journal" in evidence["sentence"] and "resume token" in evidence["sentence"]


def test_latency_starts_before_the_origin_orders_a_message() -> None:
    world = story()
    slot, n = world.send(A)
    world.replicate()
    world.ack(B)
    world.find(slot, "order", slot=slot, n=n)[0] = world.now = world.now + 1  # it has waited for the second copy
    assert NEGATIVE not in audit(world.segments()).latencies.column("bucket").to_pylist()


def test_a_resent_message_is_delivered_once() -> None:
    world, first, second = resent_broadcast()
    report = audit(world.segments())
    assert report.findings.to_pylist() == []
    rows = [row for row in report.table("deliveries").to_pylist() if (row["slot"], row["n"]) in (first, second)]
    assert [(row["host"], row["slot"], row["n"]) for row in rows] == [(name, *second) for name in ("ann", "cid", "bob")]


def resent_and_unread() -> tuple[World, tuple[int, int], tuple[int, int]]:
    """Return a world in which bob has sent one broadcast through both stations, which disagree on the first entry.

    Cid is at station 1 and has acknowledged neither entry.
    """
    world = story()
    at_two = world.send(B)
    resume(world, B, 1, world.received_vector(B), world.received_vector(B), alone=True)
    world.number[B] -= 1
    return world, world.send(B), at_two


def exchange(world: World, at_one: tuple[int, int], at_two: tuple[int, int]) -> None:
    """Let each station order the other's entry, as a duplicate."""
    world.replicate()
    for station, entry in ((1, at_two), (2, at_one)):
        world.log_duplicate(entry, station=station, position=world.order[station].index(entry) + 1)


def found(world: World, **options: Any) -> set[tuple[object, object]]:
    return {(row["kind"], row["host"]) for row in of_severity(audit(world.segments(**options)), "violation", UNDECIDED)}


def test_a_base_that_covers_one_entry_covers_the_message() -> None:
    world, at_one, at_two = resent_and_unread()
    world.ack(C)
    had = world.received_vector(C)
    exchange(world, at_one, at_two)
    resume(world, C, 2, had, had)
    world.log_ack(C, station=2, epoch=2, cursor=len(world.order[2]))
    assert found(world) == set()
    assert found(world, journals=(C,)) == set()

    world.journal[C].append([world.now, "given", [2, world.order[2].index(at_two) + 1, *at_two, 77, 3]])
    assert found(world, journals=(C,)) == {("duplicate", "cid")}


@pytest.mark.parametrize("slot", [1, 2])
def test_a_resent_message_that_is_skipped_under_either_id_is_missing(slot: int) -> None:
    world, at_one, at_two = resent_and_unread()
    exchange(world, at_one, at_two)
    world.attach(C, 2)
    base = world.received_vector(C)
    base[slot] += 1
    world.change(2, "session", {"host": C, "e": 2}, base=base)
    assert found(world) == {("missing", "cid")}


def test_a_resent_message_is_pending_once() -> None:
    world, at_one, at_two = resent_and_unread()
    exchange(world, at_one, at_two)
    assert [row["pending"] for row in audit(world.segments()).hosts.to_pylist()] == [1, 1, 1]


def test_a_station_that_suppresses_both_entries_loses_the_message() -> None:
    world, at_one, at_two = resent_and_unread()
    exchange(world, at_one, at_two)
    world.log_duplicate(at_one, station=1, position=world.order[1].index(at_one) + 1)
    world.ack(C)
    world.attach(C, 1)
    assert found(world) == {("missing", "cid")}


def test_an_answer_to_a_message_that_the_station_wrongly_suppressed_is_out_of_order() -> None:
    world = story()
    question = world.send(C)
    world.replicate()
    world.log_duplicate(question, station=1)
    world.ack(B)
    world.send(B)
    world.replicate()
    world.ack(C)
    assert found(world) == {("causal", "cid")}


@pytest.mark.parametrize("overtakes", ["nothing", "one entry", "both entries"])
def test_an_answer_must_follow_some_entry_of_a_resent_message(overtakes: str) -> None:
    """Ann receives the message at station 2 and answers it. Station 1 has both entries, and then the answer."""
    world, at_one, at_two = resent_and_unread()
    world.ack(A)
    answer = world.send(A)
    exchange(world, at_one, at_two)
    order = [at_one, at_two]
    order.insert({"nothing": 2, "one entry": 1, "both entries": 0}[overtakes], answer)
    for position, (slot, n) in enumerate(order, len(world.order[1]) - 2):
        world.change(1, "order", {"slot": slot, "n": n}, position=position)
    world.ack(C)
    assert found(world) == ({("causal", ""), ("causal", "cid")} if overtakes == "both entries" else set())


def test_a_message_that_one_station_refused_is_optional() -> None:
    world, at_one, at_two = resent_and_unread()
    exchange(world, at_one, at_two)
    for station in world.logs:
        world.change(station, "order", {"slot": 1, "n": at_one[1]}, kind=Kind.REFUSED, addressee=B)
    for host in (A, B, C):
        world.ack(host)
        world.attach(host, 2)
    report = audit(world.segments())
    assert report.findings.to_pylist() == []
    rows = [row for row in report.table("deliveries").to_pylist() if (row["slot"], row["n"]) in (at_one, at_two)]
    assert [(row["host"], row["slot"], row["n"]) for row in rows] == [("ann", *at_two), ("bob", *at_one)]


@pytest.mark.parametrize("is_suppressed", [True, False])
def test_a_duplicate_that_arrives_after_its_message_was_settled(is_suppressed: bool) -> None:
    world = story()
    world.now += simulated.DAY
    world.number[B] -= 1
    late = world.send(B)
    world.replicate()
    for station in (1, 2) if is_suppressed else (1,):
        world.log_duplicate(late, station=station)
    for host in (A, B, C):
        world.ack(host)
        world.attach(host, 1)
    kinds = [night.report.findings.column("kind").to_pylist() for night in nights_of_world(world, 3)]
    assert kinds == [[], [] if is_suppressed else ["sent_twice"], []]


def test_a_session_may_go_on_at_a_station_that_the_host_has_left() -> None:
    """Station 1 has not noticed the failover, and logs a late acknowledgement of what cid had received there."""
    world = story()
    acked = world.received_vector(C)
    world.send(B)
    world.replicate()
    received = len(world.order[1])
    resume(world, C, 2, world.vector[1], acked, alone=True)
    world.send(B)
    world.replicate()
    world.ack(C)
    late = world.log_ack(C, station=1, epoch=1, cursor=received)
    assert found(world) == set()
    late[2][3] += 1
    assert found(world) == {("duplicate", "cid")}


def test_a_duplicate_that_a_station_delivers_is_a_violation() -> None:
    world, _, _ = resent_broadcast()
    world.logs[2].remove(world.find(2, "duplicate"))
    assert "sent_twice" in kinds(audit(world.segments()), "violation")


def test_a_duplicate_with_other_content_is_a_violation() -> None:
    world, _, (slot, n) = resent_broadcast()
    for station in world.logs:
        world.change(station, "order", {"slot": slot, "n": n}, size=41)
    assert "sent_twice" in kinds(audit(world.segments()), "violation")


@pytest.mark.parametrize("headers", [{}, {"a": "b"}])
@pytest.mark.parametrize("topic", ["", "news"])
def test_a_duplicate_may_lack_the_time_because_an_older_station_has_accepted_it(headers, topic) -> None:
    body = join(encode_properties(headers, None), b"x") if headers else b"x"
    untimed = Item(1, 1, "bob", 1, 1, Kind.TOPIC if topic else Kind.BROADCAST, body, topic)
    growth = len(encode_item(replace(untimed, time=1 << 50))) - len(encode_item(untimed))
    world, _, (slot, n) = resent_broadcast()
    for station in world.logs:
        world.change(station, "order", {"slot": slot, "n": n}, size=40 + growth)
    assert growth and kinds(audit(world.segments()), "violation") == set()


@pytest.mark.parametrize(("growth", "is_violation"), [(1, False), (2, True)])
def test_a_duplicate_may_be_larger_by_the_encoding_of_its_id(growth: int, is_violation: bool) -> None:
    world = story()
    for _ in range(24):
        world.send(C)
    world.replicate()
    for host in (A, B, C):
        world.ack(host)
    first = world.send(C)
    resume(world, C, 2, world.received_vector(C), world.received_vector(C), alone=True)
    world.number[C] -= 1
    second = world.send(C)
    world.replicate()
    assert first[1] >= 24 > second[1]
    for station, duplicate in ((1, second), (2, first)):
        world.log_duplicate(duplicate, station=station)
        world.change(station, "order", {"slot": first[0], "n": first[1]}, size=40 + growth)
    assert ("sent_twice" in kinds(audit(world.segments()), "violation")) == is_violation


def test_a_failover_does_not_excuse_the_loss_of_another_message() -> None:
    world, _, _ = resent_broadcast()
    lost = world.send(B)
    resume(world, C, 1, world.received_vector(C), world.received_vector(C), alone=True)
    world.send(B)
    resume(world, C, 2, world.vector[2], world.received_vector(C), alone=True)
    found = of_severity(audit(world.segments()), "violation")
    assert ("missing", "cid", *lost) in {(row["kind"], row["host"], row["slot"], row["n"]) for row in found}


def without_entries(world: World, station: int, *entries: tuple[int, int]) -> list[Segment]:
    """Return the logs, one event per segment, without the segments in which a station orders these entries."""
    lost = {world.logs[station].index(world.find(station, "order", slot=slot, n=n)) + 1 for slot, n in entries}
    return [each for each in world.segments(size=1) if each.station != station or each.header["seq"] not in lost]


def test_a_duplicate_is_no_delivery_if_the_log_lacks_the_first_entry() -> None:
    """Cid sends a message, a live one and a second message. Its resent first message arrives after them all."""
    world, _, _ = live_story()
    first = world.send(C)
    world.replicate()
    world.deliver_live(world.live(C), 2, B)
    world.send(C)
    world.replicate()
    resume(world, C, 2, world.received_vector(C), world.received_vector(C), alone=True)
    world.number[C] -= 2
    again = world.send(C)
    world.replicate()
    for station in (1, 2):
        world.log_duplicate(again, station=station)
    report = audit(without_entries(world, 2, first))
    assert report.verdict == UNDECIDED and kinds(report, "violation") == set()


def test_the_entries_of_a_resent_refusal_have_no_order() -> None:
    """Station 2 refuses bob's message, and station 1 refuses it again after his next one."""
    world = story()
    first = world.send(B)
    world.replicate()
    world.send(B)
    world.replicate()
    resume(world, B, 1, world.received_vector(B), world.received_vector(B), alone=True)
    world.number[B] -= 2
    again = world.send(B)
    world.replicate()
    for station in (1, 2):
        world.log_duplicate(again, station=station)
        for slot, n in (first, again):
            world.change(station, "order", {"slot": slot, "n": n}, kind=Kind.REFUSED, addressee=B)
    # Without the origin's entries, its log does not show which refusal the next message follows.
    report = audit(without_entries(world, 2, first, again))
    assert report.verdict == UNDECIDED and kinds(report, "violation") == set()


@pytest.mark.seeded
@pytest.mark.parametrize("seed", range(1, sample_size(full=1, long=3, soak=15) + 1))
def test_simulated_failovers_are_clean(seed: int, tmp_path: Path) -> None:
    simulation, rule = simulated.run("failover", seed, skew=0, outage_lead=0)
    assert not rule
    report = audit(simulated.logs(simulation))
    assert report.verdict == CLEAN, of_severity(report, "violation", UNDECIDED)
    for night in nights(simulated.stretched(simulation, DAYS), tmp_path, DAYS):
        assert not of_severity(night.report, "violation")


@pytest.mark.seeded
def test_simulated_token_sessions_are_clean() -> None:
    resumed = 0
    for seed in range(1, sample_size(full=1, long=3, soak=15) + 1):
        simulation, rule = simulated.run("failover", seed, hops_count=20, **NO_STATION_FAULTS)
        assert not rule
        report = audit(simulated.logs(simulation))
        assert report.verdict == CLEAN, (seed, of_severity(report, "violation", "undecided"))
        resumed += len(report.table("resumed"))
    assert resumed
