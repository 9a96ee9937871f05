"""Live messages in the journal, tested on the core without thread or link."""

from __future__ import annotations

import random
from collections.abc import Iterator
from contextlib import ExitStack
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from roamcast.mh_agent.state import journal
from roamcast.middleware.mobile_host.core import AgentCore
from roamcast.middleware.mobile_host.effects import Connect
from roamcast.middleware.mobile_host.settings import AgentSettings
from roamcast.middleware.mobile_host.state import AgentImage
from roamcast.middleware.model.delivery_log import GIVEN, HEARD, SENT
from roamcast.middleware.model.host_frames import PROTOCOL_VERSION, Grant, LiveMsg, Msg, Welcome
from roamcast.middleware.model.rows import Item, Kind
from roamcast.transport.segment.reader import read_segment


class Rig:
    """A journaling core in its first session."""

    def __init__(self, path: Path, held: ExitStack) -> None:
        self.path, self.now = path, 1_000_000_000
        self.core = journal.JournalingCore(
            path,
            "g",
            held,
            name="me",
            stations=[("s1", 1, "tcp://s1:1", b"k" * 40)],
            enrolled_at=1,
            image=AgentImage(),
            settings=AgentSettings(),
            rng=random.Random(1),
        )
        effects = self.tick(AgentCore.start)
        assert any(isinstance(each, Connect) for each in effects)
        self.receive(
            Welcome(PROTOCOL_VERSION, 1, 0, False, -1, 1 << 18, 512, grant=Grant((0,), (0,), 0), lifetimes=True),
            Msg(-1, 0, ()),
        )

    def tick(self, *calls: Any, after: int = 0) -> list[Any]:
        self.now += after
        self.core.begin(self.now)
        for call in calls:
            call(self.core)
        self.core.expire()
        return self.core.flush()

    def receive(self, *frames: Any, after: int = 0) -> None:
        """Receive frames without delay."""
        at = self.now + after
        fresh = [replace(frame, at=at) if isinstance(frame, LiveMsg) else frame for frame in frames]
        self.tick(*(lambda core, frame=frame: core.receive(frame) for frame in fresh), after=after)

    def take(self, after: int = 0) -> Any:
        found: list[Any] = []
        self.tick(lambda core: found.append(core.take()), after=after)
        return found[0]

    def ack(self, delivered: Any) -> None:
        self.tick(lambda core: core.ack(delivered.token))

    def recorded(self, *events: str) -> list[tuple[Any, ...]]:
        """Return the rows of these events, in order."""
        self.tick(after=2 * journal.BATCH_AGE)
        rows = []
        for file in sorted(self.path.glob("*.rclog")):
            segment = read_segment(file.read_bytes())
            for event in set(events) & segment.names:
                columns = segment.columns(event)
                names = [name for name in columns if name not in ("wall", "seq", "addressee", "host32", "number")]
                rows += [
                    (columns["seq"][i], event, *(columns[name][i] for name in names))
                    for i in range(len(columns["seq"]))
                ]
        return [row[1:] for row in sorted(rows)]


@pytest.fixture
def rig(tmp_path: Path) -> Iterator[Rig]:
    with ExitStack() as held:
        yield Rig(tmp_path / "journal", held)


def live(last: int, stamp: int = 70, left: int = 1_000) -> LiveMsg:
    return LiveMsg(last, (stamp, 2), "bob", 7, Kind.BROADCAST, "", left, 0, b"x")


def row(n: int) -> Msg:
    return Msg(n - 1, n, ((n, Item(2, n, "bob", 7, n, Kind.BROADCAST, b".")),))


def test_a_live_message_is_recorded_at_once_if_nothing_before_it_is_unacknowledged(rig: Rig) -> None:
    rig.receive(live(0))
    rig.take(after=400)
    assert rig.recorded(HEARD) == [(HEARD, 1, 0, 2, 70, 0, 600)]


def test_a_live_message_is_recorded_after_earlier_deliveries(rig: Rig) -> None:
    rig.receive(row(1), live(1), row(2))
    first, second, third = rig.take(), rig.take(), rig.take()
    assert rig.recorded(GIVEN, HEARD) == []
    rig.ack(first)
    assert rig.recorded(GIVEN, HEARD) == [(GIVEN, 1, 1, 2, 1), (HEARD, 1, 1, 2, 70, 0, 1_000)]
    rig.ack(third)
    assert rig.recorded(GIVEN, HEARD)[2:] == [(GIVEN, 1, 2, 2, 2)]
    assert second.body == b"x"


def test_the_record_of_a_live_message_names_the_last_message_sent_before_it(rig: Rig) -> None:
    rig.tick(lambda core: core.submit(b"1"))
    rig.receive(live(0))
    rig.take()
    rig.tick(lambda core: core.submit(b"2"))
    rig.receive(live(0, 80))
    rig.take()
    assert [event for event, *_ in rig.recorded(SENT, HEARD)] == [SENT, HEARD, SENT, HEARD]
    assert [after for _, _, _, _, _, after, _ in rig.recorded(HEARD)] == [1, 2]


def test_duplicate_and_late_deliveries_are_recorded_as_such(rig: Rig) -> None:
    """The journal takes the deadline from the frame, and does not rely on the inbox."""
    rig.receive(live(0), live(0))
    buffered = rig.core.session.inbox._live
    for index, entry in enumerate(list(buffered)):  # imitate an inbox that ignores deadlines
        buffered[index] = entry._replace(deadline=2 * entry.deadline, station_deadline=2 * entry.station_deadline)
    rig.take(after=1_500)
    rig.take()
    assert [values[-1] for _, *values in rig.recorded(HEARD)] == [-500, -500]


def test_an_unacknowledged_flood_takes_no_memory(rig: Rig, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(journal, "LIVE_MAX", 10)
    rig.receive(row(1))
    first = rig.take()
    for stamp in range(100, 200):
        rig.receive(live(1, stamp))
        rig.take()
    assert len(rig.core._unacknowledged) == 10 and len(rig.core._live_deadlines) <= 10
    rig.ack(first)
    assert len(rig.recorded(HEARD)) == 9
