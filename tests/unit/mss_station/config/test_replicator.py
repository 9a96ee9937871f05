"""Configuration replication in the tick: one transaction, sends after it, and failures of either."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace

import pytest

from roamcast.middleware.model.config_records import Entry, LanAck, LanPacket, Version
from roamcast.middleware.model.settings import MS, SECOND
from roamcast.mss_station.config import schema, topic_schema
from roamcast.mss_station.config.hosts import HostKnown
from roamcast.mss_station.config.registry import SettingsChanged
from roamcast.mss_station.config.replicator import LAN_SETTINGS, UNREAD_MAX, ConfigReplicator
from roamcast.mss_station.config.schema import StationRecord
from roamcast.transport.identity.curve import generate
from tests.unit.mss_station.config.replicating_stations import ANN, WALL, Pair, Station


def test_an_entry_written_at_one_station_reaches_the_other(pair: Pair) -> None:
    writes, changes = pair.one.tick(lambda port: port.put("hosts/ann", schema.host_value(ANN)))
    assert writes and changes == [HostKnown(ANN)]
    assert pair.settle() == [HostKnown(ANN)]
    assert pair.other.directory.hosts() == [ANN]
    assert pair.other.disk.entries == pair.one.disk.entries


def full_packets(count: int) -> list[Callable[[ConfigReplicator], None]]:
    """Return inputs for s2, each a packet from s1 with as many entries as fit."""
    author, size = Station("s1"), LAN_SETTINGS.entries_max
    author.tick(lambda port: [port.put(f"notes/{number}", b"") for number in range(size)])
    entries = tuple(author.disk.entries[f"notes/{number}"] for number in range(size))
    packets = [LanPacket(number, False, WALL, entries=entries) for number in range(count)]
    return [lambda port, packet=packet: port.receive(author.slot, packet) for packet in packets]


def acknowledged(station: Station) -> list[int]:
    return [frame.number for frame in station.taken() if isinstance(frame, LanAck)]


def test_a_new_station_merges_one_full_packet_in_each_tick_in_the_order_of_arrival() -> None:
    new, (*three, fourth) = Station("s2", incomplete=["s2"]), full_packets(4)
    for number, inputs in enumerate((three, [fourth], [], [])):
        assert new.port.next_deadline() == 0
        new.tick(*inputs)
        assert acknowledged(new) == [number]
    assert new.port.next_deadline() != 0


def test_a_new_station_merges_no_packet_in_a_tick_with_other_work() -> None:
    new = Station("s2", incomplete=["s2"])
    new.tick(ConfigReplicator.note_tick_full, *full_packets(1))
    assert acknowledged(new) == []
    new.tick()
    assert acknowledged(new) == [0]


def test_a_station_that_is_not_new_merges_all_packets_at_once() -> None:
    station = Station("s2")
    station.tick(*full_packets(3))
    assert acknowledged(station) == [0, 1, 2]


def test_few_frames_wait_at_a_new_station_and_none_outlasts_a_rollback() -> None:
    new = Station("s2", incomplete=["s2"])
    new.tick(*full_packets(UNREAD_MAX + 3))
    assert acknowledged(new) == [0, 1, 2]
    new.tick(commit=False)
    new.roll_back()
    new.tick()
    assert acknowledged(new) == []


def test_a_packet_does_not_time_out_while_it_is_in_transit(pair: Pair) -> None:
    one = pair.one
    one.in_transit = True
    one.tick(lambda port: port.put("hosts/ann", schema.host_value(ANN)))
    for _ in range(20):
        one.now += 3_000 * MS
        one.tick()
    assert len(one.taken()) == 1 and one.port.lapsed() == []
    one.in_transit = False
    one.now += 3_000 * MS
    one.tick()
    assert one.port.lapsed() == [pair.other.slot]


def test_a_packet_is_acknowledged_only_when_it_is_durable(pair: Pair) -> None:
    pair.one.tick(lambda port: port.put("hosts/ann", schema.host_value(ANN)))
    (packet,) = pair.one.taken()
    _, changes = pair.other.receive(1, packet, commit=False)
    assert changes == [HostKnown(ANN)] and pair.other.taken() == []
    pair.other.roll_back()
    assert pair.other.directory.hosts() == [], "the change is undone"
    pair.other.tick()
    assert not any(isinstance(frame, LanAck) for frame in pair.other.sent)
    pair.one.now += 3 * SECOND
    pair.one.tick()
    assert HostKnown(ANN) in pair.settle(), "and learned again"


def test_a_rolled_back_write_has_no_effect(pair: Pair) -> None:
    pair.one.tick(lambda port: port.put("settings/window-entries", schema.setting_value(7)), commit=False)
    assert pair.one.directory.settings().window_entries == 7
    (change,) = pair.one.roll_back()
    assert isinstance(change, SettingsChanged) and change.settings.window_entries == 512
    pair.one.tick()
    assert pair.settle() == [] and "settings/window-entries" not in pair.other.disk.entries


def test_a_packet_for_a_peer_that_is_not_linked_waits_for_the_link(pair: Pair) -> None:
    pair.one.takes = None
    pair.one.tick(lambda port: port.put("hosts/ann", schema.host_value(ANN)))
    assert pair.one.taken() == [] and pair.one.port.lapsed() == []
    pair.one.takes = True
    pair.one.tick(lambda port: port.peer_linked(2))
    assert HostKnown(ANN) in pair.settle()


def test_a_packet_refused_by_a_full_link_is_retransmitted(pair: Pair) -> None:
    pair.one.takes = False
    pair.one.tick(lambda port: port.put("hosts/ann", schema.host_value(ANN)))
    assert pair.one.port.next_deadline() == 0
    pair.one.takes = True
    pair.one.tick()
    assert pair.one.port.lapsed() == [2]
    pair.one.now += 3 * SECOND
    pair.one.tick(lambda port: port.peer_linked(2))
    assert HostKnown(ANN) in pair.settle() and pair.one.port.lapsed() == []


def test_an_entry_with_a_wrong_signature_is_refused_and_counted(pair: Pair) -> None:
    pair.one.tick(lambda port: port.put("hosts/ann", schema.host_value(ANN)))
    (packet,) = pair.one.taken()
    assert isinstance(packet, LanPacket)
    (entry,) = packet.entries
    forged = replace(entry, value=schema.host_value(replace(ANN, key=generate().public)))
    _, changes = pair.other.receive(1, replace(packet, entries=(forged,)))
    assert changes == [] and "hosts/ann" not in pair.other.disk.entries
    assert pair.other.port.status()["dropped"] == {"bad-signature": 1}


def test_a_lost_concurrent_write_is_logged_and_kept_in_the_history(pair: Pair) -> None:
    key = "settings/window-entries"
    pair.one.tick(lambda port: port.put(key, schema.setting_value(7)))
    pair.other.now += SECOND
    pair.other.tick(lambda port: port.put(key, schema.setting_value(9)))
    pair.settle()
    for station in (pair.one, pair.other):
        assert station.directory.settings().window_entries == 9
        assert station.metrics.counters["notice.concurrent_write_lost"] == 1
        lost = [line for line in station.disk.history[key].values() if line.lost_to]
        assert [line.entry.version.node for line in lost] == ["s1"]


def test_the_status_lists_configuration_faults(pair: Pair) -> None:
    pair.one.tick(lambda port: port.put("settings/window-entries", b"\xff"))
    pair.settle()
    for station in (pair.one, pair.other):
        (fault,) = station.port.status()["faults"]
        assert "settings/window-entries" in fault


def confirmed(station: Station, *, inherited: bool = False) -> bool:
    confirmations = station.port.confirmations
    return confirmations.has("s2", confirmations.writes, station.disk.entries.values(), inherited=inherited)


def put_away_max(days: int) -> Callable[[ConfigReplicator], object]:
    return lambda port: port.put("settings/away-max", schema.setting_value(days * 86_400 * SECOND))


def test_a_write_is_confirmed_only_by_the_acknowledgement_of_its_version(pair: Pair) -> None:
    one, other = pair.one, pair.other
    one.tick(put_away_max(1))
    one.tick(put_away_max(2))
    for is_last in (False, True):
        assert not confirmed(one)
        (packet,) = one.taken()
        other.receive(1, packet)
        (ack,) = other.taken()
        one.receive(2, ack)
        assert confirmed(one) == is_last


def test_a_write_that_was_rolled_back_is_not_awaited(pair: Pair) -> None:
    pair.one.tick(put_away_max(1))
    pair.settle()
    pair.one.tick(put_away_max(2), commit=False)
    pair.one.roll_back()
    pair.one.tick()
    assert confirmed(pair.one)


def test_the_entries_of_an_earlier_run_are_confirmed_by_sending_them_again(pair: Pair) -> None:
    one = pair.one
    assert not confirmed(one, inherited=True)
    keys = one.port.confirmations.to_resend("s2")
    assert keys == ["stations/s1"]
    one.tick(lambda port: port.resend("s2", keys))
    assert not confirmed(one, inherited=True) and one.port.confirmations.to_resend("s2") == []
    pair.settle()
    assert confirmed(one, inherited=True)


@pytest.mark.parametrize(("incomplete", "is_new"), [((), False), (("s1",), False), (("s1", "s2"), True)])
def test_no_restart_rollback_or_timer_ends_a_partial_transfer(incomplete, is_new):
    member = Entry(topic_schema.member_key("phones", "ada"), Version(WALL, 0, "s1", 1), topic_schema.member_value())
    station = Station("s2", [member], WALL, incomplete)
    for step in (station.tick, station.tick, station.roll_back, station.tick):
        state = station.port.state(is_linked=True)
        assert (state.is_incomplete, state.is_new) == (bool(incomplete), is_new)
        assert bool(station.port.status()["faults"]) == (not incomplete), "a missing name is no fault yet"
        station.now += 600 * SECOND
        step()


@pytest.mark.parametrize("incomplete", [(), ("s1",)])
def test_an_incomplete_station_creates_hosts_and_groups_with_low_priority(incomplete):
    station = Station("s2", alive=WALL, incomplete=incomplete)
    values = {"hosts/ann": schema.host_value(ANN), "groups/phones": topic_schema.names_value(())}
    station.tick(lambda port: [port.put(*pair) for pair in values.items()])
    assert [station.disk.entries[key].version.time == 0 for key in values] == [bool(incomplete)] * 2


def test_a_new_station_gets_the_settings_before_it_compares_anything(pair: Pair) -> None:
    one = pair.one
    one.tick(lambda port: port.put(schema.setting_key("presence"), schema.setting_value("on")))
    pair.settle()
    new = StationRecord("s3", 3, 3, "tcp://s3:1", "tcp://s3:2", (generate().public,), ("ab" * 32,))
    one.tick(lambda port: port.put(schema.station_key("s3"), schema.station_value(new)))
    (first,) = [packet for packet in one.taken() if packet.sums]
    one.receive(3, LanAck(first.number))
    assert [entry.key for packet in one.taken() for entry in packet.entries] == [schema.setting_key("presence")]
