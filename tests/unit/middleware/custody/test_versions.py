"""A HELLO below the current host link is refused with the upgrade step, but the bridge's probe is answered."""

from __future__ import annotations

from copy import deepcopy

import pytest

from roamcast.middleware.model.effects import Persist
from roamcast.middleware.model.host_frames import PROBE_VERSION, Refused, Stale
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
    assert f"offers host link 1.{minor}" in answer.text and "requires 1.7" in answer.text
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
