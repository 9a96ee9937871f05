"""Queued messages get time to leave: `flush`, `close`, and a program that exits without either."""

from __future__ import annotations

import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor

import pytest

from roamcast.mh_agent.network import linger
from roamcast.middleware.model.host_frames import Data, Hello, Refused, Uack


@pytest.mark.full
@pytest.mark.parametrize(
    "program",
    [
        "with Agent(sys.argv[1]) as agent: agent.send('bob', b'x'); print(flush=True)",
        "Agent(sys.argv[1], state=None).send('bob', b'x'); print(flush=True)",
        "async def main():\n"
        "    async with AsyncAgent(sys.argv[1]) as agent: await agent.send('bob', b'x'); print(flush=True)\n"
        "asyncio.run(main())",
    ],
    ids=["with", "no close", "asyncio"],
)
def test_a_short_program_sends(credential, station, program):
    imports = "import asyncio, sys; from roamcast.mh_agent import Agent, AsyncAgent\n"
    command = [sys.executable, "-c", imports + program, credential]
    with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.PIPE) as process:
        process.stdout.readline()
        hello = station.welcome()
        assert station.expect(Data).body == b"x"
        station.send(Uack(hello.epoch, 1, 1, 1))
        assert process.communicate(timeout=20) == (b"", b"")
    assert process.returncode == 0


def test_close_does_not_wait_for_a_station_that_is_down(make_agent, station, saved_state, caplog, monkeypatch):
    for limit in ("TOTAL", "CONTACT", "ATTACH"):
        monkeypatch.setattr(linger, limit, 1 << 50)
    station.socket.close()
    agent = make_agent()
    receipt = agent.send("bob", b"x")
    agent.close()
    assert receipt.wait() == "pending"
    assert len(saved_state().outbox) == 1
    assert "1 message(s) stay queued" in caplog.text


def test_close_gives_up_on_a_silent_station(make_agent, station, monkeypatch):
    monkeypatch.setattr(linger, "ANSWER", 0)
    monkeypatch.setattr(linger, "TOTAL", 1 << 50)
    agent = make_agent()
    station.welcome()
    receipt = agent.send("bob", b"x")
    station.expect(Data)
    agent.close()
    assert receipt.state == "pending"


def test_discarded_messages_show_in_receipts_and_log(make_agent, station, caplog):
    agent = make_agent(state=None)
    station.welcome()
    in_transit = agent.send("bob", b"1")
    station.expect(Data)
    agent.suspend()
    unsent = agent.send("bob", b"2")
    agent.close()
    assert in_transit.state == "unknown"
    assert repr(unsent) == "Receipt(number=2, state='dropped', reason='closed', id=None)"
    assert [record.levelname for record in caplog.records if "2 unconfirmed" in record.message] == ["ERROR"]


def test_flush_covers_earlier_runs(make_agent, station):
    agent = make_agent()
    assert agent.flush(0)
    station.expect(Hello)
    agent.send("bob", b"1")
    agent.close(0)
    agent = make_agent()
    assert not agent.flush(0.01)
    hello = station.welcome()
    station.send(Uack(hello.epoch, station.expect(Data).number, 1, 1))
    assert agent.flush(10)


def test_waits_end_with_the_membership(make_agent, station):
    agent = make_agent()
    receipt = agent.send("bob", b"x")
    station.expect(Hello)
    station.send(Refused("revoked", "no longer"))
    assert not agent.flush()
    assert receipt.wait() == "pending"


def test_every_concurrent_close_returns_with_the_state_released(make_agent):
    agent = make_agent()
    agent.send("bob", b"x")
    with ThreadPoolExecutor(1) as pool:
        patient = pool.submit(agent.close, 60)
        agent.close(0)
        make_agent()
        patient.result(10)
