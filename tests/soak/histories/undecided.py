"""The rule that each undecided finding needs a cause which the truth shows for its host or station on its night."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass
from typing import NamedTuple

from roamcast.analytics.model.ids import NEVER
from roamcast.analytics.model.options import MARGIN
from roamcast.analytics.model.tables import UNDECIDED
from roamcast.middleware.model.delivery_log import (
    ACK,
    ENROLLED,
    HANDOFF,
    MEMBER,
    ORDER,
    PLACE_SHIFT,
    RESTATED,
    SESSION,
    place,
)
from roamcast.middleware.model.host_frames import JOINED_AT
from roamcast.middleware.model.rows import Kind
from roamcast.middleware.model.rows import entry as component
from tests.soak.histories.audits import Audits, Finding, Objection, Result, objection_to
from tests.soak.histories.truth import Event, Truth

PLANTED = "the count shows the planted repeat"


class Gap(NamedTuple):
    """The time for which the audit lacks a station's log."""

    station: int
    begin: int
    end: int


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


def _gaps(truth: Truth) -> Iterator[Gap]:
    """Yield the gaps. One lasts until its station's next restatement, or until that station is declared lost."""
    for file in truth.files:
        if file.is_missing:
            begin = file.header["opened"]
            own = (each for each in truth.events[RESTATED] if each.station == file.station and not each.file.is_missing)
            repairs = (each.wall for each in own if each.wall > begin)
            yield Gap(file.station, begin, truth.lost.get(file.station) or next(repairs, NEVER))
    for station in truth.lost.keys() - {file.station for file in truth.files}:
        yield Gap(station, 0, truth.lost[station])


@dataclass
class _Night:
    """The truth about the period of one run of the audit."""

    truth: Truth
    since: int
    until: int

    def causes_for_station(self, row: Finding) -> Iterator[str]:
        if any(gap.station == row["station"] and self._is_open(gap) for gap in _gaps(self.truth)):
            yield "the station's log has a gap"
        if row["kind"] == "origin_log_missing" and self._is_ordered_later(row["slot"], row["n"]):
            yield "the station orders its own entry on a later day than its peers"

    def causes_for_host(self, row: Finding) -> Iterator[str]:
        host, harm = row["number"], self.truth.harm
        for gap in _gaps(self.truth):
            if self._is_open(gap) and self._has_visited(host, gap):
                yield "the host was at a station whose log has a gap"
            if self._is_open(gap) and self._may_have_earlier_device(host, gap):
                yield "a gap may hide a session of the host's earlier device"
        if any(map(self._catches_up, self._events(SESSION, host))):
            yield "the host catches up on entries of a missing segment"
        if row["kind"] == "below_window" and self._starts_after_hidden_enrolment(host):
            yield "the host was enrolled in a missing segment, and receives its first messages"
        if row["kind"] == "below_window" and self._begins_before_earlier_device(host):
            yield "a new device begins before what the old one acknowledged on an earlier day"
        if row["kind"] == "below_window" and self._outlives_its_backlog(host):
            yield "the host continues without a notice after its expiry or departure"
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

    def _is_ordered_later(self, slot: int, n: int) -> bool:
        own = (each for each in self.truth.events[ORDER] if (each.station, each.slot, each.n) == (slot, slot, n))
        return all(each.wall >= self.until for each in own)

    def _has_visited(self, host: int, gap: Gap) -> bool:
        """Return whether the host had a session at the station, was handed off to it, or was only enrolled there."""
        sessions = self._events(SESSION, host)
        visits = [(each.station, each.wall) for each in sessions]
        visits += [(each.slot, each.wall) for each in self._events(HANDOFF, host)]
        if all(each.file.is_missing for each in sessions):
            visits.append((host >> 32, 0))
        return any(station == gap.station and wall <= gap.end for station, wall in visits)

    def _may_have_earlier_device(self, host: int, gap: Gap) -> bool:
        """Return whether the host existed during the gap, and a device has taken over its name with a JOIN entry.

        A first device may get such an entry too. Its logs are then the same as those of a second device
        whose predecessor is only in the gap, and `lacking_rows` requires that host to be undecided.
        """
        existed = any(each.wall <= gap.end + MARGIN for each in self._events(MEMBER, host))
        has_join = any(each.kind == Kind.JOIN for each in self._events(ORDER, host))
        return existed and (has_join or any(each.at == JOINED_AT for each in self._events(SESSION, host)))

    def _catches_up(self, session: Event) -> bool:
        """Return whether a session advances tonight, and had yet to pass a position in a missing segment."""
        truth = self.truth
        reports = truth.reports(session.client, session.e)
        low, high = (max([0, *(each.c for each in reports if each.wall < time)]) for time in (self.since, self.until))
        return low < high and any(
            each.position > low and each.n > component(session.base, each.slot)
            for each in truth.events[ORDER]
            if each.station == session.station and each.file.is_missing and each.wall < self.until
        )

    def _starts_after_hidden_enrolment(self, host: int) -> bool:
        is_hidden = any(each.what == ENROLLED and each.file.is_missing for each in self._events(MEMBER, host))
        advances = [each.wall for each in self._events(ACK, host) if each.c > 0]
        return is_hidden and bool(advances) and advances[0] >= self.since

    def _current_sessions(self, host: int) -> list[Event]:
        """Return the host's sessions that begin or advance tonight."""
        active = {(each.client, each.e) for each in self._events(ACK, host) if each.wall >= self.since}
        sessions = self._events(SESSION, host)
        return [each for each in sessions if each.wall >= self.since or (each.client, each.e) in active]

    def _begins_before_earlier_device(self, host: int) -> bool:
        return any(
            each.client != session.client and each.entry[1] > component(session.base, each.entry[0])
            for each in self.truth.receipts
            if each.client[0] == host
            if (ack := self.truth.acknowledgement(each.client, each.place)) and ack.wall < self.since
            for session in self._current_sessions(host)
        )

    def _outlives_its_backlog(self, host: int) -> bool:
        ends = [each.wall for each in self._events(MEMBER, host) if each.what != ENROLLED and each.wall < self.since]
        notices = [each.wall for each in self._events(SESSION, host) if each.gap]
        return bool(ends) and any(
            not any(ends[-1] < wall <= session.wall for wall in notices) for session in self._current_sessions(host)
        )
