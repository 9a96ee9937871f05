"""Histories for the demo's checker, written as text."""

from __future__ import annotations

from examples.demo.checker import check
from examples.demo.history import Event, History
from examples.demo.losses import Loss
from examples.demo.verdict import Verdict


def run(script: str, members: list[str] | None = None, losses: list[Loss] | None = None) -> Verdict:
    """Check the history written as lines of ``HOST EVENT [UID [TO or OUTCOME]]`` in program order."""
    history = History()
    for t, line in enumerate(filter(None, script.splitlines())):
        host, kind, *rest = line.split()
        uid = rest[0] if rest else ""
        more = rest[1] if len(rest) > 1 else None
        outcome = more or "" if kind == "receipt" else ""
        history.events.setdefault(host, []).append(Event(kind, uid, more, t * 1000, outcome))
    return check(history, members, losses)
