"""The invariants of each state. Every function returns a description of the fault, or None."""

from __future__ import annotations

from collections.abc import Sequence

from tests.simulation.exhaustive.station import View


def convergence(views: Sequence[View], is_at_rest: bool) -> str | None:
    """At rest, the running stations are equal, complete and in step, and have answered every enrolment."""
    if not is_at_rest:
        return None
    if len({(view.values, view.record) for view in views if view.is_up}) > 1:
        return "the survivors differ for ever"
    if any(view.is_behind or view.is_incomplete for view in views):
        return "a survivor stays behind or incomplete for ever"
    return termination(views, is_at_rest)


def termination(views: Sequence[View], is_at_rest: bool) -> str | None:
    return "an inquiry waits for ever" if is_at_rest and any(view.is_enrolling for view in views) else None


def whole_commits(commits: Sequence[str], views: Sequence[View], is_at_rest: bool) -> str | None:
    """A station that does not record itself as incomplete has exactly what the writer had after some commit."""
    wholes: list[dict[str, int]] = [{}]
    for number, keys in enumerate(commits, 1):
        wholes.append(wholes[-1] | dict.fromkeys(keys, number))
    if any(dict(view.values) not in wholes and not view.is_incomplete for view in views):
        return "a station takes a part of a commit for complete"
    return convergence(views, is_at_rest)


def always_in_step(commits: Sequence[str], views: Sequence[View], is_at_rest: bool) -> str | None:
    """No station is ever behind or incomplete, so none has a part of a commit."""
    if any(view.is_behind or view.is_incomplete for view in views):
        return "a station is behind or incomplete"
    return whole_commits(commits, views, is_at_rest)


def lasting_record(views: Sequence[View], is_at_rest: bool) -> str | None:
    """No running station stores a record that beats a confirmed one, and at rest all have the confirmed one."""
    records = [view.record for view in views if view.is_up]
    for confirmed in (view.confirmed for view in views if view.confirmed):
        if any(record and record > confirmed for record in records):
            return "a confirmed record loses"
        if is_at_rest and confirmed not in records:
            return "a confirmed record is missing"
    return convergence(views, is_at_rest)


def single_writer(views: Sequence[View], is_at_rest: bool) -> str | None:
    """At most one of the running processes has written a record."""
    return "two running stations write" if sum(view.has_written for view in views) > 1 else None


def one_enrolment(views: Sequence[View], is_at_rest: bool) -> str | None:
    return single_writer(views, is_at_rest) or lasting_record(views, is_at_rest)


def safe_enrolment(views: Sequence[View], is_at_rest: bool) -> str | None:
    """The part of `one_enrolment` that holds even if a link never delivers."""
    return one_enrolment(views, is_at_rest=False)
