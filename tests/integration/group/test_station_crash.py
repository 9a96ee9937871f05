"""A station is killed with SIGKILL at named points of a tick, and at random."""

from __future__ import annotations

import signal
import sqlite3
from collections.abc import Callable
from contextlib import closing
from pathlib import Path

import pytest

from roamcast.middleware.model.settings import SECOND
from roamcast.mss_station.system.failpoints import VARIABLE
from roamcast.mss_station.testing import LocalGroup, LocalStation
from tests.support.harness import PROMPT_S, Bench, until

PLACES = {"a": "s1", "b": "s1", "c": "s2", "d": "s3"}


@pytest.mark.full("before-commit")
@pytest.mark.long
@pytest.mark.parametrize("point", ["before-commit", "after-commit", "mid-send", "after-send"])
def test_killed_at_a_named_point(make_bench: Callable[..., Bench], point: str) -> None:
    bench = make_bench()
    bench.hosts(PLACES)
    victim = bench.station("s1")
    bench.load(list(PLACES), rate=10, roam_s=1.5)
    for count in (bench.rng.randint(2, 9), bench.rng.randint(10, 60)):
        victim.stop()
        victim.spawn_dying(f"{point}:{count}")
        assert victim.wait_end() == -9, f"{point}:{count} was not reached:\n{victim.output()[-2000:]}"
        victim.start()
        bench.run_for(0.5)
    bench.settle(more_than=30)


def test_killed_between_a_confirmation_and_its_commit(tmp_path: Path) -> None:
    """With two copies, every second commit follows a confirmation. The sender returns with that one's proof."""
    with LocalGroup(3, hosts=["ada", "bob"], directory=tmp_path) as group:
        for other in ("s2", "s3"):
            group.cut("ada", other)
        victim, ada, bob = group.station("s1"), group.agent("ada"), group.agent("bob")
        receipts = []
        for count in range(40, 50):
            victim.kill()
            victim.spawn(**{VARIABLE: f"before-commit:{count}"})
            ada.network_changed()
            while victim.running:
                if receipts and receipts[-1].wait(0.01) == "pending":
                    continue
                receipts.append(ada.send("bob", b"%d" % len(receipts)))
            assert victim.wait_end() == -signal.SIGKILL, victim.output()[-2000:]
            confirmed = {receipt.number for receipt in receipts if receipt.wait(0.05) == "stored"}
            if confirmed.intersection(stored_without_position(victim)):
                break
        else:
            pytest.fail("the station never died after a confirmation")
        victim.start()
        ada.network_changed()
        assert receipts[-1].wait(PROMPT_S) == "stored" and victim.running
        with bob.reader():
            assert [bob.receive(PROMPT_S).body for _ in receipts] == [b"%d" % n for n in range(len(receipts))]


def stored_without_position(station: LocalStation) -> list[int]:
    """Return the sequence numbers of the messages that a stopped station has stored and not delivered."""
    with closing(sqlite3.connect(station.directory / "station.db")) as store:
        return [number for (number,) in store.execute("SELECT number FROM message WHERE position IS NULL")]


@pytest.mark.long
def test_killed_at_random_under_load(make_bench: Callable[..., Bench]) -> None:
    bench = make_bench()
    bench.hosts(PLACES)
    bench.load(list(PLACES), rate=10, roam_s=3)
    for _ in range(6):
        victim = bench.rng.choice(bench.cluster.stations)
        bench.run_for(bench.rng.uniform(0.2, 0.7))
        victim.kill()
        bench.run_for(bench.rng.uniform(0.0, 0.5))
        victim.start()
    bench.settle(more_than=100)


def test_killed_right_after_the_last_acknowledgement(make_bench: Callable[..., Bench]) -> None:
    """Acknowledged messages are not delivered again, although the station died."""
    bench = make_bench(stations=1)
    bench.hosts({"a": "s1", "b": "s1"})
    for _ in range(3):
        bench.ask("a", "suspend")
        bench.send("b", 50, to="a")
        bench.wait_stored("b")
        bench.ask("a", "resume")
        bench.wait_delivered()
        bench.station("s1").kill()
        bench.cluster.start()
        bench.wait_attached("a")
    verdict = bench.settle()
    assert verdict.deliveries == 150


def test_all_stations_killed_at_once(make_bench: Callable[..., Bench]) -> None:
    bench = make_bench()
    bench.hosts(PLACES)
    bench.load(list(PLACES), rate=10)
    for _ in range(2):
        bench.run_for(0.7)
        for station in bench.cluster.stations:
            station.kill()
        bench.cluster.start()
    bench.settle(more_than=50)


def test_sigterm_finishes_the_tick_and_leaves(make_bench: Callable[..., Bench]) -> None:
    bench = make_bench()
    bench.hosts(PLACES)
    bench.load(list(PLACES), rate=10)
    bench.run_for(0.5)
    bench.station("s1").signal(signal.SIGTERM)
    assert bench.station("s1").wait_end(PROMPT_S) == 0
    bench.run_for(0.5)
    bench.settle()


def test_messages_go_out_as_soon_as_a_peer_has_answered(make_bench: Callable[..., Bench]) -> None:
    """A restarted station accepts no messages until a peer has answered. Its hosts wait no longer than that."""
    bench = make_bench(stations=2)
    bench.hosts({"a": "s1", "b": "s2"}, settings={"wait_grace": 600 * SECOND})  # no timeout of the agent will help
    bench.station("s2").stop()
    bench.station("s1").stop()
    bench.station("s1").start()
    bench.wait_attached("a", "s1")
    bench.send("a", 5)
    waiting = until(lambda: bench.status("a")["waiting"], "a receives WAIT")
    assert "peer" in waiting["reason"]
    bench.station("s2").start()
    bench.wait_stored("a")
    bench.settle()
