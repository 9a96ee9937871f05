"""Messages that expire, from one application to another. A slow machine only makes the waits longer."""

from __future__ import annotations

import logging
import subprocess
import sys
import time
from pathlib import Path

import pytest

from roamcast.mh_agent import Agent, Live, Message, Subscription, clock
from roamcast.mh_agent.cli import EXIT_FAILED, main
from roamcast.mss_station.testing import LocalGroup
from tests.integration.lifetimes import BRIEF_S, LONG_S, ROUND_TRIP_S, outlive
from tests.integration.outcomes import stored, texts
from tests.support.waiting import TIMEOUT_S, until

YEAR_US = 365 * 86_400 * 10**6


@pytest.fixture(scope="module")
def group():
    with LocalGroup(3, topics=["door", "gate"]) as running:
        yield running


def test_a_backlog_skips_what_has_expired_after_a_restart_and_wakes_nobody(group):
    sender, absent = group.agent("a1", "s1"), group.agent("b1", "s2")
    group.agent("c1", "s2").close()
    absent.close()
    large = 200_000 * "x"
    stored(*sender.send_many("b1", 8 * [large], ttl=BRIEF_S), sender.send("c1", "one", ttl=LONG_S))
    outlive()
    group.station("s2").restart()
    waiting = until(lambda: [host.name for host in group.station("s2").admin.hosts.waiting()], "a host waits")
    assert waiting == ["c1"]

    before = time.time()
    stored(sender.send("b1", "two", ttl=LONG_S), sender.send("b1", "three"))
    after = time.time()
    returned = group.agent("b1", "s3")
    two, three = returned.receive(TIMEOUT_S), returned.receive(TIMEOUT_S)
    assert (two.text, three.text, three.expires_at) == ("two", "three", None)
    assert before <= two.time <= three.time <= after
    assert before - ROUND_TRIP_S <= two.expires_at - LONG_S <= after


@pytest.mark.parametrize("error_us", [-YEAR_US, YEAR_US])
def test_a_message_expires_in_the_recipients_agent_whatever_the_devices_clocks_show(group, monkeypatch, error_us):
    monkeypatch.setattr(clock, "wall", lambda: time.time_ns() // 1_000 + error_us)
    sender, busy = group.agent(f"a{error_us}", "s1"), group.agent(name := f"b{error_us}", "s2")
    stored(sender.send(name, "stale", ttl=1), sender.send(name, "fresh", ttl=LONG_S), sender.send(name, "end"))
    until(lambda: busy.status["in_hand"] == 3, "the agent has all three")
    outlive(1)
    assert texts(busy) == ["fresh"]


def test_a_message_that_was_never_sent_gets_the_receipt_expired(group):
    sender, recipient = group.agent("a3"), group.agent("b3")
    group.cut("a3")
    until(lambda: sender.status["state"] != "open", "the sender is offline")
    brief, lasting = sender.send("b3", "brief", ttl=BRIEF_S), sender.send("b3", "lasting", ttl=LONG_S)
    assert brief.wait(TIMEOUT_S) == "expired"
    across_restart = sender.send("b3", "across a restart", ttl=1)
    sender.close(0)
    outlive(1)
    group.restore()
    sender = group.agent("a3")
    stored(sender.send("b3", "end"))
    assert texts(recipient) == ["lasting"]
    states = [sender.receipt(receipt.key).state for receipt in (brief, lasting, across_restart)]
    assert states == ["expired", "stored", "expired"]
    assert [receipt.key for receipt in sender.receipts()] == [brief.key, across_restart.key]


def test_time_on_a_stalled_link_counts(group):
    sender, recipient = group.agent("a4", "s1"), group.agent("b4", "s1")
    group.cut("a4", silent=True)
    durable, live = sender.send("b4", "durable", ttl=0.5), sender.send("b4", "live", deadline=0.5)
    outlive(0.5)
    group.restore()
    stored(durable, sender.send("b4", "end"))
    event = recipient.receive(TIMEOUT_S)
    assert not isinstance(event, Live) and event.text == "end"
    assert (live.state, live.reason) in {("dropped", "expired"), ("sent", "")}, "a failover leaves it unanswered"


def test_an_expired_retained_message_is_not_delivered_and_clears_no_newer_one(group):
    sender, subscriber = group.agent("a5", "s1"), group.agent("b5", "s1")
    stored(
        sender.publish("door", "older", retain=True),
        sender.publish("door", "brief", retain=True, ttl=BRIEF_S),
        sender.publish("gate", "brief", retain=True, ttl=BRIEF_S),
        sender.publish("gate", "newer", retain=True),
    )
    outlive()
    stored(subscriber.subscribe("door"), subscriber.subscribe("gate"))
    events = [subscriber.receive(TIMEOUT_S) for _ in range(3)]
    assert [type(event) for event in events] == [Subscription, Subscription, Message]
    assert (events[2].topic, events[2].text, events[2].retained) == ("gate", "newer", True)


def test_a_message_is_not_redelivered_once_it_has_expired(group):
    sender, worker = group.agent("a6"), group.agent("b6")
    stored(sender.send("b6", "failed", ttl=4), sender.send("b6", "end"))
    with pytest.raises(ZeroDivisionError), worker.reader():
        1 / (worker.receive(TIMEOUT_S) is None)
    outlive(4)
    assert worker.receive(TIMEOUT_S).text == "end"


def test_a_parked_message_keeps_its_times(group):
    sender, worker = group.agent("a7"), group.agent("b7")
    stored(*(sender.send("b7", text, ttl=ttl) for text, ttl in (("brief", 4), ("lasting", LONG_S), ("done", None))))
    _, lasting, done = (worker.receive(TIMEOUT_S) for _ in range(3))
    done.ack()
    assert worker.status["parked"] == 2
    worker.close()
    outlive(4)
    worker = group.agent("b7", wait=False)
    again = worker.receive(TIMEOUT_S)
    assert (again.text, again.time, again.expires_at) == ("lasting", lasting.time, lasting.expires_at)
    assert worker.status["parked"] == 1


def test_expired_messages_behind_an_unfinished_one_do_not_close_the_window(group):
    sender, worker = group.agent("a11"), group.agent("b11")
    stored(sender.send("b11", "request"))
    assert worker.receive(TIMEOUT_S).text == "request"
    stored(*sender.send_many("b11", 600 * ["stale"], ttl=1e-6), sender.send("b11", "end"))
    assert worker.receive(TIMEOUT_S).text == "end"
    worker.close()
    assert texts(group.agent("b11")) == ["request"]


def test_a_long_deadline_is_reported_once(group, caplog):
    sender = group.agent("a8")
    with caplog.at_level(logging.WARNING):
        for deadline_s in (0.5, 600, 600):
            sender.broadcast("open the door", deadline=deadline_s)
    (warning,) = [record.getMessage() for record in caplog.records]
    assert "a deadline of 600 s exceeds the group's live-delta of 0.5 s" in warning and "pass ttl" in warning


def test_the_command_reports_a_long_deadline(group):
    group.enrol("a12")
    command = [Path(sys.executable).with_name("mh-agent"), "send", group.credential("a12"), "--all", "x"]
    command += ["--deadline", "60"]
    assert "pass ttl" in subprocess.run(command, capture_output=True, text=True, timeout=120).stderr


def test_the_command_reports_a_message_that_expired_offline(group, capsys):
    group.enrol("a9")
    group.cut("a9")
    assert main(["send", str(group.credential("a9")), "--to", "a9", "--ttl", "0.1", "late"]) == EXIT_FAILED
    assert "expired" in capsys.readouterr().err
    group.restore()


@pytest.mark.parametrize(
    ("arguments", "error", "text"),
    [
        ({"ttl": 0}, ValueError, "pass None for no limit"),
        ({"ttl": float("nan")}, ValueError, "greater than 0"),
        ({"ttl": float("inf")}, ValueError, "at most"),
        ({"ttl": "60"}, TypeError, "number of seconds"),
        ({"ttl": 60, "deadline": 0.5}, ValueError, "not both"),
    ],
)
def test_a_bad_ttl_is_named_and_nothing_is_sent(group, arguments, error, text):
    if "a10" not in group.credentials:
        group.enrol("a10")
    with Agent(group.credential("a10"), suspended=True) as agent:
        with pytest.raises(error, match=text):
            agent.send("a10", "x", **arguments)
        assert agent.status["outbox"] == 0
