"""The rules that the delivery rows of the nights and of one run agree with each other and with the applications."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Iterator

from roamcast.analytics.model.days import DAY
from roamcast.analytics.model.tables import UNDECIDED, VIOLATION
from roamcast.middleware.model.delivery_log import EXPIRED, EXPIRY, MEMBER, SESSION
from roamcast.middleware.model.host_frames import JOINED_AT
from roamcast.middleware.model.rows import PRESENCE_KINDS, Kind
from roamcast.middleware.model.rows import entry as component
from tests.soak.histories.audits import OTHER_HOSTS, Audits, Objection, Result, Row
from tests.soak.histories.simulation import Client, Entry, Receipt
from tests.soak.histories.truth import Truth


def differing_rows(audits: Audits) -> Iterator[Objection]:
    truth, whole = audits.truth, audits.whole
    nightly = [row for night in audits.nights for row in night.rows]
    for row in _surplus(truth, nightly, whole.rows):
        yield _objection("row only in a night", audits.night_of(row.acknowledged_at), row, _doubt(row, whole))
    for row in _surplus(truth, whole.rows, nightly):
        night = audits.night_of(row.acknowledged_at)
        excuse = _doubt(row, night) or _reported_late(truth, row, row.acknowledged_at)
        yield _objection("row only in one run", night, row, excuse)


def invented_rows(audits: Audits) -> Iterator[Objection]:
    """Object to rows that no application has acknowledged, except those that an agent may keep from it."""
    truth = audits.truth
    if truth.harm is not None:
        return
    hidden = {(each.slot, each.n) for each in truth.events[EXPIRY]}
    hidden |= {entry for entry, each in truth.entries.items() if each.kind in (*PRESENCE_KINDS, Kind.REFUSED)}
    acknowledged = [each for each in truth.receipts if each.is_acknowledged]
    has_gaps = any(file.is_missing for file in truth.files)
    for results in (audits.nights, [audits.whole]):
        rows = (row for result in results for row in result.rows if row.entry not in hidden)
        for row in _surplus(truth, rows, acknowledged):
            result = next(each for each in results if row in each.rows)
            excuse = _inherited(truth, row) or (_doubt(row, result) if has_gaps else None)
            yield _objection("row without a delivery", result, row, excuse)


def lacking_rows(audits: Audits) -> Iterator[Objection]:
    """Require a row for each acknowledged delivery of which a station has learned."""
    truth = audits.truth
    if truth.harm is not None:
        return
    for results in (audits.nights, [audits.whole]):
        rows = {_key(truth, row) for result in results for row in result.rows}
        for each in truth.receipts:
            is_lacking = each.is_acknowledged and _key(truth, each) not in rows
            if is_lacking and (ack := truth.acknowledgement(each.client, each.place)):
                result = audits.night_of(_due(truth, each, ack.wall)) if results is audits.nights else audits.whole
                excuse = truth.why_not_owed(each) or _doubt(each, result) or _other_hosts(truth, each, ack.wall, result)
                if result is not audits.whole:
                    excuse = excuse or _reported_late(truth, each, ack.wall)
                yield _objection("delivery without a row", result, each, excuse)


def _due(truth: Truth, receipt: Receipt, reported_at: int) -> int:
    """Return the time whose night must answer for a delivery. That is its report, unless its station was lost first."""
    session = truth.sessions.get((receipt.client, receipt.place[0]))
    is_hidden = session is not None and session.file.is_missing and session.station in truth.lost
    return min(reported_at, truth.lost[session.station]) if is_hidden else reported_at


def _key(truth: Truth, delivery: Row | Receipt) -> tuple[Client, Entry, int]:
    return delivery.client, truth.message(delivery.entry), delivery.behind


def _surplus(truth: Truth, rows: Iterable[Row], others: Iterable[Row | Receipt]) -> Iterator[Row]:
    """Yield the rows that remain if each of the others cancels the earliest one of its client and message."""
    left = Counter(_key(truth, each) for each in others)
    for row in sorted(rows, key=lambda row: row.acknowledged_at):
        left[_key(truth, row)] -= 1
        if left[_key(truth, row)] < 0:
            yield row


def _objection(kind: str, result: Result, delivery: Row | Receipt, excuse: str | None) -> Objection:
    return Objection(kind, result.day, delivery.client[0], str(delivery), excuse)


# ---- exceptions ----


def _doubt(delivery: Row | Receipt, result: Result) -> str | None:
    """Excuse a host that the run does not call clean. Other rules check that verdict."""
    hosts = {row["number"] for row in result.of_severity(UNDECIDED, VIOLATION)}
    return "the host is undecided or violated" if delivery.client[0] in hosts else None


def _other_hosts(truth: Truth, delivery: Receipt, reported_at: int, result: Result) -> str | None:
    """Excuse a delivery that overlaps a gap, if the run says that the gap may affect hosts which it does not name."""
    return OTHER_HOSTS if result.has_gap and truth.overlaps_gap(delivery.entry, reported_at) else None


def _reported_late(truth: Truth, delivery: Row | Receipt, reported_at: int) -> str | None:
    """Excuse a delivery that the night of an expiry had to count as discarded."""
    expiries = (each.wall for each in truth.events[MEMBER] if (each.host, each.what) == (delivery.client[0], EXPIRED))
    is_late = any(truth.entries[delivery.entry].wall <= wall and wall // DAY < reported_at // DAY for wall in expiries)
    return "reported on a later day than the host's expiry" if is_late else None


def _inherited(truth: Truth, row: Row) -> str | None:
    """Excuse a new device's row if the old device acknowledged the message, and the first session's base lacks it."""
    is_inherited = any(
        each.entry[1] > component(session.base, each.entry[0])
        for session in truth.events[SESSION]
        if (session.client, session.at) == (row.client, JOINED_AT)
        for each in truth.receipts
        if each.is_acknowledged and each.client[0] == row.client[0] and each.client != row.client
        if truth.message(each.entry) == truth.message(row.entry)
    )
    return "acknowledged by the host's earlier device" if is_inherited else None
