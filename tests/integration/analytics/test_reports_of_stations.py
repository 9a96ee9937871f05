"""The audit of real stations that write arrival reports, and of a sender's journal that has them."""

from __future__ import annotations

import shutil
from pathlib import Path

import pytest

from roamcast.middleware.model.reports import ASKING_HEADER, REPORTER, Outcome, Report
from roamcast.mss_station.testing import LocalGroup
from tests.integration.audited_logs import assert_audit_is_clean, audited
from tests.integration.outcomes import stored

ASKS = {ASKING_HEADER: "1"}


@pytest.mark.long
def test_honest_reports_are_clean(tmp_path: Path) -> None:
    logs, journal = tmp_path / "logs", tmp_path / "journal"
    with LocalGroup(2) as group:
        group.agent("cid", "s2").close()
        with group.agent("ann", "s1", journal=journal) as ann, group.agent("bob", "s2") as bob:
            stored(ann.send("bob", "job", headers=ASKS), ann.send("cid", "job", headers=ASKS))
            bob.receive(timeout=60).ack()
            group.admin.hosts.revoke("cid")
            outcomes = set()
            while outcomes != {Outcome.DELIVERED, Outcome.GONE}:
                message = ann.receive(timeout=60)
                assert message.sender == REPORTER
                outcomes.add(Report.unpack(message.body).outcome)
                message.ack()
        group.agent("ann", "s1", journal=journal).close()  # its HELLO repeats the last acknowledgement
        report = assert_audit_is_clean(group, logs)
    requests = report.workspace.rows("SELECT is_timely FROM ${requests} ORDER BY number")
    assert [row["is_timely"] for row in requests] == [True, False]

    shutil.copytree(journal, logs / LocalGroup.name / "journals" / "ann")
    report = audited(logs)
    assert report.verdict == "clean"
    assert len(report.workspace.rows("SELECT id FROM ${journal_claims} WHERE log IS NOT NULL")) >= 2
