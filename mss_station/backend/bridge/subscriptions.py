"""Keep the host's subscriptions equal to those of the command line.

The confirmed ones are saved with the acknowledgement of their events. A new owner therefore asks for none again, which
would bring their retained messages once more.

After a rollback or a takeover, the host keeps the subscriptions of the other state, which the table may not list. Those
that are not wanted show by their messages, and are then ended.
"""

from __future__ import annotations

import logging
import time
from collections.abc import Collection, Sequence
from contextlib import suppress
from typing import Final

from roamcast.mh_agent import Agent, Event, Message, OutboxFull, Presence, StateLost, Subscription
from roamcast.mss_station.backend.bridge.session import DatabaseSession
from roamcast.transport.plain_text import printable

RETRY_S: Final = 5.0

_log = logging.getLogger("roamcast.bridge")


def _subscriptions_to(topic: str) -> set[str]:
    """Return the names that a subscription can have if it brings the messages of `topic`."""
    return {topic, *(f"{topic[:end]}*" for end, character in enumerate(topic, 1) if character in "./")}


class Subscriptions:
    """The subscriptions during one session."""

    def __init__(self, session: DatabaseSession, agent: Agent, wanted: Collection[str]) -> None:
        self._session = session
        self._agent = agent
        self._wanted = frozenset(wanted)
        self._confirmed = set(session.run("SELECT subscribed FROM roamcast.bridge")[0][0])
        self._ask_at: dict[str, float] = {}
        self._refusals: dict[str, str] = {}

    @property
    def missing(self) -> list[str]:
        """The topics that are wanted and not confirmed."""
        return sorted(self._wanted - self._confirmed)

    def observe(self, events: Sequence[Event]) -> None:
        """Add the changes that `events` report to the open transaction."""
        topics = {event.topic for event in events if isinstance(event, Message) and event.sender != self._agent.name}
        topics |= {f"$presence/{event.host}" for event in events if isinstance(event, Presence)}
        for names in map(_subscriptions_to, filter(None, topics)):
            if names.isdisjoint(self._wanted) and names.isdisjoint(self._confirmed):
                self._confirmed |= names
        changes = [event for event in events if isinstance(event, Subscription | StateLost)]
        for event in changes:
            if isinstance(event, StateLost) or not event.topic:
                self._confirmed -= self._wanted  # the later state may have ended them
                self._ask_at.clear()
            elif event.state == "subscribed":
                _log.info("subscribed: %s", printable(event.topic))
                self._confirmed.add(event.topic)
                self._refusals.pop(event.topic, None)
            else:
                self._confirmed.discard(event.topic)
                is_missed = event.state != "unsubscribed" and event.topic in self._wanted
                if is_missed and self._refusals.get(event.topic) != event.reason:
                    self._refusals[event.topic] = event.reason
                    _log.warning("not_subscribed: %s", printable(f"{event.topic} is {event.state}: {event.reason}"))
        if changes:
            self._session.run("UPDATE roamcast.bridge SET subscribed = %s::text[]", [sorted(self._confirmed)])

    def request(self, may_repeat: bool) -> None:
        """Ask for the changes that are outstanding. With `may_repeat`, ask again for those that were refused."""
        for topic in sorted(self._wanted ^ self._confirmed):
            if (now := time.monotonic()) >= self._ask_at.get(topic, now) and (may_repeat or topic not in self._ask_at):
                with suppress(OutboxFull):
                    (self._agent.subscribe if topic in self._wanted else self._agent.unsubscribe)(topic)
                    self._ask_at[topic] = now + RETRY_S
