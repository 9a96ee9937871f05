"""The audit of the delivery logs that real stations have written."""

from __future__ import annotations

from pathlib import Path

from examples.support.commands import station_command
from roamcast.analytics.checks.report import Report
from roamcast.analytics.ingest import keys
from roamcast.analytics.ingest.folders import LogFolder
from roamcast.analytics.model.verdict import CLEAN
from tests.unit.analytics.auditing import audit, engine


def audited(folder: Path) -> Report:
    """Audit all uploaded logs, using the keys that were uploaded with them."""
    known, found = keys.load(LogFolder(engine(), str(folder)))
    return audit(folder, keys=known, key_findings=found)


def assert_audit_is_clean(group, folder):
    for station in group.stations:
        assert station.stop() == 0
        station_command("logs", "verify", station.directory)
        station_command("logs", "upload", station.directory, folder)
    report = audited(folder)
    assert [row for row in report.findings.to_pylist() if row["severity"] != "info"] == []
    assert report.verdict == CLEAN
    return report
