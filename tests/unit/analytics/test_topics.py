"""Topics in a correct hand-made history, and in copies of it with one fault each."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass, field
from pathlib import Path

import pytest

from roamcast.analytics.checks.report import Report
from roamcast.analytics.engines.workspace import ref
from roamcast.analytics.model.verdict import CLEAN, VIOLATED
from roamcast.analytics.nightly.carried import STATE, CarriedState
from roamcast.analytics.nightly.nights import Night
from roamcast.middleware.model.delivery_log import BEFORE
from roamcast.middleware.model.rows import (
    PRESENCE,
    Kind,
)
from tests.unit.analytics.audit_world import A, B, C, not_clean, of_severity, swap_positions
from tests.unit.analytics.auditing import audit, deliveries, run_night
from tests.unit.analytics.states import load_before, save
from tests.unit.analytics.topic_world import (
    DAY,
    OTHER,
    TOPIC,
    TopicWorld,
    attach_with_spool,
    attached_world,
    families,
    topics,
)

UNDECIDED = "undecided"


@dataclass
class Case:
    """One fault, and the findings that the audit must report for it."""

    change: Callable[[TopicWorld], None]
    kinds: set[str]
    """All kinds of findings but those of severity info."""
    witness: str
    hosts: set[str] = field(default_factory=set)
    journals: tuple[int, ...] = ()
    story: Callable[[], TopicWorld] = topics


def findings_of(report: Report) -> list[dict[str, object]]:
    found = of_severity(report, "violation", UNDECIDED)
    print(*(f"{row['kind']}: {row['witness']}" for row in found), sep="\n")
    return found


def base(world: TopicWorld, vector: list[int]) -> None:
    """Set the base of ann's second session."""
    world.change(2, "session", {"host": A, "e": 2}, base=vector)


def lacks(world: TopicWorld, slot: int, n: int) -> None:
    """Ann's journal does not have a message."""
    world.journal[A].remove(next(row for row in world.journal[A] if row[1] == "given" and row[2][2:4] == [slot, n]))


def gives(world: TopicWorld, host: int, message: tuple[int, int], e: int) -> None:
    """A host's journal has a message, where its station has ordered it."""
    position = world.order[world.at[host] if e == world.e[host] else 1].index(message) + 1
    facts = world.rows[message]
    row = [world.now, "given", [e, position, *message, facts[4] & 0xFFFFFFFF, facts[5]]]
    line = [i for i, old in enumerate(world.journal[host]) if old[1] == "given" and old[2][:2] < [e, position]]
    world.journal[host].insert(line[-1] + 1 if line else 0, row)


def ended_and_given(world: TopicWorld) -> None:
    """Ann's SUB ends in her second session, before she has 2:4; but she receives it all the same."""
    world.ended(A, (1, 3), 2, *[world.order[2].index((1, 4)) + 1] * 2)


def ended_and_spooled(world: TopicWorld) -> None:
    """Bob's SUB ends before his second session begins, which has what was sent on the topic nevertheless."""
    message = world.announce_presence(A, there=False)
    had = world.received_vector(B)
    world.ended(B, (2, 7), 2, BEFORE, BEFORE, PRESENCE | A)
    attach_with_spool(world, B, *message)
    world.change(2, "session", {"host": B, "e": 2}, base=[0, had[1], message[1]])
    world.replicate()


def two_topic_messages() -> TopicWorld:
    """Ann subscribes, and bob publishes twice on the topic."""
    world = attached_world()
    world.send_on(A, Kind.SUB)
    world.deliver_all()
    for n in (2, 3):
        assert world.send_on(B, Kind.TOPIC) == (2, n)
    world.deliver_all()
    return world


CASES: dict[str, Case] = {
    "withheld": Case(
        lambda w: base(w, [0, 4, 3]), {"missing"}, "ann never acknowledged 1:4, and session 2 at station 2", {"ann"}
    ),
    "withheld, by its journal": Case(
        lambda w: lacks(w, 1, 4), {"claim_not_given", "missing"}, "counts 1:4 as acknowledged by ann", {"ann"}, (A,)
    ),
    "its SUB is withheld": Case(
        lambda w: lacks(w, 1, 3), {"claim_not_given", "missing"}, "counts 1:3 as acknowledged by ann", {"ann"}, (A,)
    ),
    "not subscribed, by a journal": Case(
        lambda w: gives(w, C, (2, 3), 1), {"not_subscribed"}, "cid received 2:3 on topic 7 at session 1", {"cid"}, (C,)
    ),
    "presence of another": Case(
        lambda w: gives(w, C, (2, 8), 1), {"not_subscribed"}, "on the presence of host 4294967297", {"cid"}, (C,)
    ),
    "before its SUB": Case(
        lambda w: gives(w, A, (2, 2), 1), {"not_subscribed"}, "ann received 2:2 on topic 7 at session 1", {"ann"}, (A,)
    ),
    "behind its UNSUB": Case(
        lambda w: gives(w, A, (2, 6), 2), {"not_subscribed"}, "received 2:6 on topic 7 at session 2", {"ann"}, (A,)
    ),
    "not subscribed, by a spool": Case(
        lambda w: attach_with_spool(w, C, 2, 6), {"not_subscribed"},
        "cid received 2:6 on topic 7 at session 2, position -1", {"cid"},
    ),
    "another's SUB": Case(
        lambda w: attach_with_spool(w, C, 2, 7), {"not_meant"}, "cid received 2:7, which is not for it", {"cid"}
    ),
    "twice": Case(lambda w: base(w, [0, 3, 2]), {"duplicate"}, "ann acknowledged 2:3 2 times", {"ann"}),
    "out of order": Case(
        lambda w: swap_positions(w, 1, (2, 2), (2, 3)), {"fifo_sender", "fifo_origin"}, "host ann received 2:3 at",
        {"ann"}, story=two_topic_messages,
    ),
    "an end that was ignored": Case(
        ended_and_given, {"not_subscribed"}, "ann received 2:4 on topic 7 at session 2", {"ann"}, (A,)
    ),
    "an end before a spool": Case(
        ended_and_spooled, {"not_subscribed"}, "bob received 2:9 on the presence", {"bob"}
    ),
    "withheld from a wildcard": Case(
        lambda w: lacks(w, 1, 4), {"claim_not_given", "missing"}, "counts 1:4 as acknowledged", {"ann"}, (A,), families
    ),
    "skipped by a base, under a wildcard and a member": Case(
        lambda w: base(w, [0, 5, 4]), {"missing"}, "ann never acknowledged 2:4", {"ann"}, story=families
    ),
    "twice by a wildcard": Case(
        lambda w: base(w, [0, 5, 1]), {"duplicate"}, "ann acknowledged 2:2 2 times", {"ann"}, story=families
    ),
    "once for a wildcard and once for a member": Case(
        lambda w: gives(w, A, (2, 4), 2), {"duplicate"}, "ann acknowledged 2:4 2 times", {"ann"}, (A,), families
    ),
    "behind the UNSUB of a wildcard": Case(
        lambda w: gives(w, A, (1, 6), 2), {"not_subscribed"}, "1:6 on the topic of host", {"ann"}, (A,), families
    ),
}  # fmt: skip


@pytest.mark.parametrize("journals", [(), (A, B, C)])
def test_the_correct_history_is_clean(journals: tuple[int, ...]) -> None:
    report = audit(topics().segments(journals=journals))
    assert report.findings.to_pylist() == []
    assert report.verdict == CLEAN and not not_clean(report)
    assert deliveries(report) == 2 + 3 + 2 + 3  # ann's changes; hers on the topic; bob's SUB and what it brings; 1:5
    assert [row["pending"] for row in report.hosts.to_pylist()] == [0, 0, 0]


@pytest.mark.parametrize("journals", [(), (A, B, C)])
def test_overlapping_subscriptions_deliver_once_and_are_clean(journals: tuple[int, ...]) -> None:
    report = audit(families().segments(journals=journals))
    assert report.findings.to_pylist() == []
    assert deliveries(report) == 3 + 5 + 3  # ann's changes; hers in the family; 1:7


@pytest.mark.full(
    "withheld, by its journal",
    "before its SUB",
    "behind its UNSUB",
    "twice",
    "out of order",
    "an end that was ignored",
    "withheld from a wildcard",
)
@pytest.mark.long
@pytest.mark.parametrize("name", CASES)
def test_one_thing_is_wrong(name: str) -> None:
    case = CASES[name]
    world = case.story()
    case.change(world)
    report = audit(world.segments(journals=case.journals))
    found = findings_of(report)
    assert {str(row["kind"]) for row in found} == case.kinds
    assert any(case.witness in str(row["witness"]) for row in found)
    assert report.verdict == VIOLATED
    assert not_clean(report) == case.hosts


def test_a_subscription_that_was_ended_requires_no_further_delivery() -> None:
    """2:4 was under way when the right went: it may have been given, or not; both are right."""
    world = topics()
    before, behind = (world.order[2].index(message) + 1 for message in ((1, 4), (2, 4)))
    world.ended(A, (1, 3), 2, before, behind)
    lacks(world, 2, 4)
    assert findings_of(audit(world.segments(journals=(A,)))) == []
    world = topics()
    world.ended(A, (1, 3), 2, before, behind)
    assert findings_of(audit(world.segments(journals=(A,)))) == []
    report = audit(world.segments())
    assert findings_of(report) == [] and deliveries(report) == 2 + 2 + 2 + 3


def test_what_was_lost_before_an_end_is_lost() -> None:
    world = topics()
    base(world, [0, 4, 3])
    last = len(world.order[2])
    world.ended(A, (1, 3), 2, last, last)
    assert {row["kind"] for row in findings_of(audit(world.segments()))} == {"missing"}


@pytest.mark.parametrize("all_of_them", [True, False])
def test_an_end_before_a_session_excuses_what_was_under_way(all_of_them: bool) -> None:
    """Ann's second session counts 1:4 as had, which she never was given: her SUB had ended."""
    world = topics()
    for row in [row for row in world.logs[2] if row[1] == "order" and row[2][1:3] in ([2, 5], [2, 4])]:
        row[2][3] = Kind.BIND  # she does not end it herself, and nothing is sent in her second session
    world.change(1, "order", {"slot": 2, "n": 5}, kind=Kind.BIND)
    world.change(1, "order", {"slot": 2, "n": 4}, kind=Kind.BIND)
    base(world, [0, 4, 3])
    world.ended(A, (0, 0) if all_of_them else (1, 3), 2, BEFORE, BEFORE, 0 if all_of_them else TOPIC)
    assert {row["kind"] for row in findings_of(audit(world.segments()))} <= {"send_lost"}


def test_order_through_a_topic_that_the_receiver_is_not_subscribed_to() -> None:
    """Cid's 1:6 is for bob, bob's answer to it for ann, and ann's broadcast, which follows, comes to cid first."""
    world = attached_world()
    for host, topic in ((A, TOPIC), (B, OTHER), (C, OTHER)):
        world.send_on(host, Kind.SUB, topic)
        world.deliver_all()
    x = world.send_on(C, Kind.TOPIC, OTHER)
    world.deliver_all()
    z = world.send_on(B, Kind.TOPIC)
    world.deliver_all()
    y = world.send(A)
    world.deliver_all()
    assert findings_of(audit(world.segments())) == []
    swap_positions(world, 1, x, y)
    swap_positions(world, 1, z, y)  # y, x, z: ann, at station 1, too, has z behind her own broadcast
    found = findings_of(audit(world.segments()))
    assert ("causal", "cid") in {(row["kind"], row["host"]) for row in found}
    assert any(f"had message {z[0]}:{z[1]}" in str(row["witness"]) or row["host"] == "" for row in found)


# ---- nights ----


def long_story() -> TopicWorld:
    """Ann subscribes on the first day; on the third day something is sent, and she has moved."""
    world = attached_world()
    world.send_on(A, Kind.SUB)
    world.deliver_all()
    world.now += DAY
    world.send(C)
    world.deliver_all()
    world.now += DAY
    world.attach(A, 2)
    world.deliver_all()
    world.send_on(B, Kind.TOPIC)
    world.deliver_all()
    return world


def nights(world: TopicWorld, directory: Path) -> list[Night]:
    made = []
    for day in ("2027-01-15", "2027-01-16", "2027-01-17"):
        night = run_night(world.days(3), day, load_before(directory, day))
        save(directory, night.state)
        made.append(night)
    return made


def test_a_subscription_of_the_first_day_counts_on_the_third(tmp_path: Path) -> None:
    made = nights(long_story(), tmp_path)
    assert [night.report.verdict for night in made] == [CLEAN] * 3
    assert made[1].state.floor[1] > 3, "the SUB is settled"
    assert [len(events.get("subscribed", ())) for events in made[1].state.events.values()].count(1) == 1
    assert made[2].report.table("changes").column("station").to_pylist() == [0]
    assert max(made[2].report.table("deliveries").column("slot").to_pylist()) == 2


def test_what_is_withheld_on_the_third_day_is_missing(tmp_path: Path) -> None:
    world = long_story()
    world.attach(A, 2)
    world.ack(A)
    for slot, n in (world.send_on(B, Kind.TOPIC),):
        world.change(2, "session", {"host": A, "e": 3}, base=[0, 9, n])
        assert slot == 2
    world.deliver_all()
    made = nights(world, tmp_path)
    assert [row["kind"] for row in findings_of(made[2].report)] == ["missing"]


def test_a_state_that_lacks_subscriptions_makes_the_day_undecided_and_not_violated(tmp_path: Path) -> None:
    """As a version before topics has left it."""
    world = long_story()
    segments = world.days(3)
    state = CarriedState()
    for day in ("2027-01-15", "2027-01-16"):
        state = run_night(segments, day, state).state
    text = state.text().replace('"has_subscriptions":true,', "")
    assert text != state.text()
    state = CarriedState.parsed((state.files() | {STATE: text.encode()}).__getitem__)
    assert not state.has_subscriptions
    for events in state.events.values():
        events.pop("subscribed", None)
    attach_with_spool(world, A, *next(reversed([m for m, facts in world.rows.items() if facts[2] == Kind.TOPIC])))
    night = run_night(world.days(3), "2027-01-17", state)
    assert night.report.verdict == UNDECIDED
    assert {row["kind"] for row in findings_of(night.report)} == {"subscription_unknown"}
    assert not_clean(night.report) == {"ann"}
    assert not night.state.has_subscriptions


def test_a_session_is_paired_with_few_of_a_busy_hosts_subscription_changes() -> None:
    """Ann reconnects and then subscribes or unsubscribes, again and again. Bob publishes each time."""
    rounds, skipped = 24, []
    world = attached_world()
    for index in range(rounds):
        world.attach(A, 1 + index // 2 % 2)
        world.send_on(A, Kind.UNSUB if index % 2 else Kind.SUB)
        world.deliver_all()
        message = world.send_on(B, Kind.TOPIC)
        world.replicate()
        if index in (10, 11):  # her next base skips the message; she is subscribed only for the first
            world.base[A][2] = message[1]
            skipped.append(message)
        else:
            world.ack(A)
    report = audit(world.segments(size=1000))
    assert [(row["kind"], row["host"], row["slot"], row["n"]) for row in report.findings.to_pylist()] == [
        ("missing", "ann", *skipped[0])
    ]
    assert report.workspace.rows(f"SELECT count(*) AS count FROM {ref('session_changes')}")[0]["count"] <= 3 * rounds
