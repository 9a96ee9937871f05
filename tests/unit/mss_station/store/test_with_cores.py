"""Station cores run over real stores."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import pytest

from roamcast.middleware.model import effects as fx
from roamcast.middleware.model.settings import SECOND
from roamcast.middleware.simulator.engine.items import decode_item, encode_item
from roamcast.middleware.station.core import StationCore
from roamcast.mss_station.store import StationIdentity, Store
from tests.unit.middleware.conftest import Net
from tests.unit.mss_station.store.images import stored_form


class StoredNet(Net):
    """Two stations that start from, commit to and read from SQLite. `disks` remains as the model of each store."""

    def __init__(self, home: Path) -> None:
        self.home = home
        self.stores: dict[int, Store] = {}
        super().__init__(1, 2, spool_grace=SECOND)

    def start(self, slot: int, linked: bool = True) -> None:
        directory, identity = self.home / str(slot), StationIdentity(f"s{slot}", slot, slot)
        if slot in self.stores:
            self.stores[slot].close()
        else:
            directory.mkdir()
            Store.create(directory, identity)
        store = self.stores[slot] = Store.open(directory, identity, durability="process")
        self.cores[slot] = StationCore(
            slot=slot,
            founders=self.slots,
            settings=self.settings,
            image=store.load(),
            encode_item=encode_item,
            decode_item=decode_item,
        )
        calls = [lambda core, h=host: core.learn_host(h.number, h.name) for host in self.hosts.values()]
        self.tick(slot, *calls, StationCore.set_linked)

    def _perform(self, slot: int, effect: fx.Effect) -> None:
        if isinstance(effect, fx.Persist):
            self.stores[slot].commit(effect.writes)
        super()._perform(slot, effect)

    def _load(self, station: int, slot: int, n: int) -> bytes:
        item = self.stores[station].load_item(slot, n)
        assert item is not None
        return item

    def archived(self) -> list[int]:
        """Check each store against its model, and return the number of entries in each backlog."""
        forms = {slot: stored_form(store.load()) for slot, store in self.stores.items()}
        assert forms == {slot: stored_form(disk) for slot, disk in self.disks.items()}
        return [len(form["backlog"]) for form in forms.values()]


@pytest.fixture
def net(tmp_path: Path) -> Iterator[StoredNet]:
    net = StoredNet(tmp_path)
    yield net
    for store in net.stores.values():
        store.close()


@pytest.mark.parametrize("returns_to", [1, 2])
def test_an_absent_hosts_messages_are_archived_fetched_after_a_restart_and_trimmed(
    net: StoredNet, returns_to: int
) -> None:
    sender, absent = net.enrol("sender"), net.enrol("absent")
    sender.arrive(1)
    absent.arrive(1)
    absent.cut()
    bodies = [b"%d " % number * 500 for number in range(20)]
    for number, body in enumerate(bodies):
        sender.write(body, to="absent" if number % 2 else None)
    net.run(20 * SECOND)
    assert net.archived() == [20, 20]

    for slot in net.slots:
        net.restart(slot)
    net.run(SECOND)
    absent.arrive(returns_to)
    net.run(SECOND)
    assert absent.entries() == bodies
    absent.ack()
    net.run(20 * SECOND)
    assert net.archived() == [0, 0]
    assert not [fault for fault in net.faults if isinstance(fault, fx.Reject)]
