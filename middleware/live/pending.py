"""Live messages that were taken here and went out, and are not yet given to hosts here; what their hosts are told.

Live messages that wait until all rows that they follow have their places here; each for one such row at a time.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable
from dataclasses import dataclass
from heapq import heapify, heappop, heappush

from roamcast.middleware.model.effects import Channel
from roamcast.middleware.model.host_frames import LiveRefused
from roamcast.middleware.model.live_past import Id
from roamcast.middleware.model.rows import MessageId
from roamcast.middleware.model.settings import MIB
from roamcast.middleware.model.station_frames import LiveCast
from roamcast.middleware.state.record import Record
from roamcast.middleware.state.station import StationState

WAITING_MAX = 10_000
WAITING_BYTES_MAX = 16 * MIB
"""More are dropped."""


class LiveFloors:
    """Of one station. Work per row that is placed grows with the stations that are waited for, and what it frees."""

    def __init__(self, ledger: StationState) -> None:
        self._ledger = ledger
        self._casts: dict[Id, LiveCast] = {}
        self._bytes = 0
        """Of their bodies."""
        self._for: dict[int, list[tuple[int, Id]]] = {}
        """Station -> heap of (its row that is waited for, who waits)."""
        self._over: list[tuple[int, Id]] = []
        """Heap of (reading from which it is over, message); some have gone on."""

    def __len__(self) -> int:
        return len(self._casts)

    def blocker(self, cast: LiveCast) -> MessageId | None:
        """A row that it follows and that has no place here yet. What exists nowhere any more holds nobody up.

        A slot that is not known yet is that of a station that is about to join.
        """
        return next((row for row in cast.floor if self._lacks(*row)), None)

    def _lacks(self, slot: int, n: int) -> bool:
        table = self._ledger.table
        return slot >= table.width or table.origins[slot].delivered < self._ledger.view.cut_of(slot, n)

    def hold(self, name: Id, cast: LiveCast, blocker: MessageId) -> bool:
        """It waits, for this row first. False: too many do."""
        if name not in self._casts:
            if len(self._casts) >= WAITING_MAX or self._bytes + len(cast.body) > WAITING_BYTES_MAX:
                return False
            self._casts[name] = cast
            self._bytes += len(cast.body)
            heappush(self._over, (name[0] + cast.delta + 1, name))
            self._block(name, blocker)
        return True

    def _block(self, name: Id, blocker: MessageId) -> None:
        heappush(self._for.setdefault(blocker[0], []), (blocker[1], name))

    def freed(self) -> list[tuple[Id, LiveCast]]:
        """Those that need not wait any more, in the order of stamps."""
        found = []
        for slot, heap in list(self._for.items()):
            while heap and not self._lacks(slot, heap[0][0]):
                name = heappop(heap)[1]
                cast = self._casts.get(name)
                if cast is None:
                    continue
                blocker = self.blocker(cast)
                if blocker is None:
                    found.append((name, self._casts.pop(name)))
                    self._bytes -= len(cast.body)
                else:
                    self._block(name, blocker)
            if not heap:
                del self._for[slot]
        return sorted(found, key=lambda one: one[0])

    def forget(self, clock: int) -> int:
        """Drop what is over. Returns how many."""
        before = len(self._casts)
        while self._over and (self._over[0][0] <= clock or self._over[0][1] not in self._casts):
            cast = self._casts.pop(heappop(self._over)[1], None)
            self._bytes -= len(cast.body) if cast is not None else 0
        if sum(map(len, self._for.values())) > 2 * len(self._casts) + WAITING_MAX // 10:
            self._for = {slot: [one for one in heap if one[1] in self._casts] for slot, heap in self._for.items()}
            for heap in self._for.values():
                heapify(heap)
        return before - len(self._casts)

    def next_deadline(self) -> int | None:
        """The reading at which `forget` has something to do."""
        return self._over[0][0] if self._over else None


DROPPED = {
    "unfounded": "what it follows has not come here",
    "expired": "it was over before hosts here could be given it",
    "behind": "what it follows did not come here in time",
    "overtaken": "hosts here may have been given what follows it",
}
"""Code of LIVE_REFUSED -> text."""


@dataclass(frozen=True, slots=True)
class Own:
    """Taken here; its host, in the session in which it came, is told if it is dropped here."""

    id: Id
    cast: LiveCast
    channel: Channel
    record: Record
    epoch: int
    tag: int

    @property
    def over(self) -> int:
        """The reading from which it is."""
        return self.id[0] + self.cast.delta + 1


class LiveOwn(deque[Own]):
    """All of them at one station, in the order of stamps."""

    def __init__(self, ledger: StationState) -> None:
        super().__init__()
        self._ledger = ledger

    def tell(self, own: Own, why: str) -> None:
        """Its host is told why it was dropped here, if it was; not in another session than that in which it came."""
        record = own.record
        same = (
            self._ledger.channels.get(own.channel) is record
            and record.session_epoch == own.epoch
            and record.state == "open"
        )
        if why and own.tag and same:
            self._ledger.tell(own.channel, LiveRefused(why, DROPPED[why], own.tag))

    def overtake(self, stamp: int) -> int:
        """A host that comes may have been given these elsewhere, up to `stamp`. Returns how many are dropped."""
        return self._drop("overtaken", lambda own: own.id[0] <= stamp)

    def expire(self, reading: int) -> int:
        """Drop what is over. Returns how many."""
        return self._drop("behind", lambda own: own.over <= reading)

    def _drop(self, why: str, ends: Callable[[Own], bool]) -> int:
        dropped = 0
        while self and ends(self[0]):
            self.tell(self.popleft(), why)
            dropped += 1
        return dropped
