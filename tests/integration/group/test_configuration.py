"""The replicated configuration converges despite partitions and crashes."""

from __future__ import annotations

from collections.abc import Callable

import pytest

from examples.support.commands import station_command
from roamcast.middleware.model.config_records import Version
from roamcast.mss_station.config.stored import read_configuration
from roamcast.mss_station.store import read_lan
from tests.support.forking import run_forked
from tests.support.harness import Bench, until

KEYS = [f"settings/{name}" for name in ("window-entries", "attach-burst", "retain-rows", "spool-grace")]
PLACES = {"a": "s1", "b": "s2", "c": "s3"}


def held(bench: Bench, station: str) -> dict[str, Version]:
    """Return the version of every entry in a station's store, including tombstones."""
    return {key: entry.version for key, entry in read_lan(bench.station(station).directory).entries.items()}


def wait_equal(bench: Bench) -> None:
    def equal() -> bool:
        first, *others = [held(bench, station.id) for station in bench.cluster.stations]
        return all(other == first for other in others)

    until(equal, "equal configurations")


def write(bench: Bench, station: str) -> None:
    """Make one random change at a station, whether it is running or not."""
    directory, key = bench.station(station).directory, bench.rng.choice(KEYS)
    if bench.rng.random() < 0.25:
        assert run_forked("mss-station", "config", "delete", directory, key).returncode in (0, 2)
    else:
        value = f"{bench.rng.randint(1, 9)}s" if "grace" in key else str(bench.rng.randint(1_000, 60_000) // 10 * 10)
        value = "7" if "burst" in key else value
        station_command("config", "set", directory, key, value)


@pytest.mark.quick
def test_a_partition_with_writes_in_both_halves_ends_in_one_configuration(make_bench: Callable[..., Bench]) -> None:
    bench = make_bench()
    bench.hosts(PLACES)
    bench.load(list(PLACES), rate=10)
    proxies = [proxy for pair, proxy in bench.cluster.links.of_stations.items() if "s1" in pair]
    for proxy in proxies:
        proxy.blackhole()
    for _ in range(3):
        for station in ("s1", "s2", "s3"):
            write(bench, station)
    station_command("hosts", "enrol", bench.station("s2").directory, "x", "--out", bench.home / "x.toml")
    station_command("hosts", "enrol", bench.station("s3").directory, "y", "--out", bench.home / "y.toml")
    for proxy in proxies:
        proxy.heal()
    wait_equal(bench)
    for station in PLACES.values():
        assert {"x", "y"} <= {host.name for host in read_configuration(bench.station(station).directory)[2].hosts()}
    bench.settle()


def test_changes_survive_stations_that_are_killed_and_changed_while_they_are_down(
    make_bench: Callable[..., Bench],
) -> None:
    bench = make_bench()
    bench.hosts(PLACES)
    bench.load(list(PLACES), rate=10)
    for _ in range(4):
        victim = bench.rng.choice(bench.cluster.stations)
        for station in PLACES.values():
            write(bench, station)
        victim.kill()
        for station in PLACES.values():
            write(bench, station)
        before = held(bench, victim.id)
        victim.start()
        now = held(bench, victim.id)
        assert all(now[key] >= version for key, version in before.items()), "a confirmed change was rolled back"
    wait_equal(bench)
    bench.settle()
