"""An arrival report is owed to its addressee like a direct message, and has no sender."""

from __future__ import annotations

from pathlib import Path

import pytest

from roamcast.analytics.model.days import WHOLE
from roamcast.analytics.report.publish import publish
from roamcast.analytics.report.summary import summary
from roamcast.analytics.report.timeline import Timelines
from roamcast.analytics.storage.directory import DirectoryOutput
from tests.unit.analytics import uploads
from tests.unit.analytics.audit_world import A, B, C
from tests.unit.analytics.auditing import engine, run_whole
from tests.unit.analytics.night_series import found
from tests.unit.analytics.reporting_world import Entry, ReportingWorld
from tests.unit.analytics.reports import about
from tests.unit.analytics.restating_world import received

pytestmark = pytest.mark.usefixtures("without_charts", "days_are_over")


def reported() -> tuple[ReportingWorld, Entry]:
    """Return a world in which a report waits for ann, and its id."""
    world = ReportingWorld()
    message = world.ask()
    world.ack(B)
    return world, world.report(message)


def test_a_report_is_counted_and_journaled_but_is_no_message_of_a_host() -> None:
    world, _ = reported()
    world.deliver_all()
    world.send(A)
    world.deliver_all()
    night = run_whole(world.all_days(journals=(A, B, C)))
    assert found(night) == []
    content = summary(night, about(WHOLE))
    assert (content["counts"]["messages"]["report"], content["counts"]["messages"]["mail"]) == (1, 1)
    assert content["coverage"]["counted"] == content["counts"]["deliveries"] == 6


@pytest.mark.long
def test_a_report_in_a_journal_is_no_reused_id_of_a_lost_station() -> None:
    world, _ = reported()
    world.ack(A)
    world.log_closed(2, station=1)
    night = run_whole(world.all_days(journals=(A,)))
    assert found(night) == [] and not night.report.workspace.any("reused_ids")


@pytest.mark.long
def test_a_report_that_the_frames_lack_was_not_sent() -> None:
    world, report = reported()
    world.ack(A, lambda entries: [])
    night = run_whole(world.all_days())
    assert found(night) == [("not_sent", "ann", report)]
    [example] = summary(night, about(WHOLE))["findings"][0]["examples"]
    assert "ann missed the arrival report that station station2" in example["lead"] and not example["sender"]


@pytest.mark.long
@pytest.mark.parametrize("is_skipped", [False, True])
def test_a_report_waits_in_the_backlog(is_skipped: bool) -> None:
    world, report = reported()
    world.wait(2)
    world.skip(A, 1) if is_skipped else world.ack(A)
    nights = world.nights()
    assert list(map(found, nights)) == [[], [], [("missing", "ann", report)] * is_skipped]
    assert received(nights[2]) == [("ann", "REPORT")] * (not is_skipped)


@pytest.mark.long
def test_a_report_is_received_once() -> None:
    world, report = reported()
    before = world.received_vector(A)
    world.ack(A)
    world.attach(A, 1)
    world.base[A] = before
    world.change(1, "session", {"host": A, "e": 2}, base=before)
    world.ack(A)
    assert ("duplicate", "ann", report) in found(run_whole(world.all_days()))


@pytest.mark.long
def test_the_timelines_and_the_warehouse_show_a_report(tmp_path: Path) -> None:
    world, (slot, n) = reported()
    world.ack(A)
    publish(DirectoryOutput(tmp_path / "whole"), run_whole(world.all_days()), about(WHOLE))
    timelines = Timelines(engine(), DirectoryOutput(tmp_path / "whole"), WHOLE)
    assert f"{slot}:{n} is accepted: an arrival report to ann" in timelines.of_message(slot, n)
    assert f"acknowledges {slot}:{n} in session 1" in timelines.of_host("ann")

    uploads.upload(world, tmp_path / "logs")
    assert uploads.audit(tmp_path, uploads.DAYS[0]) == 0
    for table in ("messages", "deliveries"):
        [row] = (row for row in uploads.rows(tmp_path, table) if row["kind"] == "report")
        assert [row[name] for name in ("recipient", "sender", "number", "topic")] == ["ann", None, None, None]
