"""The generation of a seed's history, without a fault and with one."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator
from dataclasses import dataclass

import pytest

from roamcast.analytics.model.evidence import Segment
from roamcast.middleware.errors import InvariantError
from roamcast.middleware.model.delivery_log import ORDER
from roamcast.middleware.simulator.engine.randomness import stream
from roamcast.middleware.simulator.engine.result import Violation
from tests.soak.histories.faults import AFTER_COUNT, IN_FRAMES, IN_LOGS, Fault, Target, swaps
from tests.soak.histories.logs import Calendar, journal_files, station_files
from tests.soak.histories.simulation import Days
from tests.soak.histories.truth import Harm, Truth
from tests.unit.analytics.simulated_journals import Folders, close_journals, keep_journals

TRIES = 3
"""The number of faults of each kind that are planted in turn, until one harms an application."""


@dataclass
class History:
    """A run, the days that it spans, and the truth about it."""

    run: Days
    calendar: Calendar
    fault: Fault
    truth: Truth

    @property
    def written(self) -> list[Segment]:
        """The stations' segments, including the missing ones."""
        return [segment for segment in self.truth.segments if segment.is_station]


def has_journals(seed: int) -> bool:
    return stream(seed, "journals").random() < 0.35


def generate(seed: int, kind: str = "", target: Target = 0) -> History:
    """Play a seed, with a fault if a `kind` is given (see `Fault`). Raises Violation if a correct core fails."""
    run = Days(seed)
    with pytest.MonkeyPatch.context() as patch:
        folders = keep_journals(run, patch) if has_journals(seed) else Folders()
        fault = Fault(run, patch, kind, target)
        for phase in (run.run, run.end):
            try:
                phase()
            except Violation:
                if not run.is_faulty:
                    raise
        close_journals(run)
    calendar = Calendar(seed, run.midnights)
    files = [*station_files(seed, run, calendar), *journal_files(run, calendar, folders)]
    truth = Truth(seed, calendar.days, files, run.applications.receipts)
    truth.harm = fault.harm(truth) if kind else None
    return History(run, calendar, fault, truth)


def with_fault(correct: History, tally: Counter[str]) -> Truth | None:
    """Return the same history with a harm that the logs can show, if any try has one. `tally` counts the tries."""
    for kind, target in _tries(correct):
        try:
            truth = generate(correct.truth.seed, kind, target).truth
        except InvariantError:
            tally["discarded fault: a core has noticed it and stopped"] += 1
            continue
        if reason := why_invisible(truth):
            tally[f"discarded fault: {reason}"] += 1
            continue
        tally[f"planted: {kind}"] += 1
        tally["planted in a session with a gap notice"] += truth.has_gap_notice(truth.harm.client, truth.harm.place[0])
        return truth
    tally["planted nothing"] += 1
    return None


def why_invisible(truth: Truth) -> str | None:
    """Return the reason for which no log can tell the planted fault from correct behaviour, if there is one."""
    if (harm := truth.harm) is None:
        return "it has harmed no application"
    if harm.kind in IN_FRAMES:
        return None if truth.count_of(harm.client, harm.place) else "no count covers it"
    if truth.acknowledgement(harm.client, harm.place) is None:
        return "its host has not acknowledged past it"
    if harm.kind == "skip" and truth.has_gap_notice(harm.client, harm.place[0]):
        return "it has only widened a notified gap"
    if harm.kind in AFTER_COUNT and not truth.is_in_journal(harm.client, harm.place):
        return "no journal covers it"
    if harm.kind == "swap" and _has_hidden_cause(truth, harm):
        return "only a missing segment shows that one message caused the other"
    return None


def _has_hidden_cause(truth: Truth, harm: Harm) -> bool:
    """Return whether the audit lacks each receipt of the late message by a host whose answer has overtaken it."""
    earlier = (each.entry for each in truth.receipts if each.client == harm.client and each.place < harm.place)
    overtakers = [truth.entries[entry] for entry in earlier if entry in truth.entries]
    sessions = [
        truth.sessions.get((each.client, each.place[0]))
        for each in truth.receipts
        if each.entry == harm.entry
        if any(sent.client == each.client and each.place <= (sent.taken_e, sent.taken_c) for sent in overtakers)
    ]
    orders = (each for each in truth.events[ORDER] if (each.slot, each.n) == harm.entry)
    hidden = {each.station for each in orders if each.file.is_missing}
    return bool(sessions) and all(each and (each.file.is_missing or each.station in hidden) for each in sessions)


def _tries(correct: History) -> Iterator[tuple[str, Target]]:
    """Yield the faults to try. Few sessions have a gap notice, so some seeds prefer them."""
    truth = correct.truth
    rng = stream(truth.seed, "fault")
    kinds = [*IN_LOGS, *(AFTER_COUNT if has_journals(truth.seed) else IN_FRAMES)]
    rng.shuffle(kinds)
    prefers_gaps = rng.random() < 0.4
    for kind in kinds:
        sessions = correct.fault.opportunities[kind]
        targets = swaps(truth)[:TRIES] if kind == "swap" else list(range(len(sessions)))
        rng.shuffle(targets)
        if prefers_gaps and kind not in ("skip", "swap"):
            targets.sort(key=lambda number: not truth.has_gap_notice(*sessions[number]))
        yield from ((kind, target) for target in targets[:TRIES])
