"""The live service of a station whose clock is wrong, was set, or advanced while the machine slept."""

from __future__ import annotations

from dataclasses import replace

import pytest

from roamcast.middleware.live.skew import SAMPLE_TIMEOUT
from roamcast.middleware.model.host_frames import LiveRefused
from roamcast.middleware.model.settings import MS, SECOND
from roamcast.middleware.model.station_frames import DataBatch, LiveCast
from tests.mutation.harness import use_mutants
from tests.unit.middleware.live.held_back import counts, hold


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


def step_clock(net, slot, skew):
    """Set the station's clock to `skew` ahead of the true time, and let the station run a tick."""
    net.skews[slot] = skew
    net.tick(slot, lambda core: None)


def set_clock_wrong(net, slot, skew):
    """Step the station's clock, and let its peers report the difference."""
    step_clock(net, slot, skew)
    for peer in {1, 2, 3} - {slot}:
        net.tick(slot, lambda core, peer=peer: core.peer_clock(peer, -skew))


STEPS = pytest.mark.parametrize(
    "skews",
    [[-200 * MS], [-3_600 * SECOND], [3_600 * SECOND], [3_600 * SECOND, -SECOND], [-SECOND, -2 * SECOND]],
    ids=["back a little", "back", "forward", "forward and back", "back twice"],
)


@pytest.mark.rules()
@STEPS
def test_an_entry_follows_the_live_messages_from_before_a_clock_step(net, live_trio, skews):
    """b receives x, and answers after its station's clock has been set. At c, x does not follow the answer."""
    a, b, c = live_trio
    hold(net, LiveCast, 1, 3)
    a.live(b"x")
    net.deliver()
    assert b.got == [b"*x"]
    for skew in skews:
        step_clock(net, 2, skew)
    b.send(b"row")
    net.deliver()
    net.release()
    assert c.got == [b"row"] and counts(net, 3) == {"overtaken": 1}


@pytest.mark.rules("live_step")
@STEPS
def test_an_entry_retransmitted_after_a_clock_step_follows_its_live_predecessors(net, live_trio, skews):
    a, b, c = live_trio
    hold(net, LiveCast, 1, 3)
    a.live(b"x")
    net.deliver()
    hold(net, DataBatch, 2)
    b.send(b"row")
    net.deliver()
    net.held = [flight for flight in net.held if isinstance(flight[2], LiveCast)]
    net.hold = lambda source, target, frame: False
    for skew in skews:
        step_clock(net, 2, skew)
    net.run(300 * MS)
    assert c.got == [b"row"]
    net.release()
    assert c.got == [b"row"] and counts(net, 3) == {"overtaken": 1}


@pytest.mark.rules()
@STEPS
def test_a_handoff_after_a_clock_step_repeats_no_live_message(net, live_trio, skews):
    a, b, _ = live_trio
    hold(net, LiveCast, 1, 3)
    a.live(b"x")
    net.deliver()
    for skew in skews:
        step_clock(net, 2, skew)
    b.attach(3)
    net.release()
    assert b.got == [b"*x"] and counts(net, 3) == {"overtaken": 1}


@pytest.mark.rules("live_unheld")
def test_a_station_holds_its_horizon_after_a_step_back(net, live_trio):
    test_a_handoff_after_a_clock_step_repeats_no_live_message(net, live_trio, [-200 * MS])


@pytest.mark.rules("live_wrong_clock")
@pytest.mark.parametrize("skew", [-3_600 * SECOND, 3_600 * SECOND])
def test_a_station_with_a_wrong_clock_passes_on_the_live_past_of_an_arriving_host(net, live_trio, skew):
    """b receives x at 2, moves to 1, whose clock is wrong, and answers. At c, x does not follow the answer."""
    _, b, c = live_trio
    set_clock_wrong(net, 1, skew)
    d = net.enrol("d", 2)
    d.arrive(2)
    net.run(2 * SECOND)
    hold(net, LiveCast, 2, 3)
    d.live(b"x")
    net.deliver()
    assert b.got == [b"*x"]
    b.attach(1)
    b.send(b"row")
    net.deliver()
    net.release()
    assert c.got == [b"row"] and counts(net, 3) == {"overtaken": 1}


@pytest.mark.rules("live_wrong_clock", live_delta=1_500 * MS)
def test_a_station_with_a_fast_clock_passes_on_the_tags_of_entries_that_it_repairs(net, live_trio):
    """Station 3 gets the entry of 1 only from 2, by whose clock the tag has expired."""
    a, b, c = live_trio
    set_clock_wrong(net, 2, 3_600 * SECOND)
    net.run(2 * SECOND)
    hold(net, object, 1, 3)
    a.live(b"x")
    a.send(b"row")
    net.deliver()
    b.send(b"answer")
    net.run(SECOND)
    assert c.got == [b"row", b"answer"]
    net.held = [flight for flight in net.held if isinstance(flight[2], LiveCast)]
    net.release()
    assert c.got == [b"row", b"answer"] and counts(net, 3) == {"overtaken": 1}


@pytest.mark.rules()
@STEPS
def test_entries_have_no_tags_once_the_past_before_a_clock_step_has_expired(net, live_trio, skews):
    a, b, c = live_trio
    a.live(b"x")
    net.deliver()
    for skew in skews:
        step_clock(net, 2, skew)
    net.run(2 * SECOND)
    b.send(b"row")
    net.deliver()
    assert c.got == [b"*x", b"row"] and net.frames(DataBatch)[-1].live == ()
