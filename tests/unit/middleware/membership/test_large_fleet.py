"""The work of a join and of a retirement grows in proportion to the number of hosts."""

from __future__ import annotations

from itertools import islice
from random import Random

import pytest

from roamcast.middleware.membership.change_order import ChangeOrder
from roamcast.middleware.membership.drain import DETACHED_AT_ONCE
from roamcast.middleware.model.effects import Persist
from roamcast.middleware.model.host_frames import Msg
from roamcast.middleware.model.settings import SECOND
from roamcast.middleware.model.station_frames import Adopt, Adopted, Snapshot, SpoolPart
from roamcast.middleware.model.writes import PutRecord
from roamcast.middleware.state.registry import Registry
from tests.unit.calls import counting_calls, counting_lines
from tests.unit.middleware.conftest import record_ticks


def fleet(make_net, hosts: int):
    net = make_net(1, 2)
    net.tick(1, lambda core: [core.enrol(1 << 32 | number, f"h{number}") for number in range(1, hosts + 1)])
    net.run(20 * SECOND)
    return net


def test_a_later_part_of_a_snapshot_does_not_visit_every_host(make_net, monkeypatch):
    monkeypatch.setattr("roamcast.middleware.membership.snapshot.PART_HOSTS", 2)

    def second_part(hosts: int) -> int:
        net = fleet(make_net, hosts)
        net.lose = lambda source, target, frame: isinstance(frame, Snapshot)
        net.join(1, 3)
        net.deliver()
        request = net.frames(Snapshot)[0].following
        with counting_lines() as lines:
            net.cores[1].sponsor.receive(3, request)
        return lines.count

    assert second_part(300) < second_part(10) + 100


def test_the_states_of_hosts_that_only_sleep_are_loaded_without_a_call_for_each(make_net):
    net = fleet(make_net, 300)
    with counting_calls() as calls:
        registry = Registry(2, net.disks[2], net.cores[2].station.table)
    assert calls.count < 30
    assert len(registry.states) == len(registry.changed) == len(registry.changed_at) == 300


def test_a_later_round_of_a_handover_does_not_visit_every_record(make_net, monkeypatch):
    monkeypatch.setattr("roamcast.middleware.membership.drain.RECORDS_AT_ONCE", 2)

    def second_round(hosts: int) -> int:
        net = fleet(make_net, hosts)
        net.lose = lambda source, target, frame: isinstance(frame, Adopted)
        net.tick(1, lambda core: core.retire(2))
        net.run(2 * SECOND)
        answer = net.frames(Adopted)[0]
        with counting_lines() as lines:
            net.hand(2, 1, answer)
        assert len({frame.image.key for frame in net.frames(Adopt)}) == 3
        return lines.count

    assert second_round(300) < second_round(10) + 100


def saved_records(effects) -> list:
    writes = [write for effect in effects if isinstance(effect, Persist) for write in effect.writes]
    return [write.image for write in writes if isinstance(write, PutRecord)]


def test_a_retiring_station_prepares_few_records_in_each_tick(make_net, monkeypatch):
    monkeypatch.setattr("roamcast.middleware.membership.drain.DETACHED_AT_ONCE", 4)
    net = fleet(make_net, 10)
    ticks = [net.tick(1, lambda core: core.retire(2)) for _ in range(5)]
    assert [len(saved_records(effects)) for effects in ticks] == [0, 4, 4, 2, 0]
    net.hand_over(1, 2)
    assert len(net.disks[2].held) == 10


def test_a_successor_rewrites_few_records_in_each_tick(make_net, monkeypatch):
    monkeypatch.setattr("roamcast.middleware.custody.progress.HOSTS_PER_ENTRY", 4)
    net = fleet(make_net, 30)
    net.hand_over(1, 2)
    ticks = record_ticks(net)
    net.end(1, 2)
    assert max(len(saved_records(effects)) for effects in ticks) == 4
    assert (len(net.disks[2].records), net.disks[2].held) == (30, {})


def test_a_host_can_move_away_after_its_record_was_prepared(make_net, monkeypatch):
    monkeypatch.setattr("roamcast.middleware.membership.drain.DETACHED_AT_ONCE", 1)
    net = make_net(1, 2, tokenless="h39")
    *_, bob, ada = (net.enrol(f"h{number}") for number in range(40))
    bob.arrive(2)
    ada.arrive(1)
    bob.write(b"in flight", to=ada.name)
    ada.cut()
    bob.write(b"waiting", to=ada.name)
    net.run(20 * SECOND)
    net.tick(1, lambda core: core.retire(2))
    assert [image.host_id for image in saved_records(net.tick(1))] == [ada.host_id]
    ada.arrive(2)
    assert not net.view(1).handing_over
    assert [item.body for frame in ada.frames(Msg) for _, item in frame.entries] == [b"in flight", b"waiting"]
    net.hand_over(1, 2)


def enrol_after_a_fleet(net):
    """Return bob and ada, whose records are among the first that a retiring station prepares."""
    for number in range(3 * DETACHED_AT_ONCE):
        net.enrol(f"h{number}")
    return net.enrol("bob"), net.enrol("ada")


@pytest.mark.parametrize("tokenless", ["", "ada"])
@pytest.mark.parametrize("has_received", [True, False])
def test_a_prepared_record_still_knows_how_far_its_session_was_sent(make_net, tokenless, has_received):
    """A frame also covers the entries for other hosts after its last message, and so does the host's cursor."""
    net = make_net(1, 2, tokenless=tokenless)
    bob, ada = enrol_after_a_fleet(net)
    bob.arrive(2)
    ada.arrive(1)
    ada.cut()
    bob.write(b"in flight", to=ada.name)
    bob.write(b"for another", to=bob.name)
    ada.attach(1)
    ada.ping()
    net.run(12 * SECOND)
    ada.cut()
    if has_received:
        ada.ack()  # it reaches no station
    else:
        ada.restart()
    net.restart(1)
    net.run(2 * SECOND)
    net.tick(1, lambda core: core.retire(2))
    assert ada.host_id in [image.host_id for image in saved_records(net.tick(1))]
    ada.arrive(2)
    assert not net.view(1).handing_over and "bad-claim" not in net.rejected()
    again = [item.body for frame in ada.frames(Msg) for _, item in frame.entries]
    assert again == ([] if has_received else [b"in flight"])


@pytest.mark.parametrize("tokenless", ["", "ada"])
@pytest.mark.parametrize("has_retired", [False, True])
def test_a_host_continues_behind_a_burst_whose_acknowledgements_a_crash_has_erased(make_net, tokenless, has_retired):
    """The burst lies between two checkpoints, and is larger than all that can be unacknowledged at one time."""
    net = make_net(1, 2, tokenless=tokenless)
    bob, ada = enrol_after_a_fleet(net)
    bob.arrive(2)
    ada.arrive(1)
    net.run(12 * SECOND)
    for _ in range(16):
        bob.write(bytes(200_000), to=ada.name)
        ada.ack()
        net.deliver()
    assert len(ada.got) == 16
    ada.cut()
    net.restart(1)
    net.run(2 * SECOND)
    bob.write(b"later", to=ada.name)
    if has_retired:
        net.hand_over(1, 2)
        net.end(1, 2)
    else:
        net.tick(1, lambda core: core.retire(2))
        assert ada.host_id in [image.host_id for image in saved_records(net.tick(1))]
    ada.arrive(2)
    assert "bad-claim" not in net.rejected()
    assert [item.body[:5] for frame in ada.frames(Msg) for _, item in frame.entries] == [b"later"]


def test_readers_that_share_an_order_end_with_the_last_change_of_every_item(seed):
    rng = Random(seed)
    positions = dict.fromkeys(range(1, 60), 1)
    order = ChangeOrder(positions.keys, positions.get)
    readers = [((0, 0), {}), ((0, 0), {})]
    completed = 0
    for position in range(2, 1_000):
        positions.update(dict.fromkeys(rng.sample(range(1, 80), rng.randrange(3)), position))
        positions.pop(rng.randrange(200), None)
        cursor, seen = readers.pop(rng.randrange(2))
        part = list(islice(order.after(cursor), 6))
        seen |= {number: positions[number] for _, number in part}
        if len(part) < 6:
            assert positions.items() <= seen.items()
            completed += 1
            readers.append(((0, 0), {}))
        else:
            readers.append((part[-1] if rng.random() < 0.9 else cursor, seen))
    assert completed > 10


def test_a_retirement_during_the_transfer_of_a_spool_doubles_nothing(make_net, monkeypatch):
    monkeypatch.setattr("roamcast.middleware.membership.drain.DETACHED_AT_ONCE", 1)
    net = make_net(1, 2, 3, tokenless="ada")
    for number in range(30):
        net.enrol(f"h{number}")
    bob, ada = net.enrol("bob", home=2), net.enrol("ada", home=3)
    bob.arrive(2)
    ada.arrive(3)
    net.run(12 * SECOND)
    bob.write(b"spooled", to="ada")
    ada.cut()
    net.hand_over(3, 2)
    net.end(3, 2)
    net.groups.clear()
    ada.attach(1)
    bob.write(b"in flight", to="ada")
    ada.cut()
    net.run(12 * SECOND)

    net.lose = lambda source, target, frame: isinstance(frame, SpoolPart)
    ada.hello(2)
    net.deliver()
    net.run(2 * SECOND)
    net.tick(1, lambda core: core.retire(2))
    net.tick(1)
    net.lose = lambda source, target, frame: False
    net.tick(2, lambda core: core.admission.ask_again(1))
    net.run(10 * SECOND)
    net.end(1, 2)
    assert [item.body for frame in ada.frames(Msg) for _, item in frame.entries] == [b"spooled", b"in flight"]
