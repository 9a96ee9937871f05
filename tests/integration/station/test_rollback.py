"""A station that starts on a rolled-back store stops, whichever station connects first.

If s1, the rolled-back station, connects first, s2 detects the rollback, raises an alarm and answers `WentBack`. If s2
connects first, s1 detects it from s2's `Link` and stops without an answer. The tests fix the order and try both.
"""

from __future__ import annotations

import shutil
import sqlite3
from contextlib import closing

import pytest

from roamcast.middleware.peer_link.effects import Seen
from roamcast.mss_station import Station, StationStopped
from roamcast.mss_station.errors import StoreWentBack
from roamcast.mss_station.requests.offline import stopped_station
from roamcast.mss_station.store import STORE_NAME
from roamcast.mss_station.system.datadir import PeersSeen


@pytest.fixture(params=["s1", "s2"])
def caller(request):
    """The only station that can connect to the other one after the rollback."""
    return request.param


@pytest.fixture
def restart(caller, closed_endpoint):
    """A function that starts the stopped stations s2 and s1, of which only `caller` can connect. It returns s1."""

    def start(group):
        callee = "s2" if caller == "s1" else "s1"
        with (group.path(callee) / "station.toml").open("a") as file:
            file.write(f'\n[routes]\n{caller} = "{closed_endpoint}"\n')
        group.start("s2")
        return group.start("s1")

    return start


def stop_all(group):
    for running in group.running.values():
        running.stop()


def has_alarm(running):
    return "notice.peer_store_went_back" in running.status()["counters"]


def test_a_rolled_back_store_stops_the_station_with_the_remedy(make_group, until, caller, restart):
    group = make_group(2)
    ann = group.enrol("ann")
    shutil.copytree(group.path("s1"), group.path("old"))
    group.start("s1")
    second = group.start("s2")
    host = group.host(ann, 1)
    host.attach()
    host.broadcast(1, b"one")
    until(lambda: second.status()["streams"][0]["stored"] == 3)
    stop_all(group)
    shutil.rmtree(group.path("s1"))
    shutil.copytree(group.path("old"), group.path("s1"))

    error = restart(group).join()
    assert isinstance(error, StoreWentBack) and "newer directory" in str(error) and "newer copy" in str(error)
    assert has_alarm(group.running["s2"]) == (caller == "s1")
    with pytest.raises(StoreWentBack, match="is marked as rolled back"), stopped_station(group.path("s1")):
        pytest.fail("an old copy was opened for a change")

    group.running["s2"].stop()
    marker = group.path("s1") / "went-back"
    with pytest.raises(StoreWentBack, match=f"remove {marker}"), Station(group.path("s1")) as station:
        station.run()  # the store would look newer now, because the first start incremented the start count
    marker.unlink()
    assert group.start("s1").status()


def test_a_copied_directory_is_detected_by_its_start_count_alone(make_group, caller, restart):
    group = make_group(2)
    PeersSeen(group.path("s2")).remember(1, Seen(5, 1))
    assert isinstance(restart(group).join(), StoreWentBack)
    assert has_alarm(group.running["s2"]) == (caller == "s1")


def test_a_station_whose_mail_was_rolled_back_stops(make_group, until, caller, restart):
    """Its log entries and start count are current, so only station mail reveals the rollback."""
    group = make_group(2)
    first, second = (group.start(name) for name in group.names)
    until(lambda: first.link("s2")["linked"] and second.link("s1")["linked"])
    for sender, receiver, name in ((first, second, "s2"), (second, first, "s1")):
        sender.station.send(name, b"mail")
        mail = receiver.station.receive(20)
        assert mail.body == b"mail"
        mail.ack()
    stop_all(group)
    with closing(sqlite3.connect(group.path("s1") / STORE_NAME)) as store, store:
        for (table,) in store.execute("SELECT name FROM sqlite_master WHERE name LIKE 'mail_%'").fetchall():
            store.execute(f"DELETE FROM {table}")
            store.execute("UPDATE row_count SET count = 0 WHERE name = ?", (table,))

    again = restart(group)
    error = again.join()
    assert isinstance(error, StoreWentBack) and "mail 0" in str(error) and "mss-station recover DIR" in str(error)
    assert has_alarm(group.running["s2"]) == (caller == "s1")
    with pytest.raises(StationStopped):
        again.station.send("s2", b"would have the number of another one")
    assert group.running["s2"].station.receive(0) is None
