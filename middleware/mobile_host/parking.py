"""Save unfinished events in the agent's state, so that later events can be acknowledged.

The protocol's acknowledgement is cumulative. One event that the application keeps would hold back those that it has
finished, and they would come again after a crash. The agent therefore *parks* that event: it saves the event in the
same record as the acknowledgement that passes it. From then on the agent, not the station, delivers it again after a
restart.

Parking never refuses an event, so every acknowledgement can be saved. The agent instead delivers no new events while
the parking is full, so it exceeds its limits only by what the application already holds.
"""

from __future__ import annotations

from collections import deque
from dataclasses import fields
from typing import Any, Final

from roamcast.middleware.mobile_host.effect_buffer import EffectBuffer
from roamcast.middleware.mobile_host.effects import Delivered, Discontinuity, Notice, StateLost, SubscriptionEnded
from roamcast.middleware.mobile_host.optional_facts import Dated
from roamcast.middleware.mobile_host.state import AgentImage, Parked, Unparked
from roamcast.middleware.model.rows import Kind, has_expired
from roamcast.middleware.model.settings import MIB

EVENTS_MAX: Final = 1_000
BYTES_MAX: Final = 8 * MIB
_TYPES: Final = (Delivered, Discontinuity, StateLost, SubscriptionEnded)
"""An event is stored as its index here, followed by its fields without the token. Append only, fields too."""
_DATES: Final = ("time", "expires")
"""The fields that are stored in a `Dated` fact instead of the event."""


class Parking:
    """The parked events of one agent. Those of an earlier run have negative tokens, in their order of delivery."""

    def __init__(self, image: AgentImage, effects: EffectBuffer) -> None:
        self._effects = effects
        self._next_key = max(image.parked, default=0) + 1
        self._bytes = 0
        self._parked: dict[int, tuple[int, int]] = {}
        """Token -> (key in the state, bytes of the body)."""
        self._restored: deque[Delivered | Notice] = deque()
        for key, stored in image.parked.items():
            event = _from_stored(key - self._next_key, stored)
            if isinstance(event, Delivered) and (dated := image.dates.get(key)) is not None:
                event.time, event.expires = dated.time, dated.expires
            self._restored.append(event)
            self._count(key, event)

    def __len__(self) -> int:
        return len(self._parked)

    @property
    def is_full(self) -> bool:
        """Whether the agent must deliver no new events."""
        return len(self._parked) >= EVENTS_MAX or self._bytes >= BYTES_MAX

    @property
    def undelivered(self) -> int:
        """The number of events from an earlier run that `take` has not returned yet."""
        return len(self._restored)

    def take(self, wall: int = 0) -> Delivered | Notice | None:
        """Return the next event that an earlier run left unfinished. It stays parked until `release`.

        `wall` is the station's clock. An expired message is released instead. While that clock is unknown (0), a
        message with a lifetime waits.
        """
        while self._restored:
            event = self._restored[0]
            expires = event.expires if isinstance(event, Delivered) else 0
            if expires and not wall:
                break
            self._restored.popleft()
            if not has_expired(expires, wall):
                return event
            self.release(event.token)
        return None

    def park(self, event: Delivered | Notice) -> None:
        """Save `event` with this tick's facts."""
        self._effects.save(Parked(self._next_key, _to_stored(event)))
        if isinstance(event, Delivered) and event.time:
            self._effects.save(Dated(self._next_key, event.time, event.expires))
        self._count(self._next_key, event)
        self._next_key += 1

    def release(self, token: int) -> None:
        """Remove a finished event from the state, if it was parked."""
        if token in self._parked:
            key, size = self._parked.pop(token)
            self._bytes -= size
            self._effects.save(Unparked(key))

    def _count(self, key: int, event: Delivered | Notice) -> None:
        self._parked[event.token] = (key, _size(event))
        self._bytes += _size(event)


def _size(event: Delivered | Notice) -> int:
    return len(event.body) if isinstance(event, Delivered) else 0


def _to_stored(event: Delivered | Notice) -> tuple[Any, ...]:
    _token, *values = (getattr(event, one.name) for one in fields(event) if one.name not in _DATES)
    return (_TYPES.index(type(event)), *(int(value) if isinstance(value, Kind) else value for value in values))


def _from_stored(token: int, stored: tuple[Any, ...]) -> Delivered | Notice:
    index, *values = stored
    event: Delivered | Notice = _TYPES[index](token, *values)
    if isinstance(event, Delivered):
        event.kind = Kind(event.kind)
    return event
