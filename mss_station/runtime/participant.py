"""The interface of a protocol that shares the station's ticks and transactions with the main core."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any, Protocol

from roamcast.middleware.model.delivery_log import Logged
from roamcast.middleware.model.writes import DurableState
from roamcast.mss_station.net.peers import PeerPort
from roamcast.mss_station.store import StoreWrite


class Participant(Protocol):
    """A protocol beside `StationCore`: configuration replication, or station mail.

    In each tick the engine calls `begin`, any number of `receive` and `peer_linked`, then `before_timers`,
    `after_timers` and `flush`, and finally either `committed` or `reload`. A participant sends nothing before
    `committed`. It takes no part in a routine tick, which has no input for it and is before its deadline. Times
    are in microseconds.
    """

    @property
    def frame_types(self) -> tuple[type, ...]:
        """The classes of the peer frames that the engine passes to `receive`."""

    def begin(self, now: int, wall: int) -> None:
        """Open a tick at the monotonic time `now` and the UTC time `wall`."""

    def receive(self, slot: int, frame: Any, /) -> None:
        """Handle a frame from the linked peer `slot`."""

    def peer_linked(self, slot: int, clock_offset: int, /) -> None:
        """Handle a new link to the peer `slot`, whose clock is `clock_offset` ahead of the local one."""

    def before_timers(self) -> None:
        """Pass the main core any input that its timers must see in this tick."""

    def after_timers(self, peers: PeerPort, /) -> None:
        """Pass the main core its last input of this tick."""

    def flush(self) -> tuple[Sequence[StoreWrite], Sequence[Logged]]:
        """Close the tick, after the main core. Return the writes for its transaction and the delivery log events."""

    def committed(self, peers: PeerPort, /) -> None:
        """Send the tick's output; its writes are durable."""

    def reload(self, image: DurableState, *, rolled_back: bool) -> None:
        """Follow a reload of the main core from `image`, the contents of the store.

        If `rolled_back`, the last tick failed, and all state that it changed must be discarded. Otherwise `image`
        lacks the configuration.
        """

    def next_deadline(self) -> int | None:
        """Return the monotonic time at which a tick is needed even without input, or None."""
