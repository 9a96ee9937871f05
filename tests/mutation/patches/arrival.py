"""Mutants of arrival reports."""

from __future__ import annotations

from tests.mutation.mutant import Edit, Mutant

REPORTS = "middleware/custody/reports.py"
ARRIVAL = "middleware/custody/arrival.py"
UNDELIVERABLE = "middleware/custody/undeliverable.py"

MUTANTS = (
    Mutant(
        "sent_counts_as_delivered",
        "A station reports all that it has for a host, once the host acknowledges anything.",
        Edit(REPORTS, "Reports.acknowledged", "acked_vector(self.station, record)", "self.station.vector()"),
    ),
    Mutant(
        "expired_counts_as_delivered",
        "A station reports a message that the agent has acknowledged in the application's place.",
        Edit(REPORTS, "Reports._read", "self._may_be_skipped(row, scan)", "False"),
    ),
    Mutant(
        "other_clocks_trusted",
        "A station decides by its own clock whether an agent has skipped a message that another process had sent.",
        Edit(REPORTS, "Reports._may_be_skipped", "scan.unwatched", "()"),
    ),
    Mutant(
        "set_back_forgotten",
        "A station forgets what its clock has shown before it was set back.",
        Edit(REPORTS, "Reports.clock_changed", "base < self.clock_base", "False"),
    ),
    Mutant(
        "doubt_ignores_alias",
        "A station overlooks that an agent may have skipped the other entry of a resent message.",
        Edit(
            REPORTS,
            "Reports._may_be_skipped",
            "self.station.duplicates.covers(scan.unwatched, row)",
            "row.n <= entry(scan.unwatched, row.slot)",
        ),
    ),
    Mutant(
        "refused_counts_as_delivered",
        "A station reports a message as delivered although another one has refused it.",
        Edit(REPORTS, "Reports._read", "duplicates.was_refused(row)", "False"),
    ),
    Mutant(
        "report_ignores_alias",
        "An acknowledgement counts only under the id that the reporting station has delivered first.",
        Edit(REPORTS, "Reports._read", "duplicates.covers(scan.upto, row)", "row.n <= entry(scan.upto, row.slot)"),
    ),
    Mutant(
        "floor_overtakes_report",
        "A station publishes a host's floor before the reports of its messages.",
        Edit(REPORTS, "Reports.reported_part", "", "return floor"),
    ),
    Mutant(
        "welcome_before_reports",
        "A session with a gap opens although the missing messages have no reports.",
        Edit(ARRIVAL, "Arrival._awaits_reports", "", "return False"),
    ),
    Mutant(
        "lost_gap_counts_as_delivered",
        "After a loss, a station trusts a token that may have passed over discarded messages.",
        Edit(ARRIVAL, "Arrival._awaits_reports", "self.sessions.has_untold_loss(host)", "False"),
    ),
    Mutant(
        "gap_follows_the_log",
        "The gap of a returning host grows while its attempt waits for reports.",
        Edit(ARRIVAL, "Arrival._end_of_gap", "", "return self.station.vector()"),
    ),
    Mutant(
        "unreported_deleted",
        "A station deletes a message that lacks its report.",
        Edit("middleware/state/unreported.py", "Unreported.keeps", "", "return False"),
    ),
    Mutant(
        "archived_requests_forgotten",
        "A start overlooks the messages in the backlog that ask for a report.",
        Edit("middleware/state/unreported.py", "Unreported.__init__", "backlog.asking()", "()"),
    ),
    Mutant(
        "only_expired_hosts_reported",
        "Nobody reports the discarded messages of a host whose return is published, and that has no session.",
        Edit(UNDELIVERABLE, "Undeliverable._verdict", "state.floor", "()"),
    ),
    Mutant(
        "late_enrolment_counts_as_expiry",
        "A message is reported as discarded while its recipient's ENROL entry is on its way.",
        Edit(UNDELIVERABLE, "Undeliverable._may_be_enrolled", "", "return False"),
    ),
    Mutant(
        "report_revives_forgotten_host",
        "A late PROGRESS entry about reports gives a forgotten host a state again.",
        Edit(
            "middleware/station/control_entries.py", "ControlEntries._reported", "station.is_forgotten(host)", "False"
        ),
    ),
)
