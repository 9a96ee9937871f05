"""Check Presence events: they never go back in time, and no message arrives from a host that is reported offline.

A station publishes "online" before any message of the host, and "offline" after all of them. Both are entries in the
causal order, so this holds at every subscriber. There is one exception. When a station falls silent, a peer
publishes "offline" for its hosts, and that can overtake the messages that only the silent station has.
"""

from __future__ import annotations

from collections.abc import Container, Iterable, Sequence

from examples.demo.history import Event
from examples.demo.verdict import CheckState

PREFIX = "$presence/"


def find_offline_from_peers(histories: Iterable[Sequence[Event]]) -> set[tuple[int, ...]]:
    """Return the stamp of each "offline" that comes from another station than the "online" of its session."""
    reports = [event for events in histories for event in events if event.kind == "presence" and event.stamp]
    online_at = {(event.of, event.attempt): event.stamp[1] for event in reports if event.online}
    return {e.stamp for e in reports if not e.online and online_at.get((e.of, e.attempt), e.stamp[1]) != e.stamp[1]}


class Presence:
    """The check of one host's Presence events. After a kill, only the events that it repeats may go back in time.

    The hosts in `renewed` have lost their state, and with it their count of attempts. Events about them are skipped.
    """

    def __init__(
        self, case: CheckState, host: str, renewed: Container[str], offline_from_peers: Container[tuple[int, ...]]
    ) -> None:
        self._renewed = renewed
        self._offline_from_peers = offline_from_peers
        self._case = case
        self._host = host
        self._last: dict[str, Event] = {}
        """Host -> the latest event about it in this boot."""
        self._received: dict[str, set[tuple[int, bool]]] = {}
        """Host -> the `_order` of the events about it in all boots."""

    def walk(self, events: Sequence[Event]) -> None:
        """Report the violations in `events`."""
        for event in events:
            message = self._case.messages.get(event.uid)
            if event.kind == "start":
                self._last.clear()
            elif event.kind in ("lost", "gap"):
                self._forget([*self._received])
            elif event.kind == "change" and event.state != "subscribed":
                is_one_host = event.topic not in ("", f"{PREFIX}*")
                self._forget([event.topic.removeprefix(PREFIX)] if is_one_host else [*self._received])
            elif event.kind == "presence" and event.of not in self._renewed:
                if self._is_outdated(event):
                    self._report(f"received an outdated Presence of {event.of}: attempt {event.attempt}")
                self._last[event.of] = event
                self._received.setdefault(event.of, set()).add(_order(event))
            elif event.kind == "delivered" and message is not None:
                sender = self._case.hosts[message.sender]
                last = self._last.get(sender)
                if last is not None and not last.online and last.stamp not in self._offline_from_peers:
                    self._report(f"received {message.uid} of {sender}, which was reported offline")

    def _is_outdated(self, event: Event) -> bool:
        order = _order(event)
        if order < _order(self._last.get(event.of, event)):
            return True
        received = self._received.get(event.of, set())
        return not event.retain and order not in received and order < max(received, default=order)

    def _forget(self, hosts: Iterable[str]) -> None:
        for host in hosts:
            self._last.pop(host, None)
            self._received.pop(host, None)

    def _report(self, text: str) -> None:
        self._case.verdict.out_of_order += 1
        self._case.verdict.witness(f"{self._host} {text}")


def _order(event: Event) -> tuple[int, bool]:
    return event.attempt, not event.online
