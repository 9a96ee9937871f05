"""The control request `declare-fresh`, which lets a stale station accept configuration updates again."""

from __future__ import annotations

from roamcast.middleware.model.config_records import PutAlive
from roamcast.middleware.model.settings import DAY
from roamcast.mss_station.runtime.bootstrap import open_store
from roamcast.mss_station.system.clock import Clock
from roamcast.mss_station.system.control import ask
from roamcast.mss_station.system.files import read_station

UPDATE = {"command": "config set", "key": "settings/window-entries", "text": "7"}


def test_a_stale_station_accepts_updates_once_it_is_declared_fresh(make_group):
    group = make_group(2)
    path = group.path("s1")
    with open_store(path, read_station(path)) as opened:
        opened.store.commit([PutAlive(Clock().wall() - 40 * DAY)])
    station = group.start("s1")
    assert not ask(path, UPDATE)["ok"]
    assert station.status()["configuration"]["stale"]

    assert ask(path, {"command": "declare-fresh"}) == {"ok": True, "was_stale": True}
    assert not station.status()["configuration"]["stale"]
    assert ask(path, UPDATE)["ok"]
    assert ask(path, {"command": "declare-fresh"}) == {"ok": True, "was_stale": False}
