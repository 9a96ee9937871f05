"""An expired message is no delivery and no fault. To skip one that has not expired is a violation."""

from __future__ import annotations

from pathlib import Path

import pytest

from roamcast.analytics.checks.report import Report
from roamcast.analytics.model.days import DAY
from roamcast.analytics.model.options import MARGIN
from roamcast.analytics.report.figures import Figures
from roamcast.middleware.model.delivery_log import EXPIRY, SKIPPED
from tests.unit.analytics import simulated, uploads
from tests.unit.analytics.audit_world import NOON, STEP, B, C, World, of_severity, resume, story
from tests.unit.analytics.auditing import audit
from tests.unit.analytics.simulated_journals import journaled, names

IN_STORY = 16
"""The deliveries of `story`."""


def expire(world: World, message: tuple[int, int], at: int) -> None:
    """Give a message a lifetime, in the log of each station."""
    for station, log in world.logs.items():
        order = world.find(station, "order", slot=message[0], n=message[1])
        log.insert(log.index(order) + 1, [order[0], EXPIRY, [*message, at]])


def mail_to_cid(ttl: int | None) -> tuple[World, tuple[int, int]]:
    """Return a world in which cid has acknowledged a mail 3 steps after it was sent."""
    world = story()
    message = world.send(B, to=C)
    sent = world.now
    world.replicate()
    if ttl is not None:
        expire(world, message, sent + ttl)
    world.now = sent + 2 * STEP
    world.ack(C)
    return world, message


def outcome(report: Report) -> tuple[list[object], int, int]:
    """Return the kinds of the findings, and the numbers of further deliveries and of expired ones."""
    figures = Figures(report)
    kinds = [row["kind"] for row in of_severity(report, "violation", "undecided")]
    return kinds, figures.latency()["deliveries"] - IN_STORY, figures.expired()


@pytest.mark.parametrize(("ttl", "expired"), [(3 * STEP, 1), (3 * STEP + 1, 0), ((1 << 63) - 1 - 2 * NOON, 0)])
def test_without_a_journal_the_acknowledgement_decides(ttl: int, expired: int) -> None:
    world, _ = mail_to_cid(ttl)
    assert outcome(audit(world.segments())) == ([], 1 - expired, expired)


@pytest.mark.parametrize("is_skipped", [False, True])
def test_a_journal_shows_whether_the_application_got_it(is_skipped: bool) -> None:
    world, message = mail_to_cid(STEP)
    if is_skipped:
        world.journal[C].append([world.now, SKIPPED, list(message)])
    assert outcome(audit(world.segments(journals=(C,)))) == ([], 1 - is_skipped, is_skipped)


@pytest.mark.parametrize(("ttl", "reason"), [(None, "it has no lifetime"), (5 * STEP, "its lifetime had not ended")])
def test_a_message_that_is_skipped_without_having_expired_is_a_violation(ttl: int | None, reason: str) -> None:
    world, message = mail_to_cid(ttl)
    world.journal[C].append([world.now, SKIPPED, list(message)])
    [found] = of_severity(audit(world.segments(journals=(C,))), "violation")
    assert (found["kind"], found["host"]) == ("skipped_early", "cid") and str(found["witness"]).endswith(reason)


def test_a_stations_clock_may_step_back_after_a_message_has_expired() -> None:
    world, message = mail_to_cid(STEP)
    world.journal[C].append([world.now, SKIPPED, list(message)])
    world.logs[1][-1][0] -= 90 * STEP
    assert outcome(audit(world.segments(journals=(C,)))) == ([], 0, 1)


@pytest.mark.parametrize(("lead", "kinds"), [(MARGIN // 2, []), (2 * MARGIN, ["skipped_early"])])
def test_after_a_failover_the_acknowledgement_may_be_on_a_slower_clock(lead: int, kinds: list[str]) -> None:
    world, message = mail_to_cid(lead)
    world.journal[C].append([world.now, SKIPPED, list(message)])
    world.logs[1].pop()
    resume(world, C, 2, world.received_vector(C), world.received_vector(C), alone=True)
    assert outcome(audit(world.segments(journals=(C,)))) == (kinds, 0, 1)


@pytest.mark.usefixtures("without_charts", "days_are_over")
def test_the_warehouse_shows_a_message_that_expired_in_a_backlog(tmp_path: Path) -> None:
    world = uploads.three_days()
    [mail] = [message for message, facts in world.rows.items() if (facts[2], facts[9]) == (1, C)]
    expire(world, mail, NOON + DAY)
    uploads.upload(world, tmp_path / "logs")
    assert uploads.audit(tmp_path, f"{uploads.DAYS[0]}..{uploads.DAYS[2]}") == 0

    [sent] = [row for row in uploads.rows(tmp_path, "messages") if row["expires_at"]]
    assert (sent["recipient"], str(sent["expires_at"])) == ("cid", f"{uploads.DAYS[1]} 12:00:00+00:00")
    deliveries, daily = uploads.rows(tmp_path, "deliveries"), uploads.rows(tmp_path, "daily")
    [late] = [row for row in deliveries if row["expired"]]
    assert (late["message"], late["delivered_at"], late["latency_us"]) == (sent["message"], None, None)
    assert {row["day"]: row["expired"] for row in daily} == dict(zip(uploads.DAYS, (0, 0, 1), strict=True))
    assert sum(row["deliveries"] for row in daily) == len(deliveries) - 1
    report = uploads.report(tmp_path, late["day"])
    assert report["sentence"].endswith("; 1 delivery expired.")
    assert "recorded a sender's ttl" in report["evidence"]["sentence"]


@pytest.mark.long
@pytest.mark.seeded
def test_a_simulated_run_with_lifetimes_and_failovers_is_clean(monkeypatch: pytest.MonkeyPatch) -> None:
    simulation, folders, rule = journaled("ttl", 1, monkeypatch)
    assert not rule
    logs = simulated.logs(simulation, first=names(simulation))
    by_logs, by_journals = audit(logs), audit(logs + folders.segments())
    assert by_logs.verdict == by_journals.verdict == "clean"
    assert by_logs.workspace.any("resumed_events", "alone <> 0")
    skipped = by_journals.workspace.count("skipped_events")
    assert Figures(by_logs).expired() >= Figures(by_journals).expired() == skipped > 0
