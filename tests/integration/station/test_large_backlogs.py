"""A station joins, is repaired or is restored with a large backlog: its memory, its progress and the audit."""

from __future__ import annotations

import itertools
import json
import os
import signal
from collections import Counter
from collections.abc import Iterator
from contextlib import ExitStack

import pytest

from examples.support.cluster import Cluster, Station
from examples.support.commands import launch_script, station_command
from roamcast.mh_agent import Message
from roamcast.middleware.model.delivery_log import BEGINNING, ORDER
from roamcast.middleware.model.rows import Kind
from roamcast.mss_station.errors import StoreUnwritable
from roamcast.mss_station.log.beginning import PAGE, LogBeginning
from roamcast.mss_station.log.files import segment_path, segments
from roamcast.mss_station.testing.local_station import fork_command
from roamcast.transport.segment import read_segment
from tests.integration.audited_logs import assert_audit_is_clean
from tests.support.cpu import tree_usage
from tests.support.forking import prepared_launch
from tests.support.waiting import until

PATIENCE_S = 600
BATCH = 500
WAITING = 3 * PAGE + BATCH
WITHOUT_PACKS = {"lowest-agent-version": "0.6.0"}
"""Each message is then an entry of its own."""


@pytest.fixture
def stack() -> Iterator[ExitStack]:
    with ExitStack() as opened:
        yield opened


def leave_waiting(group: Cluster, count: int) -> None:
    """Make `count` messages wait for bob in the backlog of s1, with holes between them where cid has read its own."""
    group.agent("bob").close()
    with group.agent("ann") as ann, group.agent("cid") as cid:
        for _ in range(count // BATCH):
            ann.send_many("bob", [b"x"] * BATCH)
            assert ann.send("cid", b"read").wait(PATIENCE_S) == "stored"
            cid.receive(PATIENCE_S).ack()
        backlog = lambda: group.stations[0].status()["backlog"]["entries"]  # noqa: E731
        until(lambda: backlog() == count, "the messages move to the backlog", PATIENCE_S)


def start(station: Station) -> None:
    station.spawn()
    until(lambda: not station.running or station.admin.health().ready, f"{station.id} is ready", PATIENCE_S)
    assert station.running, station.output()


def peak_mib_of_start(station: Station) -> int:
    station.launch = launch_script
    start(station)
    peak = tree_usage(station.process.pid)[station.process.pid].peak_mib
    assert station.stop() == 0
    return peak


def replace(station: Station, *command: object) -> None:
    station.id = json.loads(station_command(*command, "--json"))["station"]


def logged_messages(station: Station) -> Counter[int]:
    """Return how often the station's log has each position of a direct message."""
    found: Counter[int] = Counter()
    for seq in segments(station.directory):
        columns = read_segment(segment_path(station.directory, seq).read_bytes()).columns(ORDER)
        pairs = zip(columns.get("position", ()), columns.get("kind", ()), strict=True)
        found.update(position for position, kind in pairs if kind == Kind.MAIL)
    return found


def assert_each_is_logged_once(station: Station, count: int) -> None:
    assert Counter(logged_messages(station).values()) == {1: count}


@pytest.mark.long
@pytest.mark.parametrize("count", [40_000, 1_000_000])
def test_a_new_station_needs_little_more_memory_than_a_restart(stack, tmp_path, count):
    group = stack.enter_context(Cluster(tmp_path / "group", 1, later=1, proxies=False, settings=WITHOUT_PACKS))
    leave_waiting(group, count)
    first = group.stations[0]
    station_command("backup", first.directory, tmp_path / "backup")
    assert first.stop() == 0
    peaks = {"restart": peak_mib_of_start(first)}
    start(first)

    second = group.join(first)
    assert second.has_joined(PATIENCE_S)
    peaks["join"] = peak_mib_of_start(second)
    peaks["restart after the join"] = peak_mib_of_start(second)
    (second.directory / "station.db").unlink()
    replace(second, "recover", second.directory)
    peaks["repair"] = peak_mib_of_start(second)
    assert_each_is_logged_once(second, count)

    assert first.stop() == 0
    replace(first, "restore", tmp_path / "backup", first.directory, "--alone")
    peaks["restore"] = peak_mib_of_start(first)
    assert_each_is_logged_once(first, count)
    print(f"peak memory in MiB with {count} waiting messages: {peaks}")
    assert max(peaks.values()) <= 1.3 * min(peaks["restart"], peaks["restart after the join"]), peaks


def end_after_a_page(number: int) -> None:
    step = LogBeginning.step

    def step_and_end(*arguments):
        if has_stepped := step(*arguments):
            os.kill(os.getpid(), number)
        return has_stepped

    pytest.MonkeyPatch().setattr(LogBeginning, "step", step_and_end)


def die_after_a_page() -> None:
    end_after_a_page(signal.SIGKILL)


def stop_after_a_page() -> None:
    end_after_a_page(signal.SIGTERM)


def test_each_interrupted_start_logs_a_further_page_and_the_audit_is_clean(stack, tmp_path):
    group = stack.enter_context(Cluster(tmp_path / "group", 1, later=1, proxies=False, settings=WITHOUT_PACKS))
    leave_waiting(group, WAITING)
    second = group.join(group.stations[0])
    assert second.has_joined(PATIENCE_S)
    for interrupt, code in [(die_after_a_page, -9), (stop_after_a_page, 0), (die_after_a_page, -9)]:
        second.launch = prepared_launch(interrupt)
        second.spawn()
        assert second.wait_end() == code, second.output()
    start(second)  # it would die after a fourth page
    second.launch = fork_command

    with group.agent("bob") as bob:
        bob.move("s2")
        for _ in range(WAITING):
            event = bob.receive(PATIENCE_S)
            assert isinstance(event, Message)
            event.ack()
    assert_audit_is_clean(group, tmp_path / "logs")
    assert_each_is_logged_once(second, WAITING)
    assert len(segments(second.directory)) > 1


def fail_to_read_the_second_page() -> None:
    step, calls = LogBeginning.step, itertools.count(1)

    def step_or_fail(*arguments):
        if next(calls) == 2:
            raise StoreUnwritable("the disk fails for a moment")
        return step(*arguments)

    pytest.MonkeyPatch().setattr(LogBeginning, "step", step_or_fail)


def test_a_store_that_fails_during_the_beginning_does_not_end_the_paging(stack, tmp_path):
    group = stack.enter_context(Cluster(tmp_path / "group", 1, later=1, proxies=False, settings=WITHOUT_PACKS))
    leave_waiting(group, WAITING)
    second = group.join(group.stations[0])
    assert second.has_joined(PATIENCE_S)
    second.launch = prepared_launch(fail_to_read_the_second_page)
    start(second)
    assert second.stop() == 0 and "store_works_again" in second.output()
    assert_each_is_logged_once(second, WAITING)
    pages = read_segment(segment_path(second.directory, 1).read_bytes()).columns(BEGINNING)
    assert list(pages["more"]) == [1, 1, 1, 0]


@pytest.mark.parametrize("count", [pytest.param(BATCH, marks=pytest.mark.long), WAITING])
def test_a_host_that_is_enrolled_before_the_first_start_does_not_displace_the_logs_beginning(stack, tmp_path, count):
    group = stack.enter_context(Cluster(tmp_path / "group", 1, proxies=False, settings=WITHOUT_PACKS))
    leave_waiting(group, count)
    (station,) = group.stations
    station_command("backup", station.directory, tmp_path / "backup")
    assert station.stop() == 0
    replace(station, "restore", tmp_path / "backup", station.directory)
    station.admin.hosts.enrol("dan", out=tmp_path / "dan.toml")
    start(station)
    assert station.stop() == 0
    station_command("logs", "verify", station.directory)
    assert_each_is_logged_once(station, count)
