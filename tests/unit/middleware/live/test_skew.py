"""The live service of a station whose clock is wrong, was set, or advanced while the machine slept."""

from __future__ import annotations

from dataclasses import replace

import pytest

from roamcast.middleware.live.skew import SAMPLE_TIMEOUT
from roamcast.middleware.model.host_frames import LiveRefused
from roamcast.middleware.model.settings import MS, SECOND
from tests.mutation.harness import use_mutants


@pytest.mark.rules()
def test_a_wrong_clock_stops_only_the_live_service(net, live_trio):
    a, b, c = live_trio
    for peer in (2, 3):
        net.tick(1, lambda core, slot=peer: core.peer_clock(slot, 90 * MS))
    (refused,) = a.live(b"x")
    assert isinstance(refused, LiveRefused) and refused.code == "clock" and "90 ms behind" in refused.text
    b.live(b"y")
    a.send(b"row")
    net.deliver()
    assert a.got == [b"row"] and c.got == [b"*y", b"row"] and "live-refused" in net.rejected()
    assert "90 ms" in net.cores[1].status()["live_refused"]
    net.tick(1, lambda core: core.peer_clock(3, 10 * MS))
    net.run(SECOND)
    a.live(b"z")
    net.deliver()
    assert c.got[-1] == b"*z" and "live-resumed" in net.rejected()


@pytest.mark.rules()
@pytest.mark.parametrize(("mutants", "got"), [((), [b"row", b"*z"]), (("live_frozen",), [b"row"])])
def test_a_step_of_the_local_clock_and_its_correction_take_effect_at_once(net, live_trio, mutants, got):
    """The station notices both steps by itself, and then restarts the service with the usual pause."""
    a, _, c = live_trio
    use_mutants(mutants)
    for peer in (2, 3):
        net.tick(1, lambda core, slot=peer: core.peer_clock(slot, 0))
    net.skews[1] = 3_600 * SECOND
    (refused,) = a.live(b"x")
    assert isinstance(refused, LiveRefused) and refused.code == "clock" and "jumped ahead by 3600000" in refused.text
    for peer in (2, 3):
        net.tick(1, lambda core, slot=peer: core.peer_clock(slot, -3_600 * SECOND))
    (refused,) = a.live(b"x")
    assert refused.code == "clock" and "3600000 ms ahead" in refused.text and "live-refused" in net.rejected()
    a.send(b"row")
    net.run(SECOND)
    net.skews[1] = 0
    assert mutants or a.live(b"y")[-1].code == "quiet"
    net.run(SECOND)
    a.live(b"z")
    net.deliver()
    assert c.got == got


@pytest.mark.rules()
@pytest.mark.parametrize("asked", [(2, 3), ()])
def test_after_a_sleep_the_clock_is_compared_before_any_alarm(net, live_trio, asked):
    """UTC has gained on the monotonic clock, as after a step. A silent peer is awaited only for a limited time."""
    a, _, _ = live_trio
    for peer in (2, 3):
        net.tick(1, lambda core, slot=peer: core.peer_clock(slot, 0))
    net.skews[1] = 3 * SECOND
    assert a.live(b"x")[-1].code == "clock"
    for peer in asked:
        net.tick(1, lambda core, slot=peer: core.peer_clock(slot, 0))
    if not asked:
        net.run(SAMPLE_TIMEOUT + SECOND)
        net.tick(1, lambda core: core.peer_clock(2, 0))
    assert not {"live-refused", "live-resumed"} & set(net.rejected())
    net.run(SECOND)
    assert a.live(b"y") == [], "taken"


@pytest.mark.rules()
def test_a_short_pause_does_not_add_to_the_measured_skew(net, live_trio):
    a, _, c = live_trio
    for peer in (2, 3):
        net.tick(1, lambda core, slot=peer: core.peer_clock(slot, -30 * MS))
    net.skews[1] = 40 * MS
    a.live(b"x")
    net.deliver()
    assert c.got == [b"*x"] and "live-refused" not in net.rejected()


@pytest.mark.rules()
def test_status_shows_the_pause_after_a_change_of_delta(net, live_trio):
    core = net.cores[1]
    net.run(SECOND)
    net.tick(1, lambda core: None)
    assert core.status()["live_refused"] is None
    net.tick(1, lambda core: core.configure(replace(net.settings, live_delta=2 * SECOND)))
    assert "paused for another 2" in core.status()["live_refused"]
    net.run(3 * SECOND)
    net.tick(1, lambda core: None)
    assert core.status()["live_refused"] is None
