"""The warehouse tables have names and timestamps, and each row once, in whatever order the days are audited."""

from __future__ import annotations

import re
import shutil
from collections import Counter
from datetime import timedelta
from pathlib import Path
from typing import Any

import pytest

from roamcast.analytics.engines.workspace import ref
from roamcast.analytics.model.ids import split_id
from roamcast.analytics.report.formatting import duration
from roamcast.analytics.warehouse import schemas
from tests.unit.analytics.audit_world import STEP, A, C, story
from tests.unit.analytics.auditing import run_whole
from tests.unit.analytics.uploads import DAYS, audit, report, rows, three_days, upload

pytestmark = pytest.mark.usefixtures("without_charts", "days_are_over")

TABLES = ("messages", "deliveries", "discards", "findings", "daily")
WHOLE_RANGE = f"{DAYS[0]}..yesterday"
_in_order: dict[str, list[dict[str, Any]]] = {}


@pytest.fixture
def in_order(tmp_path_factory: pytest.TempPathFactory) -> dict[str, list[dict[str, Any]]]:
    """The tables of three days with a loss on the second, audited once for all tests."""
    if not _in_order:
        home = tmp_path_factory.mktemp("in_order")
        upload(three_days(loses_on=1), home / "logs")
        assert audit(home, WHOLE_RANGE) == 1
        _in_order.update({table: rows(home, table) for table in TABLES})
    return _in_order


def test_each_message_and_delivery_of_the_logs_is_there_once(in_order: dict[str, list[dict[str, Any]]]) -> None:
    world = three_days(loses_on=1)
    sent = [f"{slot}:{n}" for (slot, n), facts in world.rows.items() if facts[2] != 3]
    assert sorted(row["message"] for row in in_order["messages"]) == sorted(sent)
    received = [
        (name, f"{values[2]}:{values[3]}")
        for name, journal in zip(("ann", "bob", "cid"), world.journal.values(), strict=True)
        for _, event, values in journal
        if event == "given"
    ]
    assert sorted((row["recipient"], row["message"]) for row in in_order["deliveries"]) == sorted(received)
    for table in ("messages", "deliveries"):
        assert Counter(row["day"] for row in in_order[table]) == {row["day"]: row[table] for row in in_order["daily"]}


def test_rows_have_names_and_times(in_order: dict[str, list[dict[str, Any]]]) -> None:
    assert {(row["kind"], row["sender"], row["recipient"], row["topic"]) for row in in_order["messages"]} == {
        ("sub", "bob", None, "news"), ("sub", "bob", None, "pos.*"), ("sub", "bob", None, "$presence/ann"),
        ("topic", "ann", None, "news"), ("topic", "ann", None, "pos.ann"), ("online", None, None, "$presence/ann"),
        ("mail", "ann", "bob", None), ("mail", "ann", "cid", None), ("broadcast", "bob", None, None),
    }  # fmt: skip
    [late] = [row for row in in_order["deliveries"] if (row["kind"], row["recipient"]) == ("mail", "cid")]
    assert (late["sender"], late["origin"], late["station"], late["day"]) == ("ann", "north", "north", DAYS[2])
    assert str(late["sent_at"]).startswith(f"{DAYS[0]} 12:00") and late["sent_at"].utcoffset() == timedelta(0)
    for row in in_order["deliveries"]:
        assert row["delivered_at"] - row["sent_at"] == timedelta(microseconds=row["latency_us"]) > timedelta(0)
        assert str(row["delivered_at"].date()) == row["day"]
    assert {row["offline_us"] for row in in_order["deliveries"]} == {0}, "cid is slow, but it stays attached"
    for row in in_order["messages"]:
        prefix = {"ann": "ann/4294967291", "bob": "bob/77"}.get(row["sender"])
        assert row["key"] == (prefix and f"{prefix}/{row['number']}")
    [lost] = in_order["findings"]
    assert (lost["kind"], lost["host"], lost["station"], lost["day"]) == ("missing", "bob", "south", DAYS[1])
    assert "at station south" in lost["witness"]


@pytest.mark.long
def test_a_backfill_gives_the_same_tables(in_order: dict[str, list[dict[str, Any]]], tmp_path: Path) -> None:
    upload(three_days(loses_on=1), tmp_path / "logs")
    assert [audit(tmp_path, DAYS[index]) for index in (0, 2, 1, 1)] == [0, 1, 1, 1]
    for table in ("messages", "deliveries", "findings"):
        assert rows(tmp_path, table) == in_order[table], table


@pytest.mark.long
def test_late_logs_give_the_same_tables(in_order: dict[str, list[dict[str, Any]]], tmp_path: Path) -> None:
    world = three_days(loses_on=1)
    shutil.rmtree(upload(world, tmp_path / "logs")[2])
    assert audit(tmp_path, f"{DAYS[0]}..{DAYS[1]}") == 4
    assert [row["day"] for row in rows(tmp_path, "findings") if row["kind"] == "station_log_missing"] == [DAYS[0]]
    upload(world, tmp_path / "logs")
    assert audit(tmp_path, DAYS[2]) == 1
    assert {table: rows(tmp_path, table) for table in TABLES} == in_order


def test_the_rows_of_deliveries_can_be_turned_off(in_order: dict[str, list[dict[str, Any]]], tmp_path: Path) -> None:
    upload(three_days(loses_on=1), tmp_path / "logs", topics={})
    assert audit(tmp_path, DAYS[0], "--no-delivery-rows") == 0
    assert rows(tmp_path, "deliveries") == [] and report(tmp_path, DAYS[0])["counts"]["deliveries"]
    assert rows(tmp_path, "daily") == [row for row in in_order["daily"] if row["day"] == DAYS[0]]
    assert "#7" in {row["topic"] for row in rows(tmp_path, "messages")}, "older stations upload no names of topics"


@pytest.mark.parametrize("logged_by", ["hello", "handoff"])
def test_an_acknowledgement_with_a_later_connection_is_no_online_time(logged_by: str) -> None:
    world = story()
    slot, n = world.send(A, to=C)
    world.replicate()
    world.now += 1_000 * STEP
    world.ack(C)
    ack = world.logs[1].pop()
    world.attach(C, 2)
    if logged_by == "handoff":  # the former station is running, and logs both in one tick
        world.logs[1].insert(-1, [world.find(1, "handoff", host=C)[0], *ack[1:]])
    claims = run_whole(world.segments()).report.workspace.rows(f"SELECT * FROM {ref('counted_claims')}")
    [late] = [row for row in claims if split_id(row["id"]) == (slot, n)]
    assert late["offline"] == late["wall"] - late["sent_at"] > 1_000 * STEP


def test_the_time_offline_is_told_apart(tmp_path: Path) -> None:
    world = story()
    world.send(A, to=C)
    sent = world.now
    world.replicate()
    world.now += 7_200 * STEP
    world.attach(C, 2)
    world.ack(C)
    upload(world, tmp_path / "logs")
    assert audit(tmp_path, DAYS[0], "--tables=minimal") == 0
    [row] = [row for row in rows(tmp_path, "deliveries") if (row["kind"], row["recipient"]) == ("mail", "cid")]
    assert row["offline_us"] == world.find(2, "session", host=C)[0] - sent == row["latency_us"] - 2 * STEP

    made, [daily] = report(tmp_path, DAYS[0]), rows(tmp_path, "daily")
    slowest = max(row["latency_us"] - row["offline_us"] for row in rows(tmp_path, "deliveries"))
    assert daily["latency_p99_us"] == made["latency"]["p99_us"] == pytest.approx(row["latency_us"], rel=0.04)
    assert daily["online_latency_p99_us"] == made["latency"]["online_p99_us"] == pytest.approx(slowest, rel=0.04)
    for rows_of_report in (made["stations"], made["hours"], made["hosts"]["worst"], made["hosts"]["slowest_online"]):
        assert max(each["online_p99_us"] or 0 for each in rows_of_report) == daily["online_latency_p99_us"]
    assert made["hosts"]["slowest"][0]["p99_us"] == daily["latency_p99_us"]
    page = (tmp_path / "out" / DAYS[0] / "report.html").read_text()
    assert page.index(duration(daily["online_latency_p99_us"])) < page.index(duration(daily["latency_p99_us"]))


@pytest.mark.full("timelines")
@pytest.mark.long
@pytest.mark.parametrize("choice", ["timelines", "no-orders", "minimal"])
def test_fewer_working_tables_can_be_kept(tmp_path: Path, choice: str, capsys: pytest.CaptureFixture[str]) -> None:
    upload(story(), tmp_path / "logs")
    assert audit(tmp_path, DAYS[0], f"--tables={choice}") == 0
    kept = {path.stem for path in (tmp_path / "out" / DAYS[0] / "tables").iterdir()}
    expected = {"timelines": {"orders", "acks"}, "no-orders": {"acks", "stamps"}, "minimal": set()}
    assert kept & {"orders", "acks", "stamps"} == expected[choice] and "findings" in kept
    assert audit(tmp_path, DAYS[0], "--host=bob") == (0 if choice == "timelines" else 3)
    assert ("Host bob" if choice == "timelines" else "--tables all") in "".join(capsys.readouterr())


@pytest.mark.parametrize("table", TABLES)
def test_the_reference_has_every_column(table: str, pytestconfig: pytest.Config) -> None:
    page = (pytestconfig.rootpath / "docs/reference/audit.md").read_text()
    section = page.partition(f"### `{table}`")[2].partition("\n#")[0]
    cells = "".join(re.findall(r"(?m)^\| (`[^|]*) \|", section))
    assert re.findall(r"`(\w+)`", cells) == getattr(schemas, table.upper()).names
