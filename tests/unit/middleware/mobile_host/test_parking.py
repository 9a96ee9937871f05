"""Parked events keep their content and their stored form, within fixed limits."""

from __future__ import annotations

from dataclasses import replace

import cbor2
import pytest

from roamcast.middleware.mobile_host.effect_buffer import EffectBuffer
from roamcast.middleware.mobile_host.effects import Delivered, Discontinuity, StateLost, SubscriptionEnded
from roamcast.middleware.mobile_host.parking import Parking
from roamcast.middleware.mobile_host.state import AgentImage, NewIncarnation, from_plain, to_plain
from roamcast.middleware.model.rows import Kind

MESSAGE = Delivered(1, (2, 3), "bob", 4, 5, Kind.TOPIC, False, b"rain", "weather", 6, True, (7, 8))


class Run:
    """One run of an agent's parking, on a state that was compacted at the start."""

    def __init__(self, earlier=None):
        self.image = AgentImage()
        if earlier is not None:
            earlier.save()
            for fact in earlier.image.snapshot():
                self.image.apply(fact)
        self.effects = EffectBuffer(self.image)
        self.parking = Parking(self.image, self.effects)

    def save(self):
        stored = [cbor2.loads(cbor2.dumps(to_plain(fact))) for save in self.effects.flush(0) for fact in save.facts]
        for plain in stored:
            self.image.apply(from_plain(plain))
        return stored


@pytest.mark.parametrize(
    ("event", "stored"),
    [
        (MESSAGE, [0, [2, 3], "bob", 4, 5, 8, False, b"rain", "weather", 6, True, [7, 8]]),
        (Discontinuity(1), [1]),
        (StateLost(1), [2]),
        (SubscriptionEnded(1, (2, 3), "weather"), [3, [2, 3], "weather"]),
    ],
)
def test_an_event_is_stored_restored_and_released(event, stored):
    first = Run()
    first.parking.park(event)
    assert first.save() == [[12, 1, stored]]
    second = Run(first)
    assert repr(second.parking.take()) == repr(replace(event, token=-1))
    second.parking.release(-1)
    assert second.save() == [[13, 1]]
    assert Run(second).parking.take() is None


def test_events_of_several_runs_and_incarnations_keep_their_order():
    run = Run()
    for body in (b"1", b"2", b"3"):
        run.parking.park(replace(MESSAGE, body=body))
        run.effects.save(NewIncarnation(int(body), 1, True))
        run = Run(run)
    assert [(event.token, event.body) for event in iter(run.parking.take, None)] == [(-3, b"1"), (-2, b"2"), (-1, b"3")]


@pytest.mark.parametrize(("size", "room"), [(0, 1_000), (256 << 10, 32)])
def test_the_limits_include_events_of_earlier_runs(size, room):
    message = replace(MESSAGE, body=bytes(size))
    first = Run()
    for token in range(1, room + 1):
        assert not first.parking.is_full
        first.parking.park(replace(message, token=token))
    assert first.parking.is_full
    second = Run(first)
    assert second.parking.is_full
    second.parking.release(-1)
    assert not second.parking.is_full
