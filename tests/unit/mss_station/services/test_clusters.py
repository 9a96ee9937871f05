"""The cluster status: roles, forwarding gateways, lag and partitions, on a real broadcast state."""

from __future__ import annotations

from dataclasses import replace
from typing import Any
from unittest.mock import Mock

import pytest

from roamcast.middleware.fifo_broadcast.core import FifoEntity
from roamcast.middleware.model.config_records import Entry, Version
from roamcast.middleware.model.message_table import MessageTable
from roamcast.middleware.model.settings import SECOND, Settings
from roamcast.middleware.model.station_frames import Beyond, Claims
from roamcast.middleware.model.view import GroupView, View
from roamcast.middleware.model.writes import DurableState
from roamcast.middleware.station.topology import Topology
from roamcast.mss_station.cli.status_text import cluster_lines
from roamcast.mss_station.config import schema
from roamcast.mss_station.config.registry import ConfigRegistry
from roamcast.mss_station.config.schema import StationRecord
from roamcast.mss_station.services.clusters import ClusterMonitor
from roamcast.mss_station.system.files import StationInfo
from roamcast.mss_station.system.metrics import Metrics
from roamcast.transport.identity.curve import generate

NAMES = {1: "ann", 2: "bay", 3: "cap", 4: "den", 5: "elm"}
KEYS = {slot: generate().public for slot in NAMES}
TWO = "north: ann bay cap / south: bay cap den / standbys: cap"


class Bench:
    """The monitor of one station. No cluster names `elm`, so it belongs to the first."""

    def __init__(self, own: int) -> None:
        self.now = 100 * SECOND
        self.view = View(tuple(NAMES))
        card = StationInfo(NAMES[own], own, "g", 1, "tcp://x:1", "tcp://x:2", KEYS[own], "ab" * 32)
        self.directory = ConfigRegistry(card, {})
        for slot, id in NAMES.items():
            record = StationRecord(id, slot, slot, "tcp://x:1", "tcp://x:2", (KEYS[slot],), ("ab" * 32,))
            self.put(schema.station_key(id), schema.station_value(record))
        table = MessageTable(tuple(NAMES), DurableState())
        self.fifo = FifoEntity(own, self.view, Settings(), table)
        engine = Mock()
        engine.clock.now = lambda: self.now
        engine.core.topology = lambda now: Topology(self.fifo, now)
        self.metrics = Metrics()
        self.monitor = ClusterMonitor(registry=self.directory, engine=engine, metrics=self.metrics)

    def put(self, key: str, value: bytes) -> None:
        self.directory.apply(Entry(key, Version(1, 0, "ann", 7), value))

    def split(self, text: str = TWO) -> None:
        self.put(schema.setting_key("clusters"), schema.setting_value(text))
        self.fifo.set_layout(self.directory.layout())

    def hear(self, *slots: int, stored: int = 0, beyond: Beyond | None = None) -> None:
        """Receive from these stations an acknowledgement of `stored` entries of elm."""
        for slot in slots:
            self.fifo.hear(slot, self.now)
            status_ = ((5, stored),) if stored else ()
            view = GroupView(self.view.members)
            self.fifo.receive_claims(slot, Claims(True, status_, (), (), 0, 9, (), view, beyond), self.now)

    def end(self, *slots: int) -> None:
        self.view = replace(self.view, closed=self.view.closed | dict.fromkeys(slots, (0, ())))
        self.fifo.follow(self.view)

    def status(self) -> Any:
        status_ = self.monitor.status()
        assert status_ is not None
        return status_

    def text(self) -> str:
        return "\n".join(cluster_lines(self.monitor.status()))


def test_a_flat_group_has_no_cluster_status() -> None:
    bench = Bench(1)
    bench.monitor.poll()
    assert bench.monitor.status() is None and bench.text() == ""


@pytest.mark.parametrize(
    ("own", "clusters", "role", "forwards"),
    [
        (1, ["north"], "station", False),
        (2, ["north", "south"], "gateway", True),
        (3, ["north", "south"], "standby", False),
        (4, ["south"], "station", False),
        (5, ["north"], "station", False),
    ],
)
def test_each_station_knows_its_clusters_and_role(own: int, clusters: list[str], role: str, forwards: bool) -> None:
    bench = Bench(own)
    bench.split()
    bench.hear(*(slot for slot in NAMES if slot != own))
    status_ = bench.status()
    assert (status_["own"], status_["role"], status_["forwards"]) == (clusters, role, forwards)
    assert [(one["name"], one["stations"]) for one in status_["clusters"]] == [
        ("north", ["ann", "bay", "cap", "elm"]),
        ("south", ["bay", "cap", "den"]),
    ]
    (joint,) = status_["joints"]
    assert joint == {
        "clusters": ["north", "south"],
        "gateways": ["bay", "cap"],
        "standbys": ["cap"],
        "forwards": "bay",
    }
    assert status_["parted"] == []
    what = "" if role == "station" else f"a {role} "
    assert f"this station is {what}in {' and '.join(clusters)}\n" in bench.text()
    assert "between north and south: bay, cap (standby); bay forwards" in bench.text()


def test_a_takeover_by_a_standby_appears_in_status_and_log() -> None:
    bench = Bench(3)
    bench.split()
    bench.hear(1, 2, 4, 5)
    bench.monitor.poll()
    bench.now += Settings().down_after - SECOND
    bench.hear(1, 4, 5)
    bench.monitor.poll()
    assert "notice.gateway_changed" not in bench.metrics.counters
    bench.now += 2 * SECOND
    bench.monitor.poll()
    status_ = bench.status()
    assert (status_["role"], status_["forwards"], status_["joints"][0]["forwards"]) == ("standby", True, "cap")
    assert "this station is a standby in north and south, and has taken over" in bench.text()
    assert "bay, cap (standby); cap forwards" in bench.text() and "bay is silent" in bench.text()
    assert bench.metrics.counters["notice.gateway_changed"] == 1
    bench.hear(2)
    bench.monitor.poll()
    assert not bench.status()["forwards"] and bench.metrics.counters["notice.gateway_changed"] == 2


def test_remote_forwarders_are_known_through_neighbouring_gateways() -> None:
    bench = Bench(1)
    bench.split("a: ann bay cap / b: bay den elm / c: cap den")
    bench.now += 16 * SECOND

    def forwards() -> dict[str, str | None]:
        return {" ".join(joint["clusters"]): joint["forwards"] for joint in bench.status()["joints"]}

    for down, leader in (((), "den"), ((4,), None)):
        for gateway in (2, 3):
            bench.hear(gateway, beyond=Beyond(bench.fifo.place.mark, (), (), (), down))
        assert forwards() == {"a b": "bay", "a c": "cap", "b c": leader}
        bench.monitor.poll()
    assert "notice.gateway_changed" not in bench.metrics.counters, "only the stations next to it log the change"


def test_nobody_forwards_when_all_gateways_are_silent() -> None:
    bench = Bench(1)
    bench.split()
    bench.hear(2, 3, 5)
    bench.now += 16 * SECOND
    bench.hear(5)
    status_ = bench.status()
    assert status_["joints"][0]["forwards"] is None and status_["parted"] == []
    assert "bay, cap (standby); all are silent, so stations send to each other directly" in bench.text()


def test_lag_is_reported_in_messages() -> None:
    bench = Bench(2)
    bench.split()
    bench.hear(5, stored=7)
    bench.now += 16 * SECOND
    bench.hear(1, stored=7)
    bench.hear(3, 4, stored=5)
    north, south = bench.status()["clusters"]
    assert [(one["station"], one["rows"], one["live"]) for one in north["behind"]] == [
        ("bay", 7, True),
        ("cap", 2, True),
        ("elm", 0, False),
    ]
    assert [(one["station"], one["rows"]) for one in south["behind"]] == [("bay", 7), ("cap", 2), ("den", 2)]
    shown = bench.text()
    assert "south: bay, cap, den; bay is 7 messages behind; cap is 2 messages behind; den is 2 messages behind" in shown
    assert "; elm is silent\n" in shown


def test_stations_beyond_a_gateway_are_reported_as_the_gateway_sees_them() -> None:
    bench = Bench(1)
    bench.split()
    bench.hear(3, 5, stored=9)
    bench.hear(2, stored=9, beyond=Beyond(bench.fifo.place.mark, ((5, 6),), (), (), (4,)))
    (den,) = [one for one in bench.status()["clusters"][1]["behind"] if one["station"] == "den"]
    assert den == {"station": "den", "rows": None, "live": False}
    by_gateway = {one["gateway"]: (one["rows"], one["silent"]) for one in bench.status()["beyond"]}
    assert by_gateway["bay"] == (3, ["den"])
    assert "beyond bay: some stations lack messages, 3 at most; den silent" in bench.text()


def test_partitioned_clusters_are_an_alarm() -> None:
    bench = Bench(1)
    bench.split()
    bench.hear(2, 3, 4, 5)
    bench.end(2)
    assert bench.status()["parted"] == [] and bench.status()["joints"][0]["gateways"] == ["cap"]
    bench.end(3)
    assert bench.status()["parted"] == [["north", "south"]]
    assert "alarm: north and south have no gateway left" in bench.text()
    assert "clusters: not in use, see the alarm; by the setting this station is" in bench.text()
