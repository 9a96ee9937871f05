"""A lone message, a batch and a start stay within their budgets, at the station and at the agent."""

from contextlib import ExitStack, closing

import pytest

from roamcast.middleware.model.settings import MS
from roamcast.mss_station.testing import LocalGroup
from tests.unit.costs.budgets import check
from tests.unit.costs.meter import Meter
from tests.unit.costs.stepped import SteppedAgent, SteppedStation, VirtualClock

BODY = bytes(128)
ROUNDS = 10
HOSTS = 50


@pytest.fixture
def group(tmp_path):
    """The directory of one station, which is not running."""
    with closing(LocalGroup(directory=tmp_path, proxies=False)) as group:
        yield group


@pytest.mark.parametrize(("name", "size"), [("a lone message", 1), ("a batch of 20", 20)])
def test_messages(group, clock, meter, name, size):
    group.enrol(["ada", "bob"])
    meters = {"station": meter, "sender": Meter(), "receiver": Meter()}
    with ExitStack() as stack:
        station = SteppedStation(stack, group.stations[0].directory, clock)
        ada, bob = (SteppedAgent(stack, group.credentials[host]) for host in ("ada", "bob"))
        for host in (ada, bob, ada):
            host.attach(station)

        def exchange():
            clock.elapsed += 50 * MS
            station.step()  # the timers
            with meters["sender"].counting():
                receipts = [ada.agent.send("bob", BODY)] if size == 1 else ada.agent.send_many("bob", [BODY] * size)
            station.await_frame()
            with meter.counting():
                station.step()
            ada.await_frame()
            with meters["sender"].counting():
                ada.step()
            bob.await_frame()
            with meters["receiver"].counting():
                bob.step()
                events = [bob.agent.receive(0)] if size == 1 else bob.agent.receive_many(size, 0)
                events[0].ack() if size == 1 else bob.agent.ack(events)
                bob.acknowledge()
            station.await_frame()
            clock.elapsed += 30 * MS
            with meter.counting():
                station.step()
            assert [receipt.state for receipt in receipts] == ["stored"] * size
            assert [event.body for event in events] == [BODY] * size

        for rounds in (1, ROUNDS):  # the first one fills caches
            for _ in range(rounds):
                exchange()
            costs = {f"{side}: {name}": each.take(per=rounds) for side, each in meters.items()}
    check(costs)


def cost_of_restart(meter, start):
    """Return the cost of the third start. The earlier ones import modules, create files and publish changes."""
    for _ in range(2):
        with ExitStack() as stack:
            start(stack)
    with ExitStack() as stack, meter.counting():
        start(stack)
    return meter.take()


def test_start_of_a_station(group, meter, monkeypatch):
    # The cost of this check depends on the number of the machine's mounts.
    monkeypatch.setattr("roamcast.mss_station.station.network_filesystem", lambda path: None)

    def start(stack):
        station = SteppedStation(stack, group.stations[0].directory, VirtualClock())
        station.step()
        assert station.engine.is_linked

    def cost_with_more_hosts(prefix):
        names = [f"{prefix}{i}" for i in range(HOSTS)]
        group.admin.hosts.enrol_many(names, group.directory / prefix)
        group.admin.groups.add("fleet", names)
        return cost_of_restart(meter, start)

    empty, some, more = cost_of_restart(meter, start), cost_with_more_hosts("a"), cost_with_more_hosts("b")
    per_host = {unit: (more[unit] - some[unit]) / HOSTS for unit in empty}
    check({"station: an empty start": empty, "station: a start, for each enrolled host": per_host})


def test_start_of_an_agent(group, clock, meter):
    group.enrol("ada")
    check({"agent: a start": cost_of_restart(meter, lambda stack: SteppedAgent(stack, group.credentials["ada"]))})
