"""A new state of a host inherits its subscriptions with their waiting messages, and can list them."""

from __future__ import annotations

import json
from copy import deepcopy

import pytest

from roamcast.middleware.mobile_host.core import AgentCore
from roamcast.middleware.mobile_host.state import AgentImage
from roamcast.middleware.model.host_frames import Ack, Ping, Pong
from roamcast.middleware.model.host_state import HostProgress, HostState, pack_state, unpack_progress, unpack_state
from roamcast.middleware.model.settings import SECOND
from tests.unit.middleware.custody.on_topics import configure
from tests.unit.middleware.failover.group import COLLECTED, PROMISED, either, entries, nothing


def reinstall(net, device, slot, *, disk=None, ephemeral=False):
    device.suspend()
    device.disk, device.is_ephemeral, device.acknowledges = disk or AgentImage(), ephemeral, True
    device.deliveries, device.reach = [], {slot}
    device.boot(slot)
    net.wait_for(lambda: device.station == slot, 4 * PROMISED)


def listed(net, device):
    queries = []
    device.do(lambda core: queries.append(AgentCore.list_subscriptions(core)))
    net.wait_for(lambda: device.core.session.listing.answer(*queries) is not None, 4 * PROMISED)
    return device.core.session.listing.answer(*queries)


def away_subscriber(net):
    phone, office = net.attach(phone=1, office=3)
    phone.subscribe()
    net.run(COLLECTED)
    phone.suspend()
    office.publish("waiting")
    return phone, office


@pytest.mark.rules("nothing_inherited")
@pytest.mark.parametrize("fails_over", [False, True])
def test_a_new_device_gets_the_waiting_messages_and_can_unsubscribe(net, fails_over):
    phone, office = away_subscriber(net)
    net.run(COLLECTED)
    if fails_over:
        net.kill(1)
    reinstall(net, phone, 2)
    assert listed(net, phone) == ["t"]
    office.publish("later")
    net.run(PROMISED)
    phone.unsubscribe()
    phone.subscribe("u")
    assert listed(net, phone) == ["u"]
    office.publish("too late")
    net.run(PROMISED)
    assert phone.got == ["StateLost", "waiting", "later", "-t", "+u"]


@pytest.mark.parametrize(("restarts", "next_station"), [(True, 1), (True, 2), (False, 2)])
def test_a_rolled_back_state_inherits_although_its_station_fails_in_the_middle_of_the_join(net, restarts, next_station):
    office, phone = net.attach(office=1, phone=3)
    office.subscribe()
    net.run(COLLECTED)
    backup = deepcopy(office.disk)
    office.send("forgotten", to="phone")
    office.suspend()
    phone.publish("waiting")
    office.misses = (Ack, Ping)
    reinstall(net, office, 1, disk=backup)
    assert any(record.join for record in net.cores[1].station.records_of(office.number))
    office.reach = set()
    net.kill(1)
    if restarts:
        net.start(1)
    office.misses = ()
    office.move(next_station)
    net.wait_for(lambda: office.station == next_station, 4 * PROMISED)
    phone.publish("later")
    net.run(PROMISED)
    assert office.got == ["StateLost", "waiting", "later"]


@pytest.mark.rules("inherited_from_floor", "inherited_from_last_sub")
def test_an_unacknowledged_subscription_still_begins_at_its_first_sub(net):
    phone, office = net.attach(phone=1, office=3)
    phone.acknowledges = office.acknowledges = False
    office.subscribe()  # so that the stations keep all messages
    office.send("holds the floor", to="phone")
    office.publish("too early")
    phone.subscribe()
    office.publish("waiting")
    phone.subscribe()
    net.run(COLLECTED)
    reinstall(net, phone, 2)
    office.acknowledge()
    net.drain()
    assert phone.got == ["StateLost", "holds the floor", "waiting"]


def test_nothing_stays_in_the_backlog_for_an_idle_heir_of_an_unacknowledged_subscription(net):
    (phone,) = net.attach(phone=1)
    phone.acknowledges = False
    phone.subscribe()
    reinstall(net, phone, 1)
    net.drain()
    assert (listed(net, phone), net.kept()) == (["t"], {})


def test_a_subscription_that_was_cancelled_or_revoked_is_not_inherited(net):
    phone, office = away_subscriber(net)
    phone.acknowledges = False
    phone.boot(1)
    phone.subscribe("u")
    phone.unsubscribe("u")
    phone.suspend()
    configure(net, deny=[phone])
    net.run(PROMISED)
    reinstall(net, phone, 2)
    office.publish("cancelled", "u")
    assert (listed(net, phone), phone.got) == ([], ["StateLost"])


def test_an_inherited_subscription_ends_with_its_permission(net):
    phone, office = away_subscriber(net)
    reinstall(net, phone, 2)
    configure(net, deny=[phone])
    net.run(PROMISED)
    office.publish("forbidden")
    assert (listed(net, phone), phone.got) == ([], ["StateLost", "waiting", "SubscriptionEnded"])


def test_a_new_device_of_an_expired_host_keeps_the_subscriptions_without_their_messages(make_net):
    net = make_net(1, 2, 3, away_max=40 * SECOND, clock_settle=0)
    phone, office = away_subscriber(net)
    net.run(4 * COLLECTED)
    reinstall(net, phone, 2)
    office.publish("later")
    phone.move(1)
    net.drain()
    assert (listed(net, phone), phone.got) == (["t"], ["StateLost", "Discontinuity", "later"])


@pytest.mark.rules("stateless_runs_inherit")
def test_an_agent_without_a_state_passes_on_to_another_only_what_it_has_inherited(net):
    phone, _ = away_subscriber(net)
    reinstall(net, phone, 1, ephemeral=True)
    assert (listed(net, phone), phone.got) == (["t"], ["StateLost", "waiting"])
    phone.subscribe("u")
    reinstall(net, phone, 1, ephemeral=True)
    assert listed(net, phone) == ["t"]
    phone.subscribe("u")
    reinstall(net, phone, 1)
    assert listed(net, phone) == ["t", "u"]


def test_the_list_is_true_while_the_join_waits_for_its_second_copy(net):
    phone, _ = away_subscriber(net)
    net.lose = entries(of=1)
    phone.misses = (Ack,)
    reinstall(net, phone, 1)
    assert listed(net, phone) == ["t"]
    assert not net.cores[1].station.is_current(next(iter(net.cores[1].station.channels.values())).host_id)


def test_a_query_is_repeated_in_the_next_session(net):
    phone, _ = away_subscriber(net)
    phone.boot(1)
    phone.misses = (Pong,)
    phone.do(AgentCore.list_subscriptions)
    assert phone.core.session.listing.answer(1) is None
    phone.misses = ()
    phone.move(2)
    assert phone.core.session.listing.answer(1) == ["t"]


@pytest.mark.rules("first_join_lists")
def test_stations_agree_if_two_joins_of_one_device_list_different_subscriptions(net):
    """Station 1 lacks the old device's last SUB, and fails with the first JOIN entry. Station 2 writes the second."""
    phone, office = net.attach(phone=1, office=3)
    phone.subscribe()
    phone.move(2)
    net.run(COLLECTED)
    net.lose = either(entries(of=1), entries(to=1))
    phone.subscribe("u")
    reinstall(net, phone, 1)
    assert listed(net, phone) == ["t"]
    net.kill(1)
    phone.move(2)
    net.wait_for(lambda: phone.station == 2, 4 * PROMISED)
    before = listed(net, phone)
    net.lose = nothing
    net.start(1)
    net.run(COLLECTED)
    phone.move(1)
    office.publish("later", "u")
    net.drain()
    assert before == listed(net, phone) == ["t", "u"]
    assert phone.got[-1] == "later"


def test_the_count_of_rekeys_that_release_0_6_0_stored_is_ignored():
    state = HostState(7, lossy=(2,))
    *fields, _, lossy = json.loads(pack_state(state))
    assert unpack_state(json.dumps([*fields, 3, lossy]).encode()) == state
    heir = 0x48454952_0000002A
    entry = json.dumps([[7, heir, [], 0, 0, False, 0, [], 0, [], [], [], 3, [9, 1, 5]]]).encode()
    assert unpack_progress(entry) == [HostProgress(7, heir, inherited=(9, 1, 5))]
