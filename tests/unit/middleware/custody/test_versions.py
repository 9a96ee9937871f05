"""A HELLO below the lowest admitted version is refused with the upgrade step, and all stations know hosts' versions."""

from __future__ import annotations

from copy import deepcopy
from dataclasses import replace

import pytest

from roamcast.middleware.model.effects import Persist
from roamcast.middleware.model.host_frames import PACKS_VERSION, PROBE_VERSION, NoSession, Refused, Stale, Welcome
from roamcast.middleware.model.settings import SECOND
from tests.unit.middleware.conftest import record_ticks


def answers_without_effect(net, host, slot, **changes):
    """Send a HELLO from a copy of the host's state, check that it changes nothing, and return the answers."""
    other = deepcopy(host, {id(net): net})
    before = net.cores[1].status()["attached"]
    ticks = record_ticks(net)
    net.sent.clear()
    other.hello(slot, **changes)
    net.deliver()
    assert not [effect for effects in ticks for effect in effects if isinstance(effect, Persist)]
    assert net.sent == [] and not net.cores[slot].admission.attempts
    assert net.cores[1].status()["attached"] == before
    return other.received


@pytest.mark.parametrize("slot", [1, 2], ids=["its station", "another station"])
@pytest.mark.parametrize("minor", range(7))
def test_an_older_agent_is_refused_with_the_upgrade_step(net, pair, minor, slot):
    a, b = pair
    (answer,) = answers_without_effect(net, a, slot, version=(1, minor), token=None)
    assert isinstance(answer, Refused) and answer.code == "version"
    assert f"the agent of a offers host link 1.{minor}" in answer.text and "requires 1.7" in answer.text
    assert "upgrade the agent to Roamcast 0.6.0 or later" in answer.text
    b.write(b"m")
    assert a.got == [b"m"], "the open session continues"
    assert a.attach(slot).epoch == 2, "the refused attempt has not used up its epoch"


def test_an_older_agent_binds_no_device_and_gets_its_backlog_after_the_upgrade(net, pair):
    c = net.enrol("c")
    pair[0].write(b"waiting", to="c")
    assert [answer.code for answer in answers_without_effect(net, c, 1, version=(1, 6))] == ["version"]
    c.arrive(1)
    assert c.got == [b"waiting"]


def test_the_probe_of_a_bridge_learns_the_highest_epoch(net, pair):
    a, _ = pair
    probe = {"version": (1, 1), "epoch": 0, "token": None}
    assert probe["version"] == PROBE_VERSION, "running bridges send this version"
    assert answers_without_effect(net, a, 1, **probe) == [Stale(a.epoch)]
    assert answers_without_effect(net, a, 1, **probe, incarnation=77, last_epoch=0) == [Stale(0)]


def test_the_probe_of_a_bridge_learns_that_the_group_never_had_a_slot(net, pair):
    (answer,) = answers_without_effect(net, pair[0], 1, version=(1, 1), epoch=0, token=None, last=4)
    assert isinstance(answer, Refused) and answer.code == "bad-last"


# ---- a rise of the lowest version ----

OLD = (1, 7)


def require(net, version):
    net.settings = replace(net.settings, lowest_version=version)
    for slot in net.slots:
        net.tick(slot, lambda core: core.configure(net.settings))


def test_a_rise_ends_all_sessions_and_readmits_only_the_newer_agents(net, pair):
    new, old = pair
    old.attach(2, version=OLD)
    require(net, PACKS_VERSION)
    assert new.frames(NoSession) and old.frames(NoSession)
    new.arrive(1)
    new.write(b"waiting", to=old.name)
    (answer,) = old.hello(2, version=OLD)
    assert answer.code == "version" and "upgrade the agent to Roamcast 0.7.0 or later" in answer.text
    old.arrive(1)
    assert old.got == [b"waiting"]


def test_a_rise_refuses_an_older_agent_that_waits_for_its_handoff(net, pair):
    new, old = pair
    assert new.hello(2) == old.hello(3, version=OLD) == []
    require(net, PACKS_VERSION)
    net.deliver()
    assert [frame.code for frame in old.frames(Refused)] == ["version"] and not old.frames(Welcome)
    assert new.frames(Welcome)


def test_other_changes_of_the_settings_end_no_session(net, pair):
    require(net, net.settings.lowest_version)
    assert not any(host.frames(NoSession) for host in pair)


# ---- the last known version of a host ----


def known(net, host):
    """Return the minor versions that the stations have stored."""
    net.run(net.settings.collect_interval + SECOND)
    return {net.disks[slot].host_states[host.number].minor_version for slot in net.slots}


def visit(host, slot, version):
    host.attach(slot, version=version)
    host.ack()
    host.cut()


def test_every_station_stores_the_version_of_the_newest_session(net):
    host = net.enrol("c")
    assert known(net, host) == {0}
    for slot, minor in ((1, 7), (2, 8), (2, 7), (1, 9)):
        visit(host, slot, (1, minor))
        assert known(net, host) == {minor}


def test_a_new_device_has_its_own_version(net, pair):
    host = pair[0]
    assert known(net, host) == {8}
    host.renew()
    visit(host, 2, OLD)
    assert known(net, host) == {7}


def test_a_crash_before_a_session_is_published_keeps_the_last_known_version(net, pair):
    host = pair[0]
    assert known(net, host) == {8}
    visit(host, 1, PACKS_VERSION)
    net.restart(1)
    assert known(net, host) == {8}


def test_a_new_version_costs_no_entry_and_no_commit(make_net):
    def cost(version):
        net = make_net()
        host = net.enrol("c")
        visit(host, 1, OLD)
        known(net, host)
        ticks = record_ticks(net)
        visit(host, 1, version)
        assert known(net, host) == {version[1]}
        commits = sum(any(isinstance(effect, Persist) for effect in effects) for effects in ticks)
        return commits, net.cores[1].station.table.last_position

    assert cost(PACKS_VERSION) == cost(OLD)
