"""The rule for undecided findings: complete logs have none, and any other must concern what overlaps a gap."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass

from roamcast.analytics.model.ids import NEVER
from roamcast.analytics.model.options import MARGIN
from roamcast.analytics.model.tables import UNDECIDED
from roamcast.middleware.model.delivery_log import ACK, HANDOFF, ORDER, PLACE_SHIFT, RESUMED, SESSION, place
from roamcast.middleware.model.host_frames import JOINED_AT
from roamcast.middleware.model.rows import Kind
from tests.soak.histories.audits import Audits, Finding, Objection, Result, objection_to
from tests.soak.histories.simulation import Entry
from tests.soak.histories.truth import Event, Gap, Truth

PLANTED = "the count shows the planted repeat"
IN_TRANSIT = "the history ends while an entry is in transit"


def undecided_findings(audits: Audits) -> Iterator[Objection]:
    for result in audits.results:
        for row in result.of_severity(UNDECIDED):
            yield objection_to(row, result, "undecided", cause_of(row, result, audits.truth))


def cause_of(row: Finding, result: Result, truth: Truth) -> str | None:
    """Return the name of what justifies an undecided finding, if anything does."""
    if row["kind"] == "state_repaired":
        return None
    night = _Night(truth, *result.period)
    return next(night.causes_for_host(row) if row["number"] else night.causes_for_station(row), None)


@dataclass
class _Night:
    """The truth about the period of one run of the audit."""

    truth: Truth
    since: int
    until: int

    def causes_for_station(self, row: Finding) -> Iterator[str]:
        if any(gap.station == row["station"] and self._is_open(gap) for gap in self.truth.gaps):
            yield "the station's log has a gap"
        if row["kind"] == "origin_log_missing" and (row["slot"], row["n"]) in self._never_ordered():
            yield IN_TRANSIT

    def causes_for_host(self, row: Finding) -> Iterator[str]:
        host, harm = row["number"], self.truth.harm
        for gap in self.truth.gaps:
            if gap.begin < self.until and self._is_exposed(host, gap):
                if self._is_open(gap):
                    yield "the host is exposed to a gap of that day"
                if self._catches_up(host, gap):
                    yield "the host acknowledges what overlaps an earlier gap"
        if any(self._has_failed_over(host, slot) for slot, _ in self._never_ordered()):
            yield IN_TRANSIT
        if harm and harm.client[0] == host and row["kind"] == "sent_extra" and self._holds_repeat(row):
            yield PLANTED

    def _is_open(self, gap: Gap) -> bool:
        return gap.begin < self.until and self.since <= gap.end

    def _events(self, name: str, host: int) -> list[Event]:
        """Return a host's events up to the end of the night."""
        return [each for each in self.truth.events[name] if each.host == host and each.wall < self.until]

    def _holds_repeat(self, row: Finding) -> bool:
        """Return whether a finding's range has a planted repeat. A base that is too low affects its whole session."""
        harm = self.truth.harm
        if harm.kind == "repeat":
            return row["place"] >> PLACE_SHIFT == harm.place[0]
        return harm.kind == "repeat in a frame" and row["other_place"] <= place(*harm.place) <= row["place"]

    def _never_ordered(self) -> set[Entry]:
        """Return the entries for which a run over all logs cannot tell that their origin's upload does not lag."""
        own = {(each.slot, each.n) for each in self.truth.events[ORDER] if each.station == each.slot}
        return self.truth.entries.keys() - own if self.until == NEVER else set()

    def _has_failed_over(self, host: int, slot: int) -> bool:
        """Return whether the host has left a station without a handoff, so that it may have gone on there."""
        alone = {(each.client, each.e) for each in self._events(RESUMED, host) if each.alone}
        left = {(each.client, each.le) for each in self._events(SESSION, host) if (each.client, each.e) in alone}
        return any(each.station == slot and (each.client, each.e) in left for each in self._events(SESSION, host))

    def _is_exposed(self, host: int, gap: Gap) -> bool:
        """Return whether the host has been at the gap's station or was handed off to it, or the logs leave it open.

        They do if its history has a break, as at a new device, or if the gap has entries that no other log has.
        """
        truth = self.truth
        logged = {(each.slot, each.n) for each in truth.events[ORDER] if not each.file.is_missing}
        return (
            any(each.kind == Kind.JOIN for each in self._events(ORDER, host))
            or any(each.slot == gap.station and each.wall >= gap.begin - MARGIN for each in self._events(HANDOFF, host))
            or any(entry[0] == gap.station for entry in truth.entries.keys() - logged if entry[0] not in truth.lost)
            or any(
                each.station == gap.station
                or each.at == JOINED_AT
                or each.file.is_missing
                or (each.le and (each.client, each.le) not in truth.sessions)
                for each in self._events(SESSION, host)
            )
        )

    def _catches_up(self, host: int, gap: Gap) -> bool:
        """Return whether the host is active tonight, and may have had a message from before the gap's end to pass."""
        truth, begins = self.truth, self.since - MARGIN
        if not any(each.wall >= begins for name in (ACK, SESSION) for each in self._events(name, host)):
            return False
        own = [each for each in truth.receipts if each.client[0] == host and each.entry in truth.entries]
        passed = (
            truth.sent_at(each.entry)
            for each in own
            if (ack := truth.acknowledgement(each.client, each.place)) and ack.wall < begins
        )
        pending = (
            truth.sent_at(each.entry)
            for each in own
            if not (ack := truth.acknowledgement(each.client, each.place)) or ack.wall >= begins
        )
        return max(passed, default=0) <= gap.end + MARGIN or min(pending, default=self.until) <= gap.end + MARGIN
