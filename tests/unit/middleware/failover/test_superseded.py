"""A name that two stations have enrolled, so that one of its two numbers loses."""

from __future__ import annotations

from unittest.mock import patch

import pytest

from roamcast.middleware.model.settings import SECOND
from roamcast.middleware.model.writes import HostEntry
from tests.unit.calls import counting_lines
from tests.unit.middleware.failover.group import COLLECTED

WINNER = 2 << 32 | 99


@pytest.mark.parametrize("slot", [2, 3], ids=["unaware of the loser", "aware of it"])
@pytest.mark.parametrize("sent", [[], ["earlier"]], ids=["silent", "has sent"])
def test_the_token_of_a_losing_number_skips_no_message_of_the_winner(net, sent, slot):
    office, near, ada = net.attach(office=2, near=1, ada=1)
    for body in sent:
        ada.send(body, "office")
    del net.cores[2].station.names[ada.number]
    net.tick(2, lambda core: core.enrol(WINNER, "ada"))
    office.send("for the winner", "ada")
    near.send("for the loser", "ada")  # station 1 has the log entries of station 2, but not yet its configuration
    net.run(SECOND)
    assert ada.got == ["for the loser"] and office.receipts == {1: "stored"}
    ada.suspend()
    net.kill(1)
    net.tick(3, lambda core: (core.revoke(ada.number), core.learn_host(WINNER, "ada")))
    ada.number = WINNER
    ada.boot(slot)
    net.run(COLLECTED)
    assert ada.got == ["for the loser", "StateLost", "for the winner"]
    ada.send("later", "office")
    assert office.got == [*sent, "later"]


def test_numbers_that_become_nameless_after_the_first_search_are_found(net):
    (ada,) = net.attach(ada=1)
    nameless, station = net.cores[2].sessions.nameless, net.cores[2].station
    assert not nameless.has_incarnation(station.hosts[ada.number].incarnation)
    net.tick(2, lambda core: core.learn_host(WINNER, "ada"))
    assert nameless.has_incarnation(station.hosts[ada.number].incarnation)
    with patch.object(net.cores[2], "learn_host"):  # the name does not reach this station
        (bob,) = net.attach(bob=1)
    assert nameless.has_incarnation(station.hosts[bob.number].incarnation)
    net.tick(2, lambda core: core.learn_host(bob.number, "bob"))
    assert not nameless.has_incarnation(station.hosts[bob.number].incarnation)


def test_a_host_that_fails_over_causes_no_visit_of_every_host(net):
    first, second, third = hosts = net.attach(first=1, second=1, third=1)
    for host in hosts:
        host.suspend()
    net.kill(1)

    def fail_over(host) -> int:
        net.run(COLLECTED)
        with counting_lines() as lines:
            host.boot(2)
        assert host.station == 2
        return lines.count

    fail_over(first)
    few = fail_over(second)
    for number in range(3 << 32, (3 << 32) + 10_000):
        net.cores[2].learn_host(number, str(number))
        net.cores[2].station.hosts[number] = HostEntry(number, number, (0, 3, 1), False)
    assert fail_over(third) < few + 5_000


def test_a_host_whose_name_has_not_arrived_keeps_its_backlog(net):
    office, ada = net.attach(office=2, ada=1)
    ada.suspend()
    office.send("waits", "ada")
    for core in net.cores.values():
        del core.station.names[ada.number], core.station.numbers["ada"]
    net.run(3 * COLLECTED)
    for slot in net.cores:
        net.tick(slot, lambda core: core.learn_host(ada.number, "ada"))
    ada.boot(1)
    assert ada.got == ["waits"]
