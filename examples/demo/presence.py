"""Check Presence events: they never go back in time, and no message arrives from a host that is reported offline.

A station publishes "online" before any message of the host, and "offline" after all of them. Both are entries in the
causal order, so this holds at every subscriber.
"""

from __future__ import annotations

from collections.abc import Container, Sequence

from examples.demo.history import Event
from examples.demo.verdict import Case

PREFIX = "$presence/"


class Presence:
    """The check of one host's Presence events. It restarts with every boot, because a kill repeats events.

    The hosts in `renewed` have lost their state, and with it their count of attempts. Events about them are skipped.
    """

    def __init__(self, case: Case, host: str, renewed: Container[str] = ()) -> None:
        self._renewed = renewed
        self._case = case
        self._host = host
        self._last: dict[str, tuple[int, bool]] = {}
        """Host -> (attempt, offline) of the latest event about it."""

    def walk(self, events: Sequence[Event]) -> None:
        """Report the violations in `events`."""
        for event in events:
            message = self._case.messages.get(event.uid)
            if event.kind in ("start", "lost", "gap"):
                self._last.clear()
            elif event.kind == "change" and event.state != "subscribed":
                if event.topic not in ("", f"{PREFIX}*"):
                    self._last.pop(event.topic.removeprefix(PREFIX), None)
                else:
                    self._last.clear()
            elif event.kind == "presence" and event.of not in self._renewed:
                report = (event.attempt, not event.online)
                if report < self._last.get(event.of, report):
                    self._report(f"received an outdated Presence of {event.of}: attempt {event.attempt}")
                self._last[event.of] = report
            elif event.kind == "delivered" and message is not None:
                sender = self._case.hosts[message.sender]
                if self._last.get(sender, (0, False))[1]:
                    self._report(f"received {message.uid} of {sender}, which was reported offline")

    def _report(self, text: str) -> None:
        self._case.verdict.out_of_order += 1
        self._case.verdict.witness(f"{self._host} {text}")
