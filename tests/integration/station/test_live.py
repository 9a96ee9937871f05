"""Live messages at running stations: separate connections, clock comparison, and a common delta."""

from __future__ import annotations

import re
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from dataclasses import replace
from itertools import count, islice
from typing import Any

import pytest

from roamcast.middleware.model.host_frames import Detach, LiveData, LiveMsg, LiveRefused
from roamcast.middleware.model.rows import Kind
from roamcast.middleware.model.settings import MS, SECOND
from roamcast.mss_station.cli import main

HOUR = 3_600 * SECOND
DEADLINE = 2 * SECOND
"""The group's delta, long enough for a busy machine."""


class Talker:
    """An attached host."""

    def __init__(self, host: Any) -> None:
        self.host = host
        host.attach()
        self.number = 0

    def live(self, body: bytes, to: str | None = None) -> None:
        self.host.send(LiveData(1, self.number, to, False, DEADLINE, body))

    def broadcast(self, body: bytes) -> None:
        self.number += 1
        self.host.broadcast(self.number, body)

    def next(self, *kinds: type) -> Any:
        return self.host.receive(kinds if len(kinds) > 1 else kinds[0])


@pytest.fixture
def group(make_group: Callable[[int], Any], until: Callable[..., Any]) -> Any:
    """Three running stations, delta 2 s, hosts ann, bob and cat attached at one each; all clocks compared."""
    group = make_group(3)
    files = [group.enrol(name, station) for name, station in zip(("ann", "bob", "cat"), group.names, strict=True)]
    for name in group.names:
        group.start(name)
    assert main(["config", "set", str(group.path("s1")), "settings/live-delta", "2s"]) == 0
    for running in group.running.values():
        until(lambda running=running: running.station._engine.settings.live_delta == DEADLINE)
        until(lambda running=running: compared(running) == 2)
        until(lambda name=running.path.name: all(group.knows(name, host) for host in ("ann", "bob", "cat")))
    group.ann, group.bob, group.cat = (Talker(group.host(file, slot)) for slot, file in enumerate(files, start=1))
    return group


def compared(running: Any) -> int:
    """Return the number of peers whose clock the station has compared with its own."""
    return len(running.station._engine.core.live.skew._samples)


def received(sender: Talker, hearer: Talker, body: bytes, to: str | None = None) -> LiveMsg:
    """Send until such a message arrives. The first ones may meet the pause after a start or a new delta."""
    for _ in range(60):
        sender.live(body, to)
        try:
            while (frame := hearer.host.receive(LiveMsg, 0.5)).body != body:  # late copies of earlier messages
                pass
        except AssertionError:
            continue
        return frame
    raise AssertionError("no live message has come in half a minute")


def stop_log_entries(stations: list[Any], until: Callable[..., Any]) -> None:
    """Postpone the stations' periodic PROGRESS entries, and wait until all stations have delivered the same log.

    Any log entry may overtake the live messages that are on their way to a peer, which then drops them.
    """
    for running in stations:
        running.call(lambda engine: engine.configure(replace(engine.settings, collect_interval=HOUR)))

    def vectors(engine: Any) -> list[tuple[int, ...]]:
        return [tuple(engine.core.live.station.table.vector(name)) for name in ("stored", "delivered")]

    until(lambda: len({vector for running in stations for vector in running.call(vectors)}) == 1)


@contextmanager
def no_comparison(running: Any) -> Iterator[None]:
    """Withhold the station's clock readings, so that no peer can answer one and explain a jump of its clock."""
    with pytest.MonkeyPatch.context() as patch:
        running.call(lambda engine: patch.setattr(engine.peers.live, "send_clocks", lambda: None))
        yield


def test_live_messages_reach_other_stations_within_delta(group: Any) -> None:
    frame = received(group.ann, group.bob, b"here")
    assert (frame.sender, frame.kind, frame.body, frame.topic) == ("ann", Kind.BROADCAST, b"here", "")
    assert 0 < frame.left <= DEADLINE
    assert received(group.ann, group.cat, b"to cat", to="cat").kind is Kind.MAIL
    counts = group.running["s1"].status()["live"]
    assert counts["taken"] >= 2
    assert group.running["s2"].status()["live"]["given"] >= 1


def test_a_burst_arrives_whole_at_both_stations_although_its_sender_detaches(
    make_group: Callable[[int], Any], until: Callable[..., Any]
) -> None:
    group = make_group(2)
    files = [group.enrol(name, station) for name, station in (("ann", "s1"), ("bob", "s1"), ("cat", "s2"))]
    stations = [group.start(name) for name in group.names]
    assert main(["config", "set", str(group.path("s1")), "settings/live-delta", "60s"]) == 0
    for running in stations:
        until(lambda running=running: running.station._engine.settings.live_delta == 60 * SECOND)
        until(lambda name=running.path.name: all(group.knows(name, host) for host in ("ann", "bob", "cat")))
        running.call(lambda engine: setattr(engine.core.live.core, "quiet_until", 0))  # saves a minute
    ann, *hearers = (Talker(group.host(file, slot)) for file, slot in zip(files, (1, 1, 2), strict=True))
    for hearer in hearers:
        received(ann, hearer, b"warm")
    stop_log_entries(stations, until)
    burst = [b"%d" % i for i in range(500)]
    for body in burst:
        ann.host.send(LiveData(1, 0, None, False, 60 * SECOND, body))
    ann.host.send(Detach(1))
    for hearer in hearers:
        bodies = (hearer.next(LiveMsg).body for _ in count())
        assert list(islice((body for body in bodies if body != b"warm"), len(burst))) == burst


def test_a_durable_message_that_was_sent_before_comes_before(group: Any, until: Callable[..., Any]) -> None:
    """A live message may expire or be overtaken, so pairs are sent until the live message of one has arrived."""
    received(group.ann, group.bob, b"warm")
    durable = []

    def send_pair() -> bytes | None:
        body = b"pair %d" % group.ann.number
        group.ann.broadcast(body)
        group.ann.live(body)
        with suppress(AssertionError):  # no frame has come
            while True:
                frame = group.bob.host.receive(object, DEADLINE / SECOND)
                if isinstance(frame, LiveMsg) and frame.body != b"warm":
                    return frame.body
                durable.extend(item.body for _, item in getattr(frame, "entries", ()))
        return None

    assert durable.count(until(send_pair)) == 1


def test_a_station_with_a_wrong_clock_refuses_only_live_messages(
    group: Any, until: Callable[..., Any], capsys: pytest.CaptureFixture[str]
) -> None:
    received(group.ann, group.bob, b"warm")
    one = group.running["s1"]
    clock = one.station._engine.clock
    right = clock.wall
    with no_comparison(one):
        one.call(lambda _: setattr(clock, "wall", lambda: right() + 60 * SECOND))  # beyond 5 minutes, hosts move
        group.ann.live(b"x")
        while (refused := group.ann.next(LiveRefused)).code == "quiet":  # refusals of earlier messages
            pass
    jump = re.search(r"has jumped ahead by (\d+) ms, or the machine has slept", refused.text)
    assert refused.code == "clock" and jump, refused
    assert round(int(jump[1]) / 1_000) == 60  # the two clocks are not read at the same instant
    until(lambda: " ms ahead of those of the others" in (one.status()["live_refused"] or ""))
    capsys.readouterr()
    assert main(["status", str(one.path)]) == 0
    assert "live messages are refused: the clock of this station is " in capsys.readouterr().out
    received(group.bob, group.cat, b"theirs")
    group.ann.broadcast(b"durable")
    until(lambda: any(item.body == b"durable" for _, item in group.cat.host.next_entries()))
    clock.wall = right
    received(group.ann, group.bob, b"again")
    assert one.status()["live_refused"] is None


def test_clocks_that_differ_little_do_no_harm(group: Any, until: Callable[..., Any]) -> None:
    clock = group.running["s1"].station._engine.clock
    right = clock.wall
    clock.wall = lambda: right() + 20 * MS
    skew = group.running["s2"].station._engine.core.live.skew
    until(lambda: len(skew._samples) == 2 and 15 * MS < skew._samples[1].ahead - skew._samples[3].ahead < 25 * MS)
    received(group.ann, group.bob, b"a")
    received(group.bob, group.ann, b"b")


def test_a_suspended_machine_is_not_mistaken_for_a_wrong_clock(
    group: Any, until: Callable[..., Any], caplog: pytest.LogCaptureFixture
) -> None:
    """Its monotonic clock stands still for a second, UTC is right."""
    received(group.ann, group.bob, b"warm")
    one = group.running["s1"]
    clock = one.station._engine.clock
    going = clock.now

    def fall_asleep(_: Any) -> int:
        asleep = going()
        clock.now = lambda: asleep
        return asleep

    def wake_up(engine: Any) -> None:
        lost = going() - asleep
        clock.now = lambda: going() - lost
        engine.open_tick()  # the status shows the clocks of the latest tick

    with no_comparison(one):
        asleep = one.call(fall_asleep)
        time.sleep(1)
        one.call(wake_up)
        until(lambda: "or the machine has slept" in (one.status()["live_refused"] or ""))
    until(lambda: one.status()["live_refused"] is None)
    received(group.ann, group.bob, b"again")
    assert "live-refused" not in caplog.text and "live-begins-anew" in caplog.text


def test_a_pause_between_reading_the_two_clocks_is_not_mistaken_for_a_step(make_group: Callable[[int], Any]) -> None:
    running = make_group(1).start("s1")
    running.status()  # the first tick is over

    def pause_once(engine: Any) -> None:
        def late_wall() -> int:
            del engine.clock.wall
            time.sleep(2 * engine.settings.live_skew / SECOND)
            return engine.clock.wall()

        engine.clock.wall = late_wall
        engine.open_tick()

    running.call(pause_once)
    assert "notice.live-begins-anew" not in running.status()["counters"]


def test_an_idle_lone_station_reports_the_end_of_the_pause_after_its_start(make_group, until) -> None:
    """Such a station rarely has a tick, so the time of its last tick stays within the pause."""
    group = make_group(1)
    station = group.start(group.names[0])
    engine = station.station._engine
    until(lambda: station.call(lambda _: engine.core.inspect().station.wall))
    pause_end = station.call(lambda _: engine.core.inspect().live.core.quiet_until)
    until(lambda: engine.clock.wall() > pause_end)
    status = station.status()
    assert (status["live_refused"], status["health"]["problems"]) == (None, [])
