"""The model of counting_world.py, with hosts that send packs."""

from __future__ import annotations

from typing import Any

from roamcast.middleware.model.delivery_log import GIVEN, PACKED, SENT
from roamcast.middleware.model.rows import Kind
from tests.unit.analytics.audit_world import INCARNATION, C, resume
from tests.unit.analytics.counting_world import CountingWorld

Entry = tuple[int, int]


class PackWorld(CountingWorld):
    """A journal gets the messages of a pack that it lacks when its host acknowledges the pack."""

    def __init__(self) -> None:
        self.counts: dict[Entry, int] = {}
        self.begun: dict[tuple[int, int, int], int] = {}
        """The last number of an unfinished pack in a journal, by its host, the sender and the pack's number."""
        super().__init__()

    def send_pack(self, host: int, count: int, to: int = 0, kind: Kind | None = None) -> Entry:
        """Let the host send a pack, by default of broadcasts or direct messages. Its station orders it at once."""
        station, taken = self.at[host], (self.e[host], self.acked[host])
        self.journal[host] += [[self.now, SENT, [self.number[host] + 1 + i, *taken, ""]] for i in range(count)]
        self.number[host] += count
        entry = station, sum(slot == station for slot, _ in self.rows) + 1
        self.counts[entry] = count
        kind = kind or (Kind.MAIL if to else Kind.BROADCAST)
        self._make(station, kind, host, INCARNATION[host], self.number[host], taken, to)
        return entry

    def place(self, station: int, message: Entry) -> None:
        super().place(station, message)
        if message in self.counts:
            self.logs[station].append([self.now, PACKED, [*message, self.counts[message]]])

    def give(self, host: int, pack: Entry, count: int) -> None:
        """Let the application acknowledge the next messages of a pack, which does not move the cursor."""
        facts, position = self.rows[pack], self.order[self.at[host]].index(pack) + 1
        row = [self.now, GIVEN, [self.e[host], position, *pack, facts[4] & 0xFFFFFFFF, facts[5]]]
        given = self._rest(host, row)[:count]
        self.journal[host] += given
        self.begun[host, *row[2][4:]] = given[-1][2][5]

    def ack(self, host: int, sent: Any = list) -> None:
        known = len(self.journal[host])
        super().ack(host, sent)
        self.journal[host][known:] = [each for row in self.journal[host][known:] for each in self._rest(host, row)]

    def _rest(self, host: int, row: list[Any]) -> list[list[Any]]:
        """Return the `given` rows that the journal lacks up to this one, which is the last of its entry."""
        wall, _, (*place, slot, n, sender, last) = row
        given = self.begun.get((host, sender, last), last - self.counts.get((slot, n), 1))
        return [[wall, GIVEN, [*place, slot, n, sender, number]] for number in range(given + 1, last + 1)]

    def rewrite(self, host: int, pack: Entry, *numbers: int) -> None:
        """Let the journal's last part of a pack have these sequence numbers."""
        journal = self.journal[host]
        rows = [row for row in journal if row[1] == GIVEN and tuple(row[2][2:4]) == pack]
        part = [row for row in rows if row[2][:2] == rows[-1][2][:2]]
        at = journal.index(part[0])
        journal[at : at + len(part)] = [[part[0][0], GIVEN, [*part[0][2][:5], number]] for number in numbers]

    def resend(self, first: Entry, count: int, last: int) -> Entry:
        """Cid fails over and sends `count` numbers up to `last`. Each station marks its later entry as a duplicate."""
        resume(self, C, 2, self.received_vector(C), self.received_vector(C), alone=True)
        self.number[C] = last - count
        second = self.send_pack(C, count)
        self.replicate()
        self.log_duplicate(second, station=1)
        self.log_duplicate(first, station=2)
        return second

    def is_meant(self, host: int, position: int, facts: list[Any]) -> bool:
        marks = (row[2][1:] for row in self.logs[self.at[host]] if row[1] == "duplicate")
        if facts[2] == Kind.REFUSED:
            return bool(facts[9] == host)
        return facts[:2] not in marks and super().is_meant(host, position, facts)
