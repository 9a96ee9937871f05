"""A pack is one log entry, and each of its messages counts in the checks of numbers and journals and in all figures."""

from __future__ import annotations

import json
from collections import Counter
from dataclasses import replace
from pathlib import Path
from typing import Any

import pyarrow.parquet as pq
import pytest

from roamcast.analytics import cli
from roamcast.analytics.checks.report import Report
from roamcast.analytics.model.backlog import PackedTable
from roamcast.analytics.model.days import DAY, HOUR, WHOLE
from roamcast.analytics.model.evidence import Segment
from roamcast.analytics.report.names import Names
from roamcast.analytics.report.publish import publish
from roamcast.analytics.report.timeline import NotInTables, Timelines
from roamcast.analytics.storage.directory import DirectoryOutput
from roamcast.analytics.warehouse.partitions import Columns, define_labels
from roamcast.middleware.model.delivery_log import GIVEN, PACKED, SKIPPED
from roamcast.middleware.model.packs import ID_STEP
from roamcast.middleware.model.rows import Kind
from tests.unit.analytics import audit_events, uploads
from tests.unit.analytics.audit_world import INCARNATION, NAMES, A, B, C, of_severity, story
from tests.unit.analytics.auditing import audit, engine, run_whole
from tests.unit.analytics.night_series import nights, summary_of
from tests.unit.analytics.pack_world import Entry, PackWorld
from tests.unit.analytics.reports import about
from tests.unit.analytics.topic_world import TOPIC

pytestmark = pytest.mark.usefixtures("without_charts", "days_are_over")


def faults(report: Report) -> list[tuple[Any, ...]]:
    """Return the kind, host and count of each finding that is not just information."""
    return [(row["kind"], row["host"], row["count"]) for row in of_severity(report, "violation", "undecided")]


def audited(world: PackWorld, *journals: int) -> Report:
    return audit(world.segments(size=1000, journals=journals))


def with_a_pack() -> tuple[PackWorld, Entry]:
    """Cid broadcasts its numbers 1 to 5 as a pack, and both stations order that."""
    world = PackWorld()
    pack = world.send_pack(C, 5)
    world.replicate()
    return world, pack


# ---- sequence numbers ----


def test_packs_of_every_kind_are_clean_and_each_message_counts() -> None:
    world, _ = with_a_pack()
    world.send(C)
    world.send_pack(C, 128, to=B)
    world.send_pack(C, 3, to=C, kind=Kind.REFUSED)
    world.send_pack(C, 2, to=TOPIC, kind=Kind.TOPIC)
    world.deliver_all()
    world.send_pack(C, 7, to=A)
    world.replicate()
    night = run_whole(world.segments(size=1000, journals=(A, B, C)))
    assert night.report.findings.to_pylist() == []
    summary = summary_of(night)
    counts, given = summary["counts"], sum(row[1] == GIVEN for journal in world.journal.values() for row in journal)
    assert Counter(counts["messages"]) == Counter(broadcast=6, mail=135, refused=3, topic=2, subscription=1)
    assert counts["deliveries"] == summary["coverage"]["counted"] == given == 152
    hosts = {row["host"]: (row["deliveries"], row["pending"]) for row in summary["hosts"]["worst"]}
    assert hosts == {"ann": (9, 7), "bob": (134, 0), "cid": (9, 0)}
    assert summary["stations"][1]["relayed"] >= 147


@pytest.mark.parametrize("is_next_day", [False, True])
@pytest.mark.parametrize(
    ("first", "expected"), [(6, []), (8, [("send_lost", "cid", 2)]), (5, [("sent_twice", "cid", 1)])]
)
def test_a_pack_begins_just_after_the_previous_number(first: int, expected: list[Any], is_next_day: bool) -> None:
    world, _ = with_a_pack()
    world.deliver_all()
    if is_next_day:
        world.next_day()
    world.number[C] = first - 1
    world.send_pack(C, 4)
    world.deliver_all()
    *earlier, last = nights(world.days(2), range(1 + is_next_day))
    assert [faults(night.report) for night in (*earlier, last)] == [[]] * is_next_day + [expected]


def test_the_numbers_in_a_pack_are_not_lost_between_its_twins() -> None:
    world = PackWorld()
    world.send(C)
    for number in (3, 6):
        world.number[C] = number - 1
        world.send(C)
    world.number[C] = 1
    world.send_pack(C, 9)
    world.deliver_all()
    assert faults(audited(world)) == [("sent_twice", "cid", 1)] * 2


@pytest.mark.parametrize(("count", "last", "is_same"), [(5, 5, True), (3, 5, False), (5, 7, False), (2, 3, False)])
def test_only_a_pack_with_the_same_numbers_is_a_duplicate(count: int, last: int, is_same: bool) -> None:
    world = PackWorld()
    world.resend(world.send_pack(C, 5), count, last)
    world.deliver_all()
    night = run_whole(world.segments(size=1000, journals=(A, B)))
    if is_same:
        assert faults(night.report) == [] and summary_of(night)["counts"]["messages"]["broadcast"] == 5
    else:
        assert ("sent_twice", "cid", 1) in faults(night.report)


@pytest.mark.parametrize(("count", "text"), [(4, "message_count 4 and 5"), (None, "message_count 1 and 5")])
def test_stations_must_agree_on_the_count(count: int | None, text: str) -> None:
    world, _ = with_a_pack()
    world.deliver_all()
    if count:
        world.change(2, PACKED, {}, count=count)
    else:
        world.logs[2].remove(world.find(2, PACKED))
    [finding] = audited(world).findings.to_pylist()
    assert finding["kind"] == "facts_differ" and finding["witness"].endswith(text)


@pytest.mark.parametrize("count", [0, 129])
def test_an_impossible_count_damages_the_segment(count: int) -> None:
    world, _ = with_a_pack()
    world.change(2, PACKED, {}, count=count)
    assert "segment_damaged" in [kind for kind, _, _ in faults(audited(world))]


@pytest.mark.parametrize(("step", "expected"), [(3, []), (2, [("clock_not_extension", "cid", 1)])])
def test_each_message_of_a_pack_needs_its_own_value_of_the_clock(step: int, expected: list[Any]) -> None:
    world, first = with_a_pack()
    slot, n = world.send_pack(C, 3)
    world.deliver_all()
    for station in world.logs:
        world.change(station, "order", {"slot": slot, "n": n}, hlc=world.rows[first][6] + step)
    assert faults(audited(world)) == expected


# ---- deliveries by the stations' logs ----


def test_a_lost_pack_is_reported_with_all_its_messages() -> None:
    world, _ = with_a_pack()
    world.ack(A, lambda entries: [])
    world.attach(B, 2)
    world.change(2, "session", {"host": B, "e": 2}, base=list(world.vector[2]))
    night = run_whole(world.segments(size=1000))
    assert faults(night.report) == [("missing", "bob", 5), ("not_sent", "ann", 5)]
    text = json.dumps(summary_of(night))
    assert "5 messages were owed and never sent" in text
    assert "bob missed messages of the pack that cid sent" in text and "(keys cid/12/1 to cid/12/5)" in text


def test_a_repeated_pack_is_one_finding_also_with_a_journal() -> None:
    world, _ = with_a_pack()
    base = world.received_vector(B)
    world.ack(B)
    world.attach(B, 1)
    world.base[B] = base
    world.change(1, "session", {"host": B}, base=base)
    world.ack(B)
    assert faults(audited(world)) == faults(audited(world, B)) == [("duplicate", "bob", 5)]


def test_each_message_without_a_count_is_unchecked_unless_a_journal_has_it() -> None:
    world, _ = with_a_pack()
    world.ack(B)
    world.logs[2][-1][2][4:] = [-1, 0, 0]
    for journals, unchecked in (((), 5), ((B,), 0)):
        coverage = summary_of(run_whole(world.segments(size=1000, journals=journals)))["coverage"]
        assert (coverage["inferred"]["no_count"], coverage["deliveries"]["unchecked"]) == (5, unchecked)


def test_a_backlog_keeps_its_counts_over_nights() -> None:
    world, _ = with_a_pack()
    world.ack(C)
    for _ in range(2):
        world.next_day()
    world.ack(A)
    world.log_expired(B, station=2)
    world.now += DAY
    world.base[B] = list(world.vector[2])
    world.attach(B, 2, gap=True)
    made = nights(world.days(4), range(4))
    counts = [summary_of(night)["counts"] for night in made]
    by_night = [(each["deliveries"], each["pending"], each["discarded"]) for each in counts]
    assert by_night == [(6, 10, 0), (0, 10, 0), (5, 0, 5), (0, 0, 0)]
    assert [faults(night.report) for night in made] == [[]] * 4
    assert "5 messages discarded" in made[3].report.findings.to_pylist()[0]["witness"]


def test_a_backlog_without_counts_still_opens() -> None:
    world = PackWorld()
    world.traffic(B, C)
    world.next_day()
    world.send_pack(C, 5)
    world.deliver_all()
    [first] = nights(world.days(2), [0])
    old = first.state.backlog.entries.file.read().drop_columns("message_count")
    backlog = replace(first.state.backlog, entries=PackedTable.of(old.to_batches(), old.schema))
    [second] = nights(world.days(2), [1], replace(first.state, backlog=backlog))
    assert faults(second.report) == [] and summary_of(second)["counts"]["deliveries"] == 2 + 3 * 5


# ---- journals ----


def in_two_parts() -> tuple[PackWorld, Entry]:
    """Bob has the numbers 1 and 2 of cid's pack when he moves. He then gets the rest, and a direct message."""
    world = PackWorld()
    world.send(B)
    world.ack(B)
    world.now += HOUR
    pack = world.send_pack(C, 5)
    world.replicate()
    world.give(B, pack, 2)
    world.attach(B, 1)
    world.send(C, to=B)
    world.deliver_all()
    return world, pack


@pytest.mark.parametrize(
    ("numbers", "expected"),
    [
        ((3, 4, 5), set()),
        ((2, 3, 4, 5), {("duplicate", 1)}),
        ((1, 2, 3, 4, 5), {("duplicate", 2)}),
        ((3, 4, 5, 5), {("duplicate", 1)}),
        ((4, 5), {("claim_not_given", 1)}),
        ((3, 5), {("claim_not_given", 1)}),
        ((5,), {("claim_not_given", 2)}),
        ((3, 4), {("claim_not_given", 5), ("missing", 5)}),
        ((4, 3, 5), {("fifo_sender", 1)}),
        ((3, 5, 4), {("fifo_sender", 1)}),
        ((3, 4, 5, 9), {("journal_facts_differ", 1)}),
    ],
)
def test_a_journal_has_each_message_of_a_pack_once_and_in_order(numbers: tuple[int, ...], expected: set[Any]) -> None:
    world, pack = in_two_parts()
    world.rewrite(B, pack, *numbers)
    assert {(kind, count) for kind, _, count in faults(audited(world, B))} == expected


def test_nothing_comes_between_the_messages_of_a_pack() -> None:
    world, _ = in_two_parts()
    journal = world.journal[B]
    journal[-2], journal[-1] = journal[-1], journal[-2]
    assert "claim_order_differs" in [kind for kind, _, _ in faults(audited(world, B))]


def test_the_rest_of_a_pack_may_come_under_the_id_of_its_duplicate() -> None:
    world = PackWorld()
    first = world.send_pack(C, 5)
    world.give(A, first, 2)
    second = world.resend(first, 5, 5)
    world.attach(A, 2)
    world.deliver_all()
    assert faults(audited(world, A)) == []
    world.rewrite(A, second, 2, 3, 4, 5)
    assert faults(audited(world, A)) == [("duplicate", "ann", 1)]


def with_a_hole(world: PackWorld, low: int, high: int, status: str) -> list[Segment]:
    """Return the logs, and bob's journal in two segments between which cid's numbers `low` to `high` are missing."""
    rows = [(wall, event, tuple(values)) for wall, event, values in world.journal[B]]
    numbers = [values[5] if event == GIVEN and values[4] == INCARNATION[C] else 0 for _, event, values in rows]
    header = {"writer": "journal", "id": NAMES[B], "incarnation": INCARNATION[B]}
    return [
        *world.segments(size=1000),
        audit_events.segment(rows[: numbers.index(low)], header | {"seq": 1}, status),
        audit_events.segment(rows[numbers.index(high) + 1 :], header | {"seq": 2}, "unsigned"),
    ]


@pytest.mark.parametrize(("low", "high"), [(1, 1), (2, 3), (4, 4), (4, 5)])
def test_only_a_killed_agent_may_leave_a_hole_in_a_pack(low: int, high: int) -> None:
    world, _ = in_two_parts()
    assert faults(audit(with_a_hole(world, low, high, "open"))) == []
    assert "claim_not_given" in [kind for kind, _, _ in faults(audit(with_a_hole(world, low, high, "unsigned")))]


def test_a_journal_may_begin_within_a_pack_and_is_undecided_if_it_ends_there() -> None:
    world, pack = with_a_pack()
    world.ack(B)
    world.rewrite(B, pack, 3, 4, 5)
    assert faults(audited(world, B)) == []
    world.rewrite(B, pack, 1, 2)
    findings = of_severity(audited(world, B), "violation", "undecided")
    assert ("claim_not_given", "undecided") in [(row["kind"], row["severity"]) for row in findings]


def test_a_pack_may_be_given_over_several_days() -> None:
    world = PackWorld()
    pack = world.send_pack(C, 5, to=B)
    world.send(B)
    world.replicate()
    world.give(B, pack, 2)
    for _ in range(3):
        world.next_day()
    world.attach(B, 2)
    world.deliver_all()
    made = nights(world.days(4, journals=(B,)), range(4))
    assert [faults(night.report) for night in made] == [[]] * 4
    assert [summary_of(night)["counts"]["deliveries"] for night in made] == [1, 0, 0, 8]


def partly_expired(lifetime: int) -> PackWorld:
    """Bob's agent skips the last two messages of a pack."""
    world = PackWorld()
    pack = world.send_pack(C, 5, to=B)
    world.replicate()
    for station in world.logs:
        world.log_expiry(pack, station=station, expires=world.now + lifetime)
    world.ack(B)
    for at in (-1, len(world.journal[B]) + 1):
        world.journal[B].insert(at, [world.now, SKIPPED, list(pack)])
    return world


def test_the_rest_of_a_pack_may_expire() -> None:
    world = partly_expired(0)
    for journals, expected in (((B,), (1 + 3, 2)), ((), (1, 5))):
        night = run_whole(world.segments(size=1000, journals=journals))
        counts = summary_of(night)["counts"]
        assert faults(night.report) == [] and (counts["deliveries"], counts["expired"]) == expected
    assert faults(audited(partly_expired(HOUR), B)) == [("skipped_early", "bob", 2)]


# ---- tables and timelines ----


def test_the_warehouse_has_a_row_for_each_message_of_a_pack(tmp_path: Path) -> None:
    world = PackWorld()
    slot, n = world.send_pack(C, 3)
    world.replicate()
    world.ack(A)
    world.log_expired(B, station=2)
    uploads.upload(world, tmp_path / "logs", days=1)
    assert uploads.audit(tmp_path, uploads.DAYS[0], "--deliveries") == 0
    expected = [(number, f"{slot}:{n + (3 - number) * ID_STEP}") for number in (1, 2, 3)]
    for table in ("messages", "deliveries", "discards"):
        rows = [row for row in uploads.rows(tmp_path, table) if row["sender"] == "cid"]
        assert sorted((row["number"], row["message"]) for row in rows) == expected
        assert sum(row["size"] for row in rows) == 40
        assert table == "deliveries" or all(row["key"] == f"cid/12/{row['number']}" for row in rows)
    exported = pq.read_table(tmp_path / "out/deliveries").to_pylist()
    assert [f"{row['slot']}:{row['n']}" for row in exported][-3:] == [message for _, message in expected]


def test_the_warehouse_shows_which_messages_of_a_pack_have_expired() -> None:
    report = audited(partly_expired(0), B)
    define_labels(report, Names.of(report))
    report.workspace.enter(Columns())
    rows = [row for row in report.workspace.fetch("warehouse_deliveries") if row["sender"] == "cid"]
    assert sorted((row["number"], row["expired"]) for row in rows) == [(number, number > 3) for number in range(1, 6)]


def test_a_timeline_finds_any_message_of_a_pack(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    world = PackWorld()
    slot, n = world.send_pack(C, 128)
    world.replicate()
    world.ack(A)
    publish(DirectoryOutput(tmp_path), run_whole(world.segments(size=1000)), about(WHOLE))
    timelines = Timelines(engine(), DirectoryOutput(tmp_path), WHOLE)
    for number in (1, 40, 128):
        own = n + (128 - number) * ID_STEP
        text = timelines.of_key("cid", 12, number)
        assert text.startswith(f"Message {slot}:{own}: a broadcast, key cid/12/{number}\nIt is message {number} of 128")
        assert "ann acknowledges it" in text and "Still pending for bob and cid." in text
        assert cli.main([f"--out={tmp_path}", "--date=all", f"--message={slot}:{own}"]) == 0
        assert capsys.readouterr().out == text + "\n"
    with pytest.raises(NotInTables):
        timelines.of_message(slot, n + 128 * ID_STEP)
    with pytest.raises(NotInTables):
        timelines.of_key("cid", 12, 129)
    text = timelines.of_host("cid")
    assert "128 messages still pending" in text and "a pack of 128 up to key cid/12/128" in text and "Only" not in text


def test_tables_without_counts_still_give_timelines(tmp_path: Path) -> None:
    output = DirectoryOutput(tmp_path)
    publish(output, run_whole(story().segments(size=1000)), about(WHOLE))
    expected = Timelines(engine(), output, WHOLE).of_host("ann")
    path = tmp_path / WHOLE / "tables/messages.parquet"
    pq.write_table(pq.read_table(path).drop_columns("message_count"), path)
    assert Timelines(engine(), output, WHOLE).of_host("ann") == expected
