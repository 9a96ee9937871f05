"""Effects of the manual's procedures that its pages do not show: at the other station, and on attached hosts."""

from __future__ import annotations

import json
import signal
import subprocess
import sys
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import pytest

from roamcast.mh_agent import Agent, Live, Presence
from tests.docs.pages import Step, Terminal
from tests.support.harness import until


def start_group(home: Path) -> Iterator[Terminal]:
    with closing(Terminal(home)) as terminal:
        terminal.start_group()
        yield terminal


@pytest.fixture(scope="module")
def shared_group(tmp_path_factory) -> Iterator[Terminal]:
    yield from start_group(tmp_path_factory.mktemp("group"))


@pytest.fixture
def own_group(tmp_path) -> Iterator[Terminal]:
    yield from start_group(tmp_path)


def run(terminal: Terminal, script: str, *output: str) -> None:
    terminal.perform(Step("sh", script, output=list(output)))


def run_until(terminal: Terminal, script: str, *output: str) -> None:
    terminal.perform(Step("sh", script, {"retry": ""}, list(output)))


def wait_attached(agent: Agent, station: str) -> None:
    until(lambda: (agent.status["station"], agent.status["state"]) == (station, "open"), f"attached to {station}")


def attach(terminal: Terminal, host: str, station: str) -> Agent:
    agent = Agent(terminal.home / f"{host}.toml")

    def attached() -> bool:
        """An agent also tries the other station when its first choice answers slowly."""
        status = agent.status
        if status["station"] != station:
            agent.move(station)
        return (status["station"], status["state"]) == (station, "open")

    until(attached, f"attached to {station}")
    return agent


def test_a_setting_reaches_the_other_station(shared_group):
    run(shared_group, "mss-station config set north settings/away-max 14d")
    run(shared_group, "mss-station config list north --settings", "...Time that a message may wait...")
    run_until(shared_group, "mss-station config get south settings/away-max", "14d")


def test_station_mail_is_printed_once(shared_group):
    run(shared_group, "mss-station mail send north south 'backup done'", "message 1 accepted for delivery to south")
    run_until(shared_group, "mss-station mail read south", "north backup done")
    run(shared_group, 'test -z "$(mss-station mail read south)"')


def test_an_embedded_station_sends_mail_to_a_command(own_group):
    program = """
import threading
from roamcast.mss_station import Station

with Station("north") as station:
    running = threading.Thread(target=station.run)
    running.start()
    station.ready.wait(60)
    print("number", station.send("south", b"how far are you?", timeout=60))
    print(station.receive(timeout=60).body)
    station.stop()
    running.join()
"""
    (own_group.home / "program.py").write_text(program)
    run(own_group, "kill $(cat north/lock); flock north/lock true; python -u program.py > program.out &")
    run_until(own_group, "mss-station mail read south", "north how far are you?")
    run(own_group, "mss-station mail send south north 'half way'")
    run_until(own_group, "cat program.out", "number 1", "b'half way'")


def test_hosts_at_two_stations_use_topics_presence_and_live_messages(own_group):
    run(own_group, "mss-station topics add north weather --send ada; mss-station config set north settings/presence on")
    run_until(own_group, "mss-station topics list south", "weather ada @backend, @trusted ...", "presence is on...")
    with attach(own_group, "ada", "north") as ada, attach(own_group, "eve", "south") as eve:
        ada.broadcast(b"rain by six", topic="weather", retain=True)
        ada.send("eve", b"subscribe now")
        message = eve.receive(timeout=60)
        assert (message.sender, message.mail, message.body) == ("ada", True, b"subscribe now")
        eve.subscribe("weather")
        assert eve.receive(timeout=60).state == "subscribed"
        message = eve.receive(timeout=60)
        assert (message.retained, message.body) == (True, b"rain by six")
        ada.broadcast(b"dry again", topic="weather")
        message = eve.receive(timeout=60)
        assert (message.retained, message.body) == (False, b"dry again")

        eve.subscribe(Presence.topic("ada"))
        until(lambda: isinstance(event := eve.receive(timeout=1), Presence) and event.online, "ada is present")

        def live_message_arrives() -> bool:
            receipt = ada.broadcast(b"60.17 N 24.94 E", deadline=0.3)
            event = eve.receive(timeout=0.3)
            assert receipt.state in ("sent", "dropped")
            return isinstance(event, Live) and (event.sender, event.body) == ("ada", b"60.17 N 24.94 E")

        until(live_message_arrives, "a live message crosses the stations")

        run(own_group, "mss-station topics revoke south weather send ada")
        run_until(own_group, "mss-station topics list north", "weather nobody @backend, @trusted ...")
        receipt = ada.broadcast(b"snow", topic="weather")
        assert receipt.wait(timeout=60) == "refused"
        assert receipt.reason == "no right to send on 'weather' (topics/weather/send)"


def test_hosts_continue_after_their_station_is_retired(own_group):
    with attach(own_group, "bob", "south") as bob:
        run(own_group, "mss-station stations retire north south", "south is being retired; its successor is north.")
        run_until(own_group, "mss-station stations list north", "south 2 retired, successor north final ...")
        wait_attached(bob, "north")
        assert bob.broadcast(b"still here").wait(timeout=60) == "stored"


def test_hosts_continue_after_their_station_is_declared_lost(own_group):
    with attach(own_group, "bob", "south") as bob:
        run(own_group, "kill -9 $(cat south/lock)")
        run_until(own_group, "mss-station stations retire north south --lost")
        wait_attached(bob, "north")
        assert bob.broadcast(b"still here").wait(timeout=60) == "stored"


def test_the_audit_cannot_decide_a_day_without_logs(shared_group):
    run(shared_group, "mss-station logs upload north uploaded; mss-station logs upload south uploaded")
    command = "roamcast-audit --logs uploaded --out audit --engine local"
    shared_group.perform(Step("sh", command, {"exit": "4"}, ["UNDECIDED...no log of any station..."]))
    report = json.loads(next((shared_group.home / "audit").glob("20*/report.json")).read_text())
    assert report["verdict"] == "undecided"


def test_interrupt_ends_a_waiting_agent_with_one_traceback(shared_group):
    program = """
from roamcast.mh_agent import Agent

with Agent("ada.toml") as agent:
    agent.broadcast(b"on the road")
    for event in agent:
        event.ack()
        print(event.own, event.body, flush=True)
"""
    command = [sys.executable, "-c", program]
    pipes = {"stdout": subprocess.PIPE, "stderr": subprocess.PIPE}
    with subprocess.Popen(command, cwd=shared_group.home, text=True, **pipes) as agent:
        try:
            assert agent.stdout.readline() == "True b'on the road'\n"
            agent.send_signal(signal.SIGINT)
            _, errors = agent.communicate(timeout=20)
        finally:
            agent.kill()
    assert agent.returncode == -signal.SIGINT
    assert errors.count("Traceback") == 1
    assert errors.endswith("KeyboardInterrupt\n")
