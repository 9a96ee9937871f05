"""The judgement of a trial, by comparison with the run of the undamaged sample."""

from __future__ import annotations

import re
from enum import StrEnum
from itertools import zip_longest

from tests.damage.trials import Result


class Outcome(StrEnum):
    RIGHT = "right"
    STOPPED = "stopped"
    """The station has stopped as damaged, and all events were right."""
    WRONG = "WRONG"
    """An event was missing, changed, repeated or invented."""
    HANG = "HANG"
    CRASH = "CRASH"
    UNCLEAR = "UNCLEAR"
    """The store was refused with an error that does not call it damaged."""
    BACKUP = "BACKUP"
    """The backup has accepted a store at which the station stopped."""

    @property
    def is_failure(self) -> bool:
        return self not in (Outcome.RIGHT, Outcome.STOPPED)


def judge(result: Result, right: Result) -> tuple[Outcome, str]:
    """Return the outcome and its reason."""
    if difference := _difference(result, right):
        return Outcome.WRONG, difference
    if result.exception:
        return Outcome.CRASH, result.exception
    if result.stall:
        return Outcome.HANG, result.stall
    for error in (result.stop_reason, result.backup_refusal):
        if error is not None and not says_damaged(error):
            return Outcome.UNCLEAR, error
    if result.stop_reason is None:
        return (Outcome.RIGHT, "") if result.is_finished else (Outcome.CRASH, "the station ended without an error")
    return Outcome.STOPPED if result.backup_refusal else Outcome.BACKUP, result.stop_reason


def says_damaged(error: str) -> bool:
    return re.search(r" damaged\b", error) is not None


def _difference(result: Result, right: Result) -> str | None:
    for reader, expected in right.events.items():
        events = result.events.get(reader, [])
        # Station mail is not replicated, so it ends with the victim even in a group.
        if not result.is_finished or (result.stop_reason and reader.startswith("mail of ")):
            expected = expected[: len(events)]
        for number, (event, wanted) in enumerate(zip_longest(events, expected)):
            if event != wanted:
                return f"event {number} of {reader} is {event!r:.400} instead of {wanted!r:.400}"
    return None
