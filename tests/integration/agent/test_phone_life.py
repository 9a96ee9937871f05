"""The life of an app on a phone, judged by what the applications at both ends see."""

from __future__ import annotations

import shutil
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from roamcast.mh_agent import Agent, AgentEnded, Message, StateLost
from roamcast.mss_station.testing import LocalGroup
from tests.soak.real.small_disk import UNSHARE
from tests.support.tools import MOUNT_NAMESPACE, lacking
from tests.support.waiting import TIMEOUT_S


@pytest.fixture(scope="module")
def group() -> Iterator[LocalGroup]:
    with LocalGroup(1, topics=["news"]) as group:
        yield group


def enrol(group: LocalGroup, name: str):
    """Return an open office, and the credential of a phone that has had a session."""
    with group.agent(name) as phone:
        assert phone.send(name, "first session").wait(TIMEOUT_S) == "stored"
        phone.receive(TIMEOUT_S).ack()
    return group.agent(f"{name}-office"), group.credential(name)


def messages_until(agent: Agent, last: str) -> list[Message]:
    found: list[Message] = []
    while not found or found[-1].text != last:
        event = agent.receive(TIMEOUT_S)
        assert event is not None, found
        event.ack()
        if isinstance(event, Message):
            found.append(event)
    return found


def test_a_drain_completes_on_a_topic_that_is_never_silent(group):
    office, credential = enrol(group, "busy")
    with Agent(credential) as phone:
        assert phone.subscribe("news").wait(TIMEOUT_S) == "stored"
    backlog = [str(number) for number in range(700)]  # more than a window
    office.broadcast_many(backlog, "news")
    assert office.flush(TIMEOUT_S)
    with Agent(credential, suspended=True) as phone:
        events, texts = phone.drain(TIMEOUT_S), []
        for event in events:
            event.ack()
            if isinstance(event, Message):
                texts.append(event.text)
                if len(texts) > 690:
                    office.publish("news", "later").wait(TIMEOUT_S)
        assert events.complete and texts[:700] == backlog and phone.status["state"] == "off"
        office.publish("news", "last")
        phone.resume()
        rest = messages_until(phone, "last")
    assert len(texts) + len(rest) == 700 + (len(texts) - 690) + 1


def test_a_restored_state_sends_nothing_twice_and_confuses_no_keys(group):
    office, credential = enrol(group, "restored")
    state = credential.with_suffix(".state")
    with Agent(credential, suspended=True) as phone:
        payment = phone.send(office.name, "pay 10").key
    backup = state.read_bytes()
    with Agent(credential) as phone:
        order_a = phone.send(office.name, "order A")
        assert order_a.wait(TIMEOUT_S) == "stored"
    state.write_bytes(backup)
    with Agent(credential, suspended=True) as phone:
        order_b = phone.send(office.name, "order B")
        phone.resume()
        assert isinstance(phone.receive(TIMEOUT_S), StateLost)
        seen = messages_until(office, "order B")
        assert [(one.text, one.key) for one in seen] == [
            ("pay 10", payment),
            ("order A", order_a.key),
            ("order B", order_b.key),
        ]
        assert order_b.key != order_a.key
        assert [phone.receipt(key).state for key in (payment, order_a.key)] == ["unknown", "unknown"]


def test_a_replaced_device_remembers_that_and_can_rejoin_with_its_messages(group, tmp_path):
    office, credential = enrol(group, "copied")
    with Agent(credential, suspended=True) as phone:
        key = phone.send(office.name, "queued").key
    command = [Path(sys.executable).with_name("mh-agent"), "send", shutil.copy(credential, tmp_path), "--take-over"]
    done = subprocess.run([*command, "--to", office.name, "test"], capture_output=True, text=True, check=True)
    assert "had another state, which is now replaced" in done.stderr
    with Agent(credential) as phone:
        assert phone.receipt(key).wait(TIMEOUT_S) == "refused"
    with Agent(credential, suspended=True) as phone:
        (receipt,) = phone.receipts()
        assert (receipt.key, receipt.state) == (key, "refused") and receipt.reason.startswith("replaced")
        with pytest.raises(AgentEnded, match="rejoin"):
            phone.send(office.name, "not accepted")
        with pytest.raises(AgentEnded, match="replaced"):
            phone.receive(0)
        phone.rejoin()
        assert receipt.wait(TIMEOUT_S) == "stored" and phone.ended_well
        assert isinstance(phone.receive(TIMEOUT_S), StateLost)
    with Agent(credential) as phone:
        phone.send(office.name, "next run")
        assert [one.text for one in messages_until(office, "next run")] == ["test", "queued", "next run"]


def test_a_command_in_a_script_takes_over_only_when_told_to(group, tmp_path):
    office, credential = enrol(group, "typed")
    program, copy = Path(sys.executable).with_name("mh-agent"), shutil.copy(credential, tmp_path)

    def run(*arguments):
        command = [program, *arguments]
        return subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=120)

    with Agent(credential) as phone:
        assert phone.send(office.name, "first").wait(TIMEOUT_S) == "stored"
        for done in (run("send", copy, "--to", office.name, "refused"), run("listen", copy)):
            assert done.returncode == 3 and "--take-over" in done.stderr
        assert phone.send(office.name, "unaffected").wait(TIMEOUT_S) == "stored"
    assert run("send", copy, "--take-over", "--to", office.name, "told").returncode == 0
    assert [one.text for one in messages_until(office, "told")] == ["first", "unaffected", "told"]


FULL_PHONE = """
import contextlib, subprocess, sys
from roamcast.mh_agent import Agent, StateWriteError

credential, volume, office = sys.argv[1:]
subprocess.run(["mount", "-t", "tmpfs", "-o", "size=2m", "tmpfs", volume], check=True)
sent = 0
with Agent(credential, state=f"{volume}/state", suspended=True) as phone, contextlib.suppress(StateWriteError):
    while True:
        phone.send(office, str(sent).ljust(10_000))
        sent += 1
with open(f"{volume}/photos", "wb", buffering=0) as file, contextlib.suppress(OSError):
    while True:
        file.write(bytes(4096))
with Agent(credential, state=f"{volume}/state", suspended=True) as phone, phone.reader():
    print(sent, *[event.text for event in phone.drain(120) if hasattr(event, "text")])
    phone.resume()
    assert phone.send(office, "last").wait(120) == "stored"
"""


def test_a_phone_with_a_full_disk_receives_and_sends_what_it_has_queued(group, tmp_path):
    if shutil.which(UNSHARE[0]) is None or subprocess.run([*UNSHARE, "true"], capture_output=True).returncode:
        lacking(*MOUNT_NAMESPACE)
    office = group.agent("full-office")
    group.enrol(["full"])
    assert office.send("full", "job").wait(TIMEOUT_S) == "stored"
    command = [*UNSHARE, sys.executable, "-c", FULL_PHONE, group.credential("full"), tmp_path, office.name]
    sent, *received = subprocess.check_output(command, text=True).split()
    assert int(sent) > 150 and received == ["job"]
    assert [one.text.strip() for one in messages_until(office, "last")] == [*map(str, range(int(sent))), "last"]
