"""The agent's journal: which events it records, and when it writes them."""

from __future__ import annotations

import asyncio
import resource
import subprocess
import sys
import time
from pathlib import Path

import pytest

from roamcast.mh_agent import Agent, AgentClosed, AsyncAgent, Discontinuity, StateLost
from roamcast.mh_agent.cli import main
from roamcast.mh_agent.state import journal as journal_module
from roamcast.middleware.mobile_host.settings import AgentSettings
from roamcast.middleware.model.delivery_log import GAP, GIVEN, LOST, SENT
from roamcast.middleware.model.host_frames import Ack, Data, Hello, Reset, Uack
from roamcast.transport.segment.files import FolderInUse
from tests.support.waiting import until
from tests.unit.mh_agent.journals import delivery_at, recorded, segments

pytestmark = pytest.mark.full


@pytest.fixture
def journal(tmp_path) -> Path:
    return tmp_path / "journal"


def test_acknowledged_messages_are_recorded_in_order_with_their_position(make_agent, station, journal):
    agent = make_agent(journal=journal, acknowledge="manual")
    station.welcome(at=10)
    station.deliver(10, b"1", b"2", b"3")
    messages = [agent.receive(10) for _ in range(3)]
    messages[1].ack()
    agent.close(0)
    assert recorded(journal) == [(LOST,), delivery_at(11), delivery_at(12)], (
        "the third was delivered and never acknowledged"
    )
    (segment,) = segments(journal)
    assert (segment.status, segment.header.writer, segment.header.group) == ("unsigned", "journal", "demo")
    assert (segment.header.id, segment.header.note) == ("ada", "")
    assert segment.header.incarnation & 0xFFFFFFFF == int(agent._driver.core.status()["incarnation"], 16)


def test_the_next_request_and_close_of_a_block_count_as_acknowledging(make_agent, station, journal):
    agent = make_agent(journal=journal)
    station.welcome()
    station.deliver(0, b"1", b"2")
    with agent.reader():
        agent.receive(10)
        agent.receive(10)
        agent.close(0)
    assert recorded(journal) == [(LOST,), delivery_at(1), delivery_at(2)]


def test_a_sent_message_is_recorded_with_the_delivered_position(make_agent, station, journal):
    agent = make_agent(journal=journal, acknowledge="manual")
    agent.broadcast(b"before any session")
    station.welcome(at=5)
    assert station.expect(Data).cursor == 5
    station.deliver(5, b"1", b"2")
    agent.receive(10)
    agent.send("bob", b"x")
    data = station.expect(Data)
    agent.close(0)
    assert recorded(journal) == [(LOST,), (SENT, 1, 0, 0, ""), (SENT, 2, 1, 6, "bob")]
    assert (data.number, data.epoch, data.cursor) == (2, 1, 6), "the same values as in DATA"


def test_a_rejected_call_is_not_recorded(make_agent, station, journal):
    agent = make_agent(journal=journal, settings=AgentSettings(outbox_entries=1))
    agent.broadcast(b"x")
    with pytest.raises(Exception, match="wait"):
        agent.broadcast(b"y")
    agent.close(0)
    assert recorded(journal) == [(LOST,), (SENT, 1, 0, 0, "")]


def test_a_message_that_comes_again_in_the_next_session_is_recorded_once(make_agent, station, journal):
    agent = make_agent(journal=journal, acknowledge="manual")
    station.welcome()
    station.deliver(0, b"1", b"2")
    first = agent.receive(10)
    agent.network_changed()
    station.welcome(at=100)
    station.deliver(100)
    first.ack()
    agent.close(0)
    assert recorded(journal) == [(LOST,), delivery_at(1)], "at the place where it was delivered"


def test_gaps_and_a_new_incarnation_are_recorded(make_agent, station, journal):
    agent = make_agent(journal=journal, acknowledge="manual")
    hello = station.welcome(at=3, gap=True)
    gap = agent.receive(10)
    assert isinstance(gap, Discontinuity)
    gap.ack()
    station.deliver(3, b"1")
    agent.receive(10).ack()
    agent.network_changed()
    station.send(Reset(station.expect(Hello).epoch))
    lost = station.expect(Hello)
    assert lost.incarnation != hello.incarnation
    event = agent.receive(10)
    assert isinstance(event, StateLost)
    event.ack()
    agent.close(0)
    assert recorded(journal) == [(LOST,), (GAP, 1, 3), (GIVEN, 1, 4, 2, 4, 7, 4), (LOST,)]
    assert [segment.header.incarnation for segment in segments(journal)] == [hello.incarnation, lost.incarnation]
    assert [segment.events for segment in segments(journal)] == [3, 1], "each incarnation has its own segment"
    assert segments(journal)[1].header.prev == segments(journal)[0].end


def test_renumbered_messages_are_recorded_again(make_agent, station, journal):
    agent = make_agent(journal=journal)
    hello = station.welcome()
    station.expect(Ack)  # it knows that it is welcome
    agent.broadcast(b"1")
    station.send(Uack(1, station.expect(Data).number, 1, 1))
    agent.suspend()
    agent.send("bob", b"2")
    agent.resume()
    station.send(Reset(station.expect(Hello).epoch))
    assert station.welcome().incarnation != hello.incarnation
    assert station.expect(Data).number == 1
    agent.close(0)
    before = [(LOST,), (SENT, 1, 1, -1, ""), (SENT, 2, 1, -1, "bob")]
    assert recorded(journal) == [*before, (LOST,), (SENT, 1, 0, 0, "bob")]


def test_the_journal_is_written_while_the_agent_runs(make_agent, station, journal):
    agent = make_agent(journal=journal)
    until(lambda: recorded(journal) == [(LOST,)], "the start of a run is written at once")
    started = time.monotonic()
    for _ in range(20):
        agent.broadcast(b"x")
    sending_s = time.monotonic() - started
    until(lambda: len(recorded(journal)) == 21, "and the rest a second later")
    (segment,) = segments(journal)
    assert segment.status == "open" and segment.blocks <= 2 + sending_s, "the start, then one block a second"
    agent.close(0)
    assert segments(journal)[0].status == "unsigned"


def test_the_journal_is_written_when_enough_events_wait(make_agent, station, journal, monkeypatch):
    monkeypatch.setattr(journal_module, "BATCH_AGE", 1 << 50)
    agent = make_agent(journal=journal, state=FillableStore())
    until(lambda: recorded(journal) == [(LOST,)], "the start is written")
    for _ in range(255):
        agent.broadcast(b"x")
    with pytest.raises(AssertionError, match="not within"):
        until(lambda: len(recorded(journal)) > 1, "255 events are written", 0.2)
    agent.broadcast(b"x")
    until(lambda: len(recorded(journal)) == 257, "256 events are written")


def test_a_new_run_continues_in_the_next_segment(make_agent, station, journal):
    for number in (1, 2):
        agent = make_agent(journal=journal)
        agent.broadcast(b"x")
        agent.close(0)
        assert recorded(journal)[-1][:2] == (SENT, number)
    first, second = segments(journal)
    assert (second.header.prev, second.header.seq, second.header.note) == (first.end, 2, "")
    assert recorded(journal) == [(LOST,), (SENT, 1, 0, 0, ""), (SENT, 2, 0, 0, "")], (
        "the state was there: nothing is lost"
    )
    make_agent(journal=journal)
    until(lambda: len(segments(journal)) == 3, "also before anything is delivered or sent")


def test_an_unwritable_journal_stops_nothing_and_is_logged_once(make_agent, station, journal, caplog, monkeypatch):
    monkeypatch.setattr(journal_module, "BATCH_AGE", 50_000)
    agent = make_agent(journal=journal, state=FillableStore())
    until(lambda: recorded(journal) == [(LOST,)], "the start is written")
    assert agent.status["journal"] == {"problem": None, "unwritten": 0}
    station.welcome()
    limits = resource.getrlimit(resource.RLIMIT_FSIZE)
    resource.setrlimit(resource.RLIMIT_FSIZE, (0, limits[1]))  # no file may grow: the disk is full
    try:
        for round in (1, 2):
            agent.broadcast(b"x")
            station.send(Uack(1, station.expect(Data).number, 1, round))
            until(lambda: agent.status["journal"]["unwritten"] == round, "the write fails")  # noqa: B023
    finally:
        resource.setrlimit(resource.RLIMIT_FSIZE, limits)
    assert agent.status["journal"]["problem"] == "File too large"
    station.deliver(0, b"1")
    agent.receive(10).ack()
    agent.close(0)
    logged = [(record.name, record.message) for record in caplog.records if "journal" in record.message]
    assert logged == [("roamcast.transport.witness", "ada: the journal cannot be written: File too large")]
    assert recorded(journal) == [(LOST,), delivery_at(1)]
    assert segments(journal)[1].header.note == "2 events before this could not be written"


def test_a_folder_that_cannot_be_used_is_an_error_at_the_start(make_agent, credential, journal, tmp_path):
    (tmp_path / "file").touch()
    with pytest.raises(OSError):
        Agent(credential, journal=tmp_path / "file")
    agent = make_agent(journal=journal)
    with pytest.raises(FolderInUse):
        Agent(credential, journal=journal, state=None)
    agent.close(0)
    make_agent(journal=journal)


class FillableStore:
    """A store that keeps nothing, and refuses appends while it is `full`."""

    full = False

    def load(self) -> bytes:
        return b""

    def append(self, data: bytes) -> None:
        if self.full:
            raise OSError(28, "No space left on device")


def test_a_message_that_was_not_saved_is_not_recorded(make_agent, station, journal):
    state = FillableStore()
    agent = make_agent(journal=journal, state=state)
    agent.broadcast(b"kept")
    state.full = True
    with pytest.raises(AgentClosed):
        agent.broadcast(b"not kept")
    agent.close(0)
    assert recorded(journal) == [(LOST,), (SENT, 1, 0, 0, "")]
    assert segments(journal)[0].status == "open", "its end may be missing: the next header reports that"


def test_async_agent_keeps_one_too(credential, station, journal):
    async def run() -> None:
        async with AsyncAgent(credential, journal=journal) as agent:
            await asyncio.to_thread(station.welcome)
            station.deliver(0, b"1")
            await agent.ack(await agent.receive(10))

    asyncio.run(run())
    assert recorded(journal) == [(LOST,), delivery_at(1)]


def test_command_listen_keeps_one(credential, station, journal, tmp_path):
    command = [sys.executable, "-c", "import sys; from roamcast.mh_agent.cli import main; sys.exit(main())"]
    listener = subprocess.Popen(
        [*command, "listen", str(credential), "--journal", str(journal)], stdout=subprocess.PIPE, text=True
    )
    station.welcome()
    station.deliver(0, b"1", b"2")
    assert [listener.stdout.readline() for _ in range(2)] == ["bob\t1\n", "bob\t2\n"]
    assert station.expect(Ack).cursor == -1
    listener.terminate()
    assert listener.wait(10) == 0
    assert recorded(journal) == [(LOST,), delivery_at(1), delivery_at(2)]
    assert main(["listen", str(credential), "--journal", str(credential)]) == 3


def test_a_message_whose_write_failed_is_not_journalled(make_agent, journal):
    state = FillableStore()
    state.replace = state.append
    agent = make_agent(journal=journal, state=state)
    state.full = True
    with pytest.raises(AgentClosed):
        agent.send("eve", b"failed")
    state.full = False
    agent.send("bob", b"sent")
    agent.close(0)
    assert recorded(journal) == [(LOST,), (SENT, 1, 0, 0, "bob")]
