"""A name that two stations have enrolled, so that one of its two numbers loses."""

from __future__ import annotations

import pytest

from roamcast.middleware.model.settings import SECOND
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
