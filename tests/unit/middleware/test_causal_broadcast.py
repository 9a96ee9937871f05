"""Causal ordering at a station: waiting, vector timestamps and recovery (Ohori et al., section 3)."""

from __future__ import annotations

from itertools import permutations
from random import Random

import pytest

from roamcast.middleware.causal_broadcast import CausalDelivery
from roamcast.middleware.model.message_table import MessageTable
from roamcast.middleware.model.rows import Kind, Row
from roamcast.middleware.model.view import Ending, View
from roamcast.middleware.model.writes import DurableState, PlaceRow, PutRow
from roamcast.middleware.simulator.engine.disk import copy_state
from tests.mutation.harness import use_mutants

MEMBERS = (1, 2, 3, 4)
ALL = 1 << 60
"""A `copied` value that lets all of a station's own entries be delivered."""


class Station:
    """The message table and causal delivery of one station, and its store image."""

    def __init__(self, own: int, mutants: frozenset[str] = frozenset()) -> None:
        self.own = own
        use_mutants(mutants)
        self.image = DurableState()
        self.order: list[tuple[int, int]] = []
        self.start()

    def start(self) -> None:
        self.table = MessageTable(MEMBERS, copy_state(self.image))
        self.causal = CausalDelivery(self.own, View(MEMBERS), self.table)

    def send(self, kind: Kind = Kind.BROADCAST) -> Row:
        """Create an entry, and deliver it locally if possible."""
        stamp = self.causal.stamp()
        row = Row(self.own, self.causal.sent[self.own], stamp, 0, kind, 1, 1, 1, (0, 0), 0, b"x", 1, None)
        self.accept(row)
        self.deliver(self.own)
        return self.copy(row)

    @staticmethod
    def copy(row: Row) -> Row:
        return Row(
            row.slot, row.n, row.stamp, row.hlc, row.kind, 1, 1, 1, (0, 0), row.addressee, row.item, row.size, None
        )

    def accept(self, row: Row) -> None:
        """Store an entry without delivering it."""
        self.table.append(row)
        self.image.apply((PutRow(self.copy(row)),))

    def receive(self, row: Row) -> None:
        self.accept(self.copy(row))
        self.deliver(row.slot)

    def deliver(self, slot: int) -> None:
        for row in self.causal.deliver(slot, ALL):
            self.order.append(row.id)
            self.image.apply((PlaceRow(row.slot, row.n, row.position or 0, 0),))


@pytest.fixture
def abc() -> list[Row]:
    """Return entries a, b and c of three senders, where b follows a, and c follows both."""
    one, two, three = Station(1), Station(2), Station(3)
    a = one.send()
    two.receive(a)
    b = two.send()
    three.receive(a)
    three.receive(b)
    return [a, b, three.send()]


@pytest.mark.parametrize("order", list(permutations(range(3))), ids=str)
def test_all_six_orders_give_one(abc, order):
    receiver = Station(4)
    for i in order:
        receiver.receive(abc[i])
        done = set(receiver.order)
        assert (abc[1].id not in done or abc[0].id in done) and (abc[2].id not in done or abc[1].id in done)
    assert receiver.order == [abc[0].id, abc[1].id, abc[2].id]
    assert not receiver.causal.blocked()


def test_a_blocked_head_waits_for_exactly_one(abc):
    """c waits for a and then for b."""
    receiver = Station(4)
    receiver.receive(abc[2])
    assert receiver.causal.blocked() == {3: (1, 1)}
    receiver.receive(abc[0])
    assert receiver.causal.blocked() == {3: (2, 1)}
    receiver.receive(abc[1])
    assert receiver.causal.blocked() == {}


def test_a_delivery_releases_the_whole_chain(abc):
    """The first entry releases the chain, and the entries queued behind each head."""
    receiver = Station(4)
    late = Station(3)
    for row in abc[:2]:
        late.receive(row)
    c, d = late.send(), late.send()
    for row in (c, d, abc[1]):
        receiver.receive(row)
    assert receiver.order == []
    receiver.receive(abc[0])
    assert receiver.order == [(1, 1), (2, 1), (3, 1), (3, 2)]


def test_concurrent_messages_do_not_wait():
    one, two, receiver = Station(1), Station(2), Station(4)
    first, other = one.send(), two.send()
    receiver.receive(other)
    receiver.receive(first)
    assert receiver.order == [(2, 1), (1, 1)]


def test_only_changed_entries_are_stamped(abc):
    """The omitted components are satisfied, because the previous entry was delivered first."""
    two = Station(2)
    two.receive(abc[0])
    assert two.send().stamp == ((1, 1),)
    assert two.send().stamp == ()


def test_the_first_entry_after_a_start_carries_the_full_timestamp(abc):
    two = Station(2)
    two.receive(abc[0])
    assert two.send().stamp == ((1, 1),)
    two.start()
    assert two.send().stamp == ((1, 1),)


def test_stored_entries_keep_waiting_across_a_restart(abc):
    receiver = Station(4)
    receiver.accept(receiver.copy(abc[2]))
    receiver.accept(receiver.copy(abc[1]))
    receiver.start()
    assert [row for slot in range(receiver.table.width) for row in receiver.causal.deliver(slot, ALL)] == []
    receiver.receive(abc[0])
    assert receiver.order == [(1, 1), (2, 1), (3, 1)]


def test_delivered_entries_keep_their_order_across_a_restart(abc):
    receiver = Station(4)
    for row in abc:
        receiver.receive(row)
    receiver.start()
    assert [receiver.table.row_at(p).id for p in (1, 2, 3)] == receiver.order
    assert [row for slot in range(receiver.table.width) for row in receiver.causal.deliver(slot, ALL)] == []


def test_sent_is_restored_from_undelivered_own_entries():
    """An own entry from store format 4 may still wait for its host's past. The next one must follow that past too."""
    for mutants, stamp in ((frozenset(), ((2, 5),)), (frozenset({"own_stamps"}), ())):
        station = Station(1, mutants)
        station.accept(Row(1, 1, ((2, 5),), 0, Kind.BROADCAST, 1, 1, 1, (0, 0), 0, b"x", 1, None))
        station.start()
        assert station.send().stamp == stamp
        assert station.order == []


def test_direct_messages_share_the_order_of_broadcasts():
    """A direct message that did not wait would overtake the broadcast that it follows."""
    for mutants, order in ((frozenset(), [(1, 1), (2, 1)]), (frozenset({"mail_apart"}), [(2, 1), (1, 1)])):
        one, two, receiver = Station(1), Station(2), Station(4, mutants)
        broadcast = one.send()
        two.receive(broadcast)
        mail = two.send(Kind.MAIL)
        receiver.receive(mail)
        receiver.receive(broadcast)
        assert receiver.order == order


@pytest.mark.parametrize("seed", range(20))
def test_random_histories_are_linear_extensions(seed):
    """Four stations with random delays. Happens-before is derived from what each sender had delivered."""
    rng = Random(seed)
    stations = {slot: Station(slot) for slot in MEMBERS}
    queues: dict[tuple[int, int], list[Row]] = {(i, j): [] for i in MEMBERS for j in MEMBERS if i != j}
    past: dict[tuple[int, int], set[tuple[int, int]]] = {}
    for _ in range(200):
        if rng.random() < 0.3:
            slot = rng.choice(MEMBERS)
            before = set(stations[slot].order)
            row = stations[slot].send()
            past[row.id] = before
            for other in MEMBERS:
                if other != slot:
                    queues[slot, other].append(row)
        else:
            i, j = rng.choice(list(queues))
            if queues[i, j]:
                stations[j].receive(queues[i, j].pop(0))
    for (_, j), queue in queues.items():
        for row in queue:
            stations[j].receive(row)
    for station in stations.values():
        seen: set[tuple[int, int]] = set()
        for message in station.order:
            assert past[message] <= seen, f"seed {seed}: {message} too early at {station.own}"
            seen.add(message)
        assert len(seen) == len(past)
        assert not station.causal.blocked()


def test_a_wait_for_a_removed_stream_ends_at_its_cut():
    one, two, receiver = Station(1), Station(2), Station(4)
    rows = [one.send() for _ in range(3)]
    for row in rows:
        two.receive(row)
    receiver.causal.follow(View(MEMBERS, closed={1: (0, ())}, final={1: Ending(0, 2, ())}))
    late = two.send()
    receiver.receive(late)
    assert receiver.causal.blocked() == {2: (1, 2)}
    for row in rows[:2]:
        receiver.receive(row)
    assert receiver.order[-1] == late.id
