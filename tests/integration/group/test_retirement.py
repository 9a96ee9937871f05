"""Stations are retired in order or declared lost, under load and with crashes."""

from __future__ import annotations

import json
import shutil
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest

from examples.support.commands import station_command
from roamcast.mss_station.config.profiles import STANDARD
from tests.support.forking import run_forked
from tests.support.harness import Bench, until

PLACES = {"a": "s1", "b": "s2", "c": "s3", "d": "s3", "e": "s3"}
AWAKE = ["a", "b", "c", "d"]
SLEEPER = "e"
RETIRE_S = 90.0


def begin(make_bench: Callable[..., Bench], copies: str = "auto", **load: Any) -> Bench:
    """Start three stations under load, with one host of s3 suspended."""
    bench = make_bench()
    bench.configure("spool-grace", "1s")
    if copies != "auto":
        bench.configure("copies", copies)
    bench.hosts(PLACES)
    bench.load(AWAKE, among=["s1", "s2"], **load)
    bench.run_for(0.5)
    bench.ask(SLEEPER, "suspend")
    bench.run_for(0.5)
    return bench


def retire(bench: Bench, id: str, *options: str, at: str = "s1") -> dict[str, Any]:
    """Run ``stations retire`` at the station `at`, and return its JSON output."""
    output = station_command("stations", "retire", bench.station(at).directory, id, *options, "--json")
    done: dict[str, Any] = json.loads(output)
    return done


def seen(bench: Bench, at: str, id: str) -> dict[str, Any]:
    """Return the entry for `id` in ``stations list`` at the station `at`."""
    listed = json.loads(station_command("stations", "list", bench.station(at).directory, "--json"))
    return next(station for station in listed if station["id"] == id)


def attached_at(bench: Bench, host: str) -> str | None:
    status = bench.status(host)
    return status["station"] if status["state"] == "open" else None


def wait_final(bench: Bench, id: str, *living: str) -> None:
    """Mark `id` as retired, and wait until its end is final at the stations `living`."""
    bench.station(id).retired = True
    until(lambda: all(seen(bench, at, id)["end"] == "final" for at in living), f"the end of {id} is final")


def test_a_station_is_retired_in_order_under_load(make_bench: Callable[..., Bench]) -> None:
    """Its hosts continue elsewhere, it exits by itself, and a suspended host receives its messages once."""
    bench = begin(make_bench, rate=10)
    third = bench.station("s3")
    expected = {"id": "s3", "state": "retiring", "heir": "s1", "linked": True, "parts": False}
    expected |= {"copies_before": 2, "copies_after": 2, "stranded": 0, "stranded_examples": []}
    assert retire(bench, "s3") == expected
    assert third.wait_end(RETIRE_S) == 0, third.output()[-2000:]
    assert "s3 has been retired; station s1 has taken its place" in third.output()
    advice = third.admin.health().text
    assert "s3 has been retired" in advice and "mss-station run" not in advice
    wait_final(bench, "s3", "s1", "s2")
    for host in AWAKE:
        until(lambda host=host: attached_at(bench, host) in ("s1", "s2"), f"{host} is attached elsewhere")
    bench.run_for(0.5)
    bench.send("b", 5, to=SLEEPER)
    bench.ask(SLEEPER, "resume")
    bench.wait_attached(SLEEPER)
    assert bench.status(SLEEPER)["stations"] == ["s1", "s2"], "the retired station is not advertised"
    assert bench.settle(more_than=100).gaps == 0
    again = run_forked("mss-station", "run", third.directory)
    assert again.returncode == 3 and "ended the membership of s3: it is retired" in again.stderr


@pytest.mark.long
@pytest.mark.parametrize("victim", ["s3", "s1"], ids=["retiring station", "successor"])
def test_kills_during_an_orderly_retirement(make_bench: Callable[..., Bench], victim: str) -> None:
    bench = begin(make_bench, rate=10)
    third, killed = bench.station("s3"), bench.station(victim)
    retire(bench, "s3", "--heir", "s1", at="s2")
    kills = 0
    end = time.monotonic() + RETIRE_S
    while third.running:
        assert time.monotonic() < end, f"{kills} kills, and not retired:\n{third.output()[-2000:]}"
        killed.kill()
        kills += 1
        bench.run_for(bench.rng.uniform(0.0, 0.3))
        killed.spawn()
        bench.run_for(bench.rng.uniform(0.3, 2.5) + max(0, kills - 8) / 2)  # a busy machine starts it slowly
    assert third.wait_end() in (0, 3), third.output()[-2000:]
    print(f"{kills} kills")
    wait_final(bench, "s3", "s1", "s2")
    bench.ask(SLEEPER, "resume")
    assert bench.settle().gaps == 0


@pytest.mark.long
@pytest.mark.parametrize("point", ["before-commit", "after-commit", "mid-send", "after-send"])
def test_killed_at_a_named_point_of_the_retirement(make_bench: Callable[..., Bench], point: str) -> None:
    """This includes a kill between the station's last report and the answer: it reports again after the restart."""
    bench = begin(make_bench, rate=5)
    third = bench.station("s3")
    third.stop()
    retire(bench, "s3", at="s2")
    end = time.monotonic() + RETIRE_S
    count = 0
    while True:
        count += 1
        assert time.monotonic() < end, f"{count} kills, and not retired:\n{third.output()[-2000:]}"
        third.spawn_dying(f"{point}:{bench.rng.randint(1, 3 * count)}")
        if third.wait_end(RETIRE_S) != -9:
            break
    assert third.wait_end() in (0, 3), third.output()[-2000:]
    print(f"ended after {count - 1} kills")
    wait_final(bench, "s3", "s1", "s2")
    bench.ask(SLEEPER, "resume")
    assert bench.settle().gaps == 0


def test_an_old_copy_of_a_retired_station_is_rejected_and_exits(
    make_bench: Callable[..., Bench], tmp_path: Path
) -> None:
    """The copy serves nobody and changes nothing. At its next start it exits without contacting a peer."""
    bench = begin(make_bench, rate=5)
    third, copy = bench.station("s3"), tmp_path / "copy"
    third.stop()
    shutil.copytree(third.directory, copy, ignore=shutil.ignore_patterns("control"))
    third.start()
    retire(bench, "s3")
    assert third.wait_end(RETIRE_S) == 0
    wait_final(bench, "s3", "s1", "s2")
    station_command("config", "set", copy, "settings/attach-burst", "99")
    shutil.rmtree(third.directory)
    copy.rename(third.directory)
    third.spawn()
    assert third.wait_end() == 3
    assert "the group has ended the membership of s3" in third.output()
    burst = json.loads(station_command("config", "list", bench.station("s1").directory, "settings/", "--json"))
    founding = {f"settings/{name}" for name in (*STANDARD.settings, *STANDARD.for_new_groups)}
    assert [line["key"] for line in burst if line["key"] not in founding] == ["settings/spool-grace"]
    for station in ("s1", "s2"):
        bench.station(station).stop()
    again = run_forked("mss-station", "run", third.directory)
    assert again.returncode == 3 and "the group has ended the membership of s3" in again.stderr
    bench.ask(SLEEPER, "resume")
    assert bench.settle().gaps == 0


@pytest.mark.parametrize("copies", ["1", pytest.param("auto", marks=pytest.mark.long)])
def test_a_station_is_lost_for_good_under_load(make_bench: Callable[..., Bench], copies: str) -> None:
    """Only with one copy are stored messages lost. They get a `lost` receipt and reach no other station's hosts."""
    bench = begin(make_bench, copies, rate=10)
    third = bench.station("s3")
    for other in ("s1", "s2"):
        bench.station_proxy("s3", other).blackhole()
    bench.send("c", 5)
    bench.wait_stored("c")
    third.kill()
    shutil.rmtree(third.directory)
    third.retired = True
    bench.run_for(1.0)
    bench.wait_unlinked("s1", "s3")
    done = retire(bench, "s3", "--lost")
    assert (done["state"], done["slot"], done["released"]) == ("lost", 3, False)
    for host in AWAKE:
        until(lambda host=host: attached_at(bench, host) in ("s1", "s2"), f"{host} is attached elsewhere")
    wait_final(bench, "s3", "s1", "s2")
    assert seen(bench, "s1", "s3")["guarded"]
    bench.ask(SLEEPER, "resume")
    bench.wait_attached(SLEEPER)
    bench.run_for(1.0)
    assert retire(bench, "s3", "--lost", "--release", at="s2")["released"]
    assert (bench.settle(more_than=100).gone > 0) == (copies == "1")
    history = bench.history()
    gone = {event.uid for events in history.events.values() for event in events if event.outcome == "lost"}
    elsewhere = {event.uid for host in ("a", "b") for event in history.events[host] if event.kind == "delivered"}
    assert not gone & elsewhere
    until(lambda: not seen(bench, "s1", "s3")["guarded"], "the retention hold is released")


def test_messages_queued_for_a_lost_station_arrive_after_an_agent_restart(make_bench: Callable[..., Bench]) -> None:
    """They were never transmitted, so they are not given up with those that the lost station may have had."""

    def delivered() -> int:
        return sum(event.kind == "delivered" for event in bench.history().events.get("a", ()))

    bench = make_bench()
    bench.hosts({"a": "s1", "c": "s3"})
    bench.send("c")
    until(lambda: delivered() == 1, "the first message has reached s1")
    bench.wait_stored("c")
    elsewhere = [bench.host_proxy("c", station) for station in ("s1", "s2")]
    for proxy in elsewhere:  # otherwise the host would fail over before it has queued anything
        proxy.refuse()
    bench.station("s3").kill()
    until(lambda: bench.status("c")["state"] != "open", "the host has noticed")
    bench.send("c", 5)
    until(lambda: bench.status("c")["outbox"] == 5, "all five are queued")
    bench.worker("w2").kill()
    bench.station("s3").retired = True
    bench.wait_unlinked("s1", "s3")
    retire(bench, "s3", "--lost")
    for proxy in elsewhere:
        proxy.heal()
    bench.worker("w2").start()
    bench.wait_attached("c")
    bench.settle()
    assert delivered() == 6


def test_declaring_a_running_station_lost_requires_force(make_bench: Callable[..., Bench]) -> None:
    bench = make_bench()
    bench.hosts({"a": "s1", "c": "s3"})
    first = bench.station("s1").directory
    done = run_forked("mss-station", "stations", "retire", first, "s3", "--lost")
    assert done.returncode == 2 and "is still running and linked" in done.stderr
    assert seen(bench, "s1", "s3")["state"] == "active"
    bench.load(["a", "c"], rate=12)
    bench.run_for(0.5)
    retire(bench, "s3", "--lost", "--force")
    assert bench.station("s3").wait_end() == 3
    wait_final(bench, "s3", "s1", "s2")
    bench.wait_attached("c")
    bench.run_for(0.5)
    bench.settle()
