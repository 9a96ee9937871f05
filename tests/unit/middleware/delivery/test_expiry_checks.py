"""A station that may lag expires a host only after a check, because a peer may have a higher limit."""

from __future__ import annotations

from dataclasses import replace

import pytest

from roamcast.middleware.model.catch_up import CatchUpState
from roamcast.middleware.model.settings import MS, SECOND
from roamcast.middleware.station.core import StationCore
from tests.unit.middleware.conftest import Net
from tests.unit.middleware.custody.on_topics import configure, subscribe


class CheckingNet(Net):
    """Stations whose checks begin at once, and end when the test says so."""

    checks = 0

    def tick(self, slot, *calls, **options):
        effects = super().tick(slot, *calls, **options)
        self.checks += self.cores[slot].begin_denial_check()
        return effects


def over_the_limit(count=1):
    """Return two stations, of which the first has begun a check for `count` absent hosts."""
    net = CheckingNet(1, 2, away_max=10 * SECOND, clock_settle=0)
    net.tick(1, lambda core: core.set_catch_up(CatchUpState(has_peers=True, may_lag=True)))
    sender = net.enrol("sender")
    sender.arrive(1)
    for number in range(count):
        sender.write(b"x" * 200, to=net.enrol(f"h{number}").name)
    net.run(90 * SECOND)
    return net


def expired(net):
    return sum(state.has_expired for state in net.disks[1].host_states.values())


def end_check(net):
    net.tick(1, StationCore.end_denial_check)
    net.run(100 * MS)


@pytest.mark.parametrize("is_raised", [False, True])
def test_the_limit_after_the_check_decides(is_raised):
    net = over_the_limit()
    assert expired(net) == 0
    if is_raised:
        net.cores[1].configure(replace(net.settings, away_max=1_000 * SECOND))
    end_check(net)
    assert expired(net) == (0 if is_raised else 1)


def test_many_hosts_share_two_checks_and_wait_for_no_further_collection():
    net = over_the_limit(100)
    end_check(net)
    assert 0 < expired(net) < 100
    end_check(net)
    assert expired(net) == 100


def test_a_check_does_not_cover_a_later_excess():
    net = over_the_limit()
    net.hosts["sender"].arrive(1)
    net.hosts["sender"].write(b"x" * 200, to=net.enrol("later").name)
    net.run(90 * SECOND)
    end_check(net)
    assert expired(net) == 1
    end_check(net)
    assert expired(net) == 2


def test_denials_that_come_and_go_do_not_restart_the_check():
    net = over_the_limit()
    sender = net.hosts["sender"]
    configure(net)
    sender.arrive(1)
    subscribe(net, sender)
    for denied in ([sender], [], [sender]):
        configure(net, 1, deny=denied)
    assert net.checks == 1
    end_check(net)
    assert expired(net) == 1
