"""Discarded messages are reported once, on their night, and a later gap notice gives the same number."""

from __future__ import annotations

import json
from pathlib import Path

import duckdb
import pyarrow.parquet as pq
import pytest

from roamcast.analytics.model.discards import Discards
from roamcast.analytics.nightly.carried import DISCARDS_FILE, STATE, CarriedState
from roamcast.analytics.nightly.nights import Night
from roamcast.middleware.model.rows import Kind
from tests.unit.analytics.audit_world import INCARNATION, NOON, A, B, C
from tests.unit.analytics.auditing import run_night, run_whole
from tests.unit.analytics.night_series import day, nights, without
from tests.unit.analytics.reports import samples
from tests.unit.analytics.topic_world import DAY, TopicWorld, attached_world, reinstall, replace_device
from tests.unit.analytics.uploads import DAYS, audit, report, rows, upload

Reported = list[tuple[str, str, int]]


def three_wait() -> TopicWorld:
    """A direct message, a broadcast and a topic message wait for bob."""
    world = attached_world()
    world.send_on(B, Kind.SUB)
    world.deliver_all()
    world.send(C, to=B)
    others_send(world)
    return world


def others_send(world: TopicWorld) -> None:
    world.send(C)
    world.send_on(C, Kind.TOPIC)
    world.replicate()
    for host in (A, C):
        world.ack(host)


def expire(world: TopicWorld) -> None:
    world.log_expired(B, station=2)


def come_back(world: TopicWorld) -> None:
    world.base[B] = list(world.vector[2])
    world.attach(B, 2, gap=True)


def reported(night: Night) -> Reported:
    return [(row["kind"], row["host"], row["count"]) for row in night.report.findings.to_pylist()]


DISCARDED, NOTIFIED = ("discarded", "bob", 3), ("discontinuity", "bob", 3)


@pytest.mark.usefixtures("without_charts", "days_are_over")
def test_an_expiry_is_in_every_output_of_its_day(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    world = three_wait()
    expire(world)
    others_send(world)
    world.now += DAY
    come_back(world)
    upload(world, tmp_path / "logs")
    assert audit(tmp_path, DAYS[0]) == 0
    said, made = capsys.readouterr().out, report(tmp_path, DAYS[0])
    assert "nothing was lost" not in said and "Host bob will never receive 3 waiting messages" in said
    assert "the stations discarded 3 waiting messages: 3 for bob (the host expired)." in made["sentence"]
    assert made["counts"]["discarded"] == 3 and [row["cause"] for row in made["discards"]] == ["expired"]
    assert "Host bob expired: 3 waiting messages" in (tmp_path / "out" / DAYS[0] / "report.html").read_text()
    assert samples((tmp_path / "out/metrics.prom").read_text())["discarded_messages",] == 3

    assert audit(tmp_path, DAYS[1]) == 0
    assert [row["discarded"] for row in sorted(rows(tmp_path, "daily"), key=lambda row: row["day"])] == [3, 0]
    assert sorted((row["kind"], row["count"], row["day"]) for row in rows(tmp_path, "findings")) == [
        ("discarded", 3, DAYS[0]),
        ("discontinuity", 3, DAYS[1]),
    ]
    assert sorted(
        (row["kind"], row["sender"], row["recipient"], row["cause"]) for row in rows(tmp_path, "discards")
    ) == [(kind, "cid", "bob", "expired") for kind in ("broadcast", "mail", "topic")]


@pytest.mark.full("a new device")
@pytest.mark.long
@pytest.mark.parametrize("device", ["the same device", "a new device"])
def test_the_nights_and_one_run_give_the_same_numbers(device: str, monkeypatch: pytest.MonkeyPatch) -> None:
    world = three_wait()
    world.now += DAY
    expire(world)
    others_send(world)
    world.now += DAY
    replace_device(world, monkeypatch, 1) if device == "a new device" else come_back(world)
    assert list(map(reported, nights(world.days(3), range(3)))) == [[], [DISCARDED], [NOTIFIED]]
    assert reported(run_whole(world.days(3))) == [DISCARDED, NOTIFIED]


@pytest.mark.full("was revoked or erased")
@pytest.mark.long
@pytest.mark.parametrize("cause", ["was revoked or erased", "left the group"])
def test_an_end_just_before_midnight_counts_once_and_so_does_a_late_message(cause: str) -> None:
    """The next night reads all of it again. Station 1 accepts one more message before it learns of the end."""
    world = attached_world()
    world.now = NOON + DAY // 2 - 60_000_000
    world.send(C, to=B)
    others_send(world)
    if "left" in cause:
        world.log_left(B, station=2, incarnation=INCARNATION[B], base=[0, 1, 1])
    else:
        world.log_left(B, station=2)
    world.now = NOON + DAY // 2
    world.send(C, to=B)
    world.log_left(B, station=1)
    others_send(world)
    audited = nights(world.days(2), range(2))
    assert list(map(reported, audited)) == [[("discarded", "bob", 2)], [("discarded", "bob", 1)]]
    assert all(cause in night.report.findings["witness"][0].as_py() for night in audited)


@pytest.mark.long
def test_each_of_two_expiries_has_its_own_number() -> None:
    world = three_wait()
    expire(world)
    others_send(world)
    come_back(world)
    world.now += DAY
    world.send(C, to=B)
    world.replicate()
    expire(world)
    come_back(world)
    second = [("discarded", "bob", 1), ("discontinuity", "bob", 1)]
    assert list(map(reported, nights(world.days(3), range(3)))) == [[DISCARDED, NOTIFIED], second, []]
    assert sorted(reported(run_whole(world.days(3)))) == sorted([DISCARDED, NOTIFIED, *second])


@pytest.mark.long
def test_a_new_device_at_an_older_release_inherits_all_but_the_topic_messages(monkeypatch: pytest.MonkeyPatch) -> None:
    world = three_wait()
    world.now += DAY
    old = INCARNATION[B]
    reinstall(world, monkeypatch, world.received_vector(B))
    world.log_expired(B, station=2, incarnation=old)
    others_send(world)
    audited = nights(world.days(3), range(3))
    assert list(map(reported, audited)) == [[], [("discarded", "bob", 1)], []]
    assert "changed to a new device: 1 waiting message discarded" in audited[1].report.findings["witness"][0].as_py()


@pytest.mark.long
def test_provisional_and_skipped_nights_report_a_discard_once() -> None:
    world = three_wait()
    world.now += DAY
    expire(world)
    world.now += 2 * DAY
    come_back(world)
    provisional = nights(without(world.days(4), (1, 2)), range(4))
    assert provisional[2].state.provisional
    assert [[each for each in reported(night) if each[0].startswith("disc")] for night in provisional] == [
        [],
        [DISCARDED],
        [],
        [NOTIFIED],
    ]
    assert list(map(reported, nights(world.days(4), (0, 2, 3)))) == [[], [DISCARDED], [NOTIFIED]]


def test_the_state_of_an_earlier_release_makes_the_number_unknown() -> None:
    world = three_wait()
    expire(world)
    world.now += DAY
    come_back(world)
    files = run_night(world.days(2), day(0), CarriedState()).state.files()
    plain = json.loads(files[STATE])
    del plain["discards_since"], plain["tables"][DISCARDS_FILE]
    state = CarriedState.parsed((files | {STATE: json.dumps(plain).encode()}).__getitem__)
    [row] = run_night(world.days(2), day(1), state).report.findings.to_pylist()
    assert row["witness"].endswith("an unknown number of messages discarded")


def test_the_state_keeps_only_the_counts_that_later_nights_need() -> None:
    before = Discards({(1, 10): 3, (1, 20): 4, (2, 10): 5, (3, 0): 6})
    assert before.after({(1, 20): 1, (1, 30): 2, (2, 40): 7}).counts == {(1, 20): 5, (1, 30): 2, (2, 40): 7, (3, 0): 6}


@pytest.mark.long
@pytest.mark.usefixtures("without_charts", "days_are_over")
def test_a_day_before_one_of_an_earlier_release_gets_no_further_columns(tmp_path: Path) -> None:
    upload(three_wait(), tmp_path / "logs")
    assert audit(tmp_path, f"{DAYS[0]}..{DAYS[1]}") == 0
    [path] = (tmp_path / "out/warehouse/daily" / f"day={DAYS[1]}").iterdir()
    added = ["discarded", "online_latency_p50_us", "online_latency_p99_us"]
    pq.write_table(pq.read_table(path, partitioning=None).drop_columns(added), path)
    assert audit(tmp_path, DAYS[0]) == 0
    assert len(duckdb.connect().sql(f"SELECT * FROM '{tmp_path}/out/warehouse/daily/*/*.parquet'").fetchall()) == 2
