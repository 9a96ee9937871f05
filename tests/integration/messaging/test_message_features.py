"""Headers, replies, `redelivered` and lasting receipts through real stations."""

from __future__ import annotations

import signal
import subprocess
import sys
from collections.abc import Iterator

import pytest

from roamcast.mh_agent import Live, Presence, StateLost
from roamcast.middleware.model.payloads import MARKER
from roamcast.mss_station.testing import LocalGroup
from tests.integration.outcomes import take
from tests.support.waiting import TIMEOUT_S, until

HEADERS = {"type": "job", "token": "t" * 4_000}

KILLED_READER = """
import os, signal, sys
from roamcast.mh_agent import Agent
assert not Agent(sys.argv[1]).receive().redelivered
os.kill(os.getpid(), signal.SIGKILL)
"""


@pytest.fixture(scope="module")
def group() -> Iterator[LocalGroup]:
    with LocalGroup(2, topics=["news"], settings={"spool-grace": "100ms"}, proxies=False) as group:
        yield group


@pytest.fixture
def lone_station() -> Iterator[LocalGroup]:
    """A group in which a slow attachment cannot take an agent to another station."""
    with LocalGroup(proxies=False) as group:
        yield group


def test_a_body_that_starts_with_the_marker_may_have_the_full_size(group):
    sender, receiver = group.agent("large", "s1"), group.agent("roomy", "s2")
    durable, live = MARKER.ljust(256 << 10), MARKER.ljust(64 << 10)
    assert sender.send("roomy", durable).wait(TIMEOUT_S) == "stored"
    assert receiver.receive(TIMEOUT_S).body == durable
    assert until(lambda: sender.send("roomy", live, deadline=60) and receiver.receive(1), "a live message").body == live
    sender.leave()
    receiver.leave()


def test_headers_survive_the_backlog_a_restart_and_a_move(group):
    ada, bob = group.agent("ada", "s1"), group.agent("bob", "s1")
    bob.close()
    bodies = [b"", MARKER + bytes(2), bytes(100_000)]
    requests = ada.send_many("bob", bodies, headers=HEADERS)
    assert ada.send("bob", bodies[1]).wait(TIMEOUT_S) == "stored"
    group.station("s1").restart()
    group.sync()
    bob = group.agent("bob", "s2")
    events = [bob.receive(TIMEOUT_S) for _ in range(4)]
    assert [(event.body, event.headers) for event in events] == [*((body, HEADERS) for body in bodies), (bodies[1], {})]
    assert not any(event.redelivered for event in events)

    bob.reply(events[2], "done", headers={"ok": "yes"})
    reply = ada.receive(TIMEOUT_S)
    assert (reply.in_reply_to, reply.text, reply.headers, reply.mail) == (requests[2].key, "done", {"ok": "yes"}, True)


def test_retained_and_live_messages_have_headers(group):
    cy, dee = group.agent("cy", "s1"), group.agent("dee", "s2")

    def publish(body):
        """Retain `body`, and return once dee's station has it."""
        cy.broadcast(body, "news", retain=True, headers=HEADERS)
        cy.send("dee", "published")
        return list(iter(lambda: event if (event := dee.receive(TIMEOUT_S)).body != b"published" else None, None))

    assert publish(b"sun") == []
    dee.subscribe("news")
    assert dee.receive(TIMEOUT_S).state == "subscribed"
    retained = dee.receive(TIMEOUT_S)
    assert (retained.body, retained.headers, retained.retained, retained.redelivered) == (b"sun", HEADERS, True, False)
    assert [(event.body, event.headers) for event in publish(b"")] == [(b"", HEADERS)]
    dee.subscribe("news")
    dee.send("dee", "nothing is retained")
    assert dee.receive(TIMEOUT_S).state == "subscribed" and dee.receive(TIMEOUT_S).text == "nothing is retained"

    live = until(lambda: cy.send("dee", b"now", deadline=5, headers=HEADERS) and dee.receive(0.2), "a live message")
    assert isinstance(live, Live) and (live.body, live.headers) == (b"now", HEADERS)


def test_only_the_message_of_a_killed_process_is_redelivered(lone_station):
    group = lone_station
    eve, credential = group.agent("eve"), group.credential("fay")
    eve.send("fay", "first")
    killed = subprocess.run([sys.executable, "-c", KILLED_READER, credential], timeout=TIMEOUT_S, check=False)
    assert killed.returncode == -signal.SIGKILL
    eve.send("fay", "second")
    fay = group.agent("fay")
    events = [fay.receive(TIMEOUT_S) for _ in range(2)]
    assert [(event.text, event.redelivered) for event in events] == [("first", True), ("second", False)]

    fay.close()
    credential.with_suffix(".state").unlink()
    fay = group.agent("fay")
    assert isinstance(take(fay), StateLost)
    events = [take(fay) for _ in range(2)]
    assert [(event.text, event.redelivered) for event in events] == [("first", True), ("second", True)]
    assert list(fay.drain(TIMEOUT_S)) == []
    eve.send("fay", "third")
    fay.resume()
    assert not fay.receive(TIMEOUT_S).redelivered


def test_a_refusal_is_learned_after_a_restart(group):
    gus = group.agent("gus")
    gus.suspend()
    key = gus.send("nobody", "hello").key
    gus.close()
    for _ in range(2):
        gus = group.agent("gus")
        (receipt,) = gus.receipts()
        assert (receipt.key, receipt.wait(TIMEOUT_S)) == (key, "refused") and "nobody" in receipt.reason
        gus.close()


def test_a_suspended_host_goes_offline_without_any_traffic() -> None:
    with LocalGroup(settings={"presence": True, "presence-grace": "1ms"}, proxies=False) as group:
        ada, bob = group.agent("ada"), group.agent("bob")
        bob.subscribe(Presence.topic("ada"))
        assert bob.receive(TIMEOUT_S).state == "subscribed"
        assert bob.receive(TIMEOUT_S).online
        ada.suspend()
        assert not bob.receive(TIMEOUT_S).online
