"""Track subscriptions that a station has ended, so that the application is notified once of each.

A station repeats an end until it knows that the host has received it. The host saves the end until the application
acknowledges the notice, and then remembers it until no station repeats it any more. An end is identified by the id of
its SUB, so it cannot be mistaken for the end of a later subscription to the same topic. The id (0, 0) stands for all
subscriptions, and counts once in every session that reports it.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping

from roamcast.middleware.mobile_host.effects import SubscriptionEnded
from roamcast.middleware.mobile_host.state import SubsEnded
from roamcast.middleware.model.rows import MessageId

ALL: MessageId = (0, 0)


class EndedSubscriptions:
    """The known ends. `known` maps a SUB's id to its topic, or to None once the application has acknowledged it."""

    def __init__(self, known: Mapping[MessageId, str | None]) -> None:
        self._known = dict(known)
        self._all_ended_in = 0
        """The epoch of the last session that reported `ALL`."""

    def unacknowledged(self) -> Iterable[SubscriptionEnded]:
        """Return a notice for each end that the application has not acknowledged."""
        return [SubscriptionEnded(0, sub, topic) for sub, topic in self._known.items() if topic is not None]

    def receive(
        self, ended: Collection[tuple[int, int, str]], epoch: int, welcome: bool
    ) -> tuple[list[SubscriptionEnded], SubsEnded | None]:
        """Process a station's list of ends in session `epoch`. The list in a WELCOME is complete.

        Returns:
            The notices for new ends, and the fact to save, if any.
        """
        new: dict[MessageId, str] = {}
        for slot, n, topic in ended:
            sub = (slot, n)
            is_new = self._all_ended_in != epoch if sub == ALL else sub not in self._known
            if is_new:
                new[sub] = topic
        if ALL in new:
            self._all_ended_in = epoch
        listed = {(slot, n) for slot, n, _ in ended}
        settled = [sub for sub, topic in self._known.items() if welcome and topic is None and sub not in listed]
        for sub in settled:
            del self._known[sub]
        self._known.update(new)
        fact = SubsEnded(tuple((*sub, topic) for sub, topic in new.items()), (), tuple(settled))
        return [SubscriptionEnded(0, sub, topic) for sub, topic in new.items()], fact if new or settled else None

    def acknowledge(self, subs: Collection[MessageId]) -> SubsEnded:
        """Record that the application knows of these ends. Return the fact to save."""
        remembered = tuple(sub for sub in sorted(subs) if sub != ALL)
        self._known.update(dict.fromkeys(remembered))
        if ALL in subs:
            self._known.pop(ALL, None)
        return SubsEnded((), remembered, (ALL,) if ALL in subs else ())
