"""A trial: the work that two healthy stations must finish while the third has a fault."""

from __future__ import annotations

import itertools
import time
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from statistics import median

from examples.support.cluster import Station
from roamcast.mss_station.testing.waiting import poll
from tests.soak.operations.checker import find_stalls
from tests.soak.operations.context import Context
from tests.soak.operations.fleet import BACKENDS
from tests.soak.operations.history import SIGN_UP, History, Span, Trial
from tests.soak.operations.scenario import FAULTS
from tests.soak.operations.workload import ALERTS, ROOM, write_to

SIGN_UP_S = 0.3
MEASURED_S = 3.0
STALL_S = 60.0
"""The longest time for which a fault is kept because work is unfinished."""


@contextmanager
def trial(
    context: Context, name: str, faulty: Station, exempt: Sequence[str] = (), seconds: float = MEASURED_S
) -> Iterator[Trial]:
    """Let the block begin a fault amid sign-ups. Then work for `seconds`, and wait until that work is finished.

    The caller heals the fault afterwards, and calls `finish_steps`.
    """
    history, healthy = context.history, context.rng.sample(context.group.peers_of(faulty), 2)
    history.trials.append(record := Trial(name, [each.id for each in healthy], Span(history.now()), exempt=[*exempt]))
    number, turns = len(history.trials), enumerate(itertools.cycle(healthy))

    def sign_up() -> None:
        turn, station = next(turns)
        context.in_background(context.operator.sign_up, station, f"user-{number}-{turn}")

    def is_finished() -> bool:
        return context.are_steps_done() and not any(find_stalls(history, record))

    with context.repeating(sign_up, SIGN_UP_S):
        yield record
        record.measured.start = history.now()
        for guest in sorted(history.groups[ROOM].difference(BACKENDS)):
            context.in_background(_dismiss, context, record, guest, healthy[1])
        context.in_background(_welcome, context, record, f"guest-{number}", *healthy)
        time.sleep(seconds)
        _send_behind_a_refusal(context, record)
    deadline = history.now() + STALL_S
    poll(context.are_steps_done, STALL_S)
    record.measured.end = history.now()
    if not poll(is_finished, max(deadline - history.now(), STALL_S / 4), pause_s_max=0.5):
        context.show(f"stalled during {name}")
    record.span.end = history.now()


def _welcome(context: Context, record: Trial, guest: str, at: Station, other: Station) -> None:
    """Enrol and permit a host at one station, and let it subscribe at the other."""
    if context.operator.sign_up(at, guest):
        context.operator.add_members(at, ROOM, [guest])
        context.fleet.open(other, guest, [ALERTS, ROOM])
        record.awaited += [(guest, topic, "subscribed") for topic in (ALERTS, ROOM)]
        poll(lambda: _notices(context.history, guest), STALL_S)
        with context.fleet.device(BACKENDS[0]) as backend:
            backend.send(topic=ROOM)
        write_to(context, [guest])


def _dismiss(context: Context, record: Trial, guest: str, at: Station) -> None:
    """Withdraw a subscriber's permission, and then send it direct messages."""
    context.operator.drop_member(at, ROOM, guest)
    if "subscribed" in _notices(context.history, guest):
        record.awaited.append((guest, ROOM, "ended"))
    write_to(context, [guest])


def _send_behind_a_refusal(context: Context, record: Trial) -> None:
    """Let a phone write to another, which the profile forbids, and then to a backend."""
    sender, other, *_ = (name for name in reversed(context.fleet.phones) if name not in record.exempt)
    with context.fleet.device(sender) as device:
        device.send(to=other)
        device.send(to=BACKENDS[0])


def _notices(history: History, guest: str) -> list[str]:
    return [notice.kind for notice in history.notices if (notice.host, notice.topic) == (guest, ROOM)]


def report_sign_ups(history: History) -> Iterator[str]:
    """Yield a line for each fault, with the median time of its sign-ups beside that of the healthy group."""
    attempts: dict[str, list[tuple[float, bool]]] = {}
    for each in history.trials:
        for attempt in history.attempts_in(each):
            if attempt.command == SIGN_UP and attempt.span.start in each.measured:
                attempts.setdefault(each.name, []).append((attempt.span.end - attempt.span.start, bool(attempt.error)))
    medians = {name: median(seconds for seconds, _ in of) for name, of in attempts.items()}
    usual = medians.get(FAULTS["none"])
    for name, seconds in medians.items():
        failed = sum(has_failed for _, has_failed in attempts[name])
        ratio = f", {seconds / usual:.1f} times the healthy {usual:.3f} s" if usual and name != FAULTS["none"] else ""
        yield f"sign-ups during {name}: {failed} of {len(attempts[name])} failed, median {seconds:.3f} s{ratio}"
