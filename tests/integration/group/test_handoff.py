"""Handoffs: back and forth within a round trip, on to a third station, and from a station that is down."""

from __future__ import annotations

from collections.abc import Callable

import pytest

from tests.support.harness import PATIENT, Bench

DELAY_S = 0.1
"""The one-way delay between stations in the tests that move within a round trip."""


@pytest.mark.full("way3")
@pytest.mark.long
@pytest.mark.parametrize("way", [("s2", "s1"), ("s2", "s3"), ("s2", "s3", "s1"), ("s2", "s1", "s2", "s1", "s2")])
def test_moves_within_one_round_trip(make_bench: Callable[..., Bench], way: tuple[str, ...]) -> None:
    bench = make_bench()
    bench.hosts({"a": "s1", "b": "s2", "c": "s3"}, settings=PATIENT)
    for proxy in bench.cluster.links.of_stations.values():
        proxy.slow(delay_s=DELAY_S)
    bench.load(["a", "b", "c"], rate=10)
    for _ in range(4):
        bench.run_for(0.3)
        bench.move("a", "s1")
        bench.run_for(bench.rng.uniform(0, 3 * DELAY_S))
        bench.move("a", *way)
    bench.wait_attached("a", way[-1])
    bench.settle()


def test_moves_with_pauses_below_a_round_trip(make_bench: Callable[..., Bench]) -> None:
    bench = make_bench()
    bench.hosts({"a": "s1", "b": "s2"})
    for proxy in bench.cluster.links.of_stations.values():
        proxy.slow(delay_s=DELAY_S)
    bench.load(["a", "b"], rate=10)
    for i in range(30):
        bench.move("a", f"s{i % 3 + 1}")
        bench.run_for(bench.rng.uniform(0, 2 * DELAY_S))
    bench.settle()


@pytest.mark.quick
def test_old_station_down_during_the_handoff(make_bench: Callable[..., Bench]) -> None:
    """The new station admits the host by its token. It receives everything, and nothing again later."""
    bench = make_bench()
    bench.hosts({"a": "s1", "b": "s2", "c": "s3"}, settings=PATIENT)
    bench.send("b", 5)
    bench.wait_delivered()
    bench.station("s1").kill()
    bench.send("c", 20, to="a")
    bench.wait_stored("c")
    bench.move("a", "s2")
    bench.wait_attached("a", "s2")
    bench.send("a", 5)
    bench.wait_delivered()
    bench.station("s1").start()
    bench.place("a", "s1")
    bench.settle()


@pytest.mark.full("both")
@pytest.mark.long
@pytest.mark.parametrize("victim", ["s1", "s2", "both"])
def test_killed_in_the_middle_of_the_handoff(make_bench: Callable[..., Bench], victim: str) -> None:
    """An interrupted handoff locks no host out."""
    bench = make_bench()
    bench.hosts({"a": "s1", "b": "s3"})
    for proxy in bench.cluster.links.of_stations.values():
        proxy.slow(delay_s=DELAY_S)
    bench.load(["a", "b"], rate=10)
    for _ in range(3):
        bench.move("a", "s1")
        bench.place("a", "s1")
        bench.move("a", "s2")
        bench.run_for(bench.rng.uniform(0, 3 * DELAY_S))
        killed = [bench.station(name) for name in ("s1", "s2") if victim in (name, "both")]
        for station in killed:
            station.kill()
        bench.move("a", "s3")
        bench.run_for(0.5)
        for station in killed:
            station.spawn()
        for station in killed:
            station.wait_ready()
        bench.wait_attached("a")
    bench.settle()


@pytest.mark.long
def test_all_hosts_of_a_station_attach_again_at_once(make_bench: Callable[..., Bench]) -> None:
    """Forty hosts lose their connections together, and then again when their station restarts."""
    bench = make_bench()
    crowd = {f"h{i:02}": "s1" for i in range(40)}
    bench.hosts({**crowd, "b": "s2"}, workers=4)
    bench.load(["b", "h00"], rate=10)
    for name in crowd:
        bench.host_proxy(name, "s1").cut()
    for name in crowd:
        bench.wait_attached(name)
    bench.station("s1").kill()
    bench.run_for(0.5)
    bench.station("s1").spawn()
    for name in crowd:
        bench.wait_attached(name)
    bench.settle()
