"""A message that expires during the write before its delivery is skipped."""

from __future__ import annotations

import pytest

from roamcast.mh_agent import clock
from roamcast.middleware.model.host_frames import Msg
from roamcast.middleware.model.rows import Item, Kind
from roamcast.middleware.model.settings import SECOND
from tests.unit.mh_agent.stores import Store
from tests.unit.mh_agent.token_sessions import NOON


@pytest.mark.parametrize("acknowledge", ["auto", "manual"])
@pytest.mark.parametrize("limit", [1, 9])
def test_a_slow_write_delivers_no_expired_message(make_agent, station, monkeypatch, acknowledge, limit):
    store, now = Store(), clock.now
    agent = make_agent(state=store, acknowledge=acknowledge)
    station.welcome(reading=NOON, lifetimes=True)
    items = [
        (n, Item(2, n, "bob", 7, n, Kind.BROADCAST, b"%d" % n, time=NOON, expires=NOON + ttl * SECOND))
        for n, ttl in enumerate([100, 900, 100], 1)
    ]
    station.send(Msg(0, 3, tuple(items)))
    assert agent.wait_for(lambda: agent.status["in_hand"] == 3, 60)
    store.append = lambda data: monkeypatch.setattr(clock, "now", lambda: now() + 101 * SECOND)
    events = agent.receive_many(limit, 0)
    assert [event.body for event in events] == [b"2"]
    events[0].ack()
    assert agent.receive(0) is None
    assert agent.status["unacknowledged"] == 0
