"""Live messages through `Agent`: sent now or not at all, and never stored."""

from __future__ import annotations

import asyncio
import os
import threading
import time
import weakref
from collections.abc import Callable
from decimal import Decimal
from pathlib import Path
from typing import Any

import pytest

from roamcast.mh_agent import Agent, AgentClosed, AsyncAgent, BadAddressee, Live, clock
from roamcast.mh_agent.cli import main
from roamcast.mh_agent.network import uplink_queue
from roamcast.middleware.model.fragments import Fragment
from roamcast.middleware.model.host_frames import Data, Hello, LiveData, LiveMsg, LiveRefused, Ping, Refused
from roamcast.middleware.model.rows import Kind
from roamcast.middleware.model.settings import SECOND
from roamcast.transport.wire.host_fast import decode_up

BODY = bytes(48 << 10)
FLOOD_S = 60.0


@pytest.fixture
def station(make_station: Callable[..., Any]) -> Any:
    """A station with a short receive queue."""
    return make_station(queue=4)


@pytest.fixture
def attached(make_agent: Callable[..., Agent], station: Any) -> Agent:
    agent = make_agent()
    station.welcome()
    assert agent.wait_for(lambda: agent.status["state"] == "open", 10)
    return agent


@pytest.fixture
def no_waiting(monkeypatch: pytest.MonkeyPatch) -> None:
    """Keep a busy machine from shortening deadlines."""
    monkeypatch.setattr(uplink_queue, "WAIT_UNIT", 60 * SECOND)


def live(body: bytes, topic: str = "", kind: Kind = Kind.BROADCAST, left: int = 10_000_000) -> LiveMsg:
    return LiveMsg(0, (70, 2), "bob", 7, kind, topic, left, time.time_ns() // 1_000, body)


def dropped(agent: Agent, receipt: Any) -> str:
    assert agent.wait_for(lambda: receipt.state == "dropped", 10)
    reason: str = receipt.reason
    return reason


@pytest.mark.usefixtures("no_waiting")
def test_a_live_message_is_sent_and_its_receipt_does_not_wait(attached: Agent, station: Any) -> None:
    receipts = [attached.broadcast(b"all", deadline=0.25), attached.send("bob", b"mail", deadline=1)]
    receipts.append(attached.broadcast(bytearray(b"topic"), "t", deadline=2))
    assert [receipt.wait() for receipt in receipts] == ["sent"] * 3
    frames = [station.expect(LiveData) for _ in range(3)]
    sent = [(frame.to, frame.is_topic, frame.deadline, frame.body) for frame in frames]
    assert sent == [
        (None, False, 250_000, b"all"),
        ("bob", False, 1_000_000, b"mail"),
        ("t", True, 2_000_000, b"topic"),
    ]
    assert len({frame.tag for frame in frames}) == 3 and all(frame.tag for frame in frames)
    assert attached.status["live"] == {"sent": 3, "given": 0, "dropped": 0, "expired": 0}


def test_a_drop_at_the_station_shows_in_the_receipt(attached: Agent, station: Any) -> None:
    first, second = attached.broadcast(b"1", deadline=1), attached.broadcast(b"2", deadline=1)
    tag = station.expect(LiveData).tag
    station.send(LiveRefused("expired", "it was over", tag))
    assert dropped(attached, first) == "expired" and second.state == "sent"
    assert attached.status["live"]["dropped"] == 1


def test_unreferenced_receipts_are_forgotten(attached: Agent, station: Any) -> None:
    gone = weakref.ref(attached.broadcast(b"1", deadline=1))
    station.send(LiveRefused("expired", "it was over", station.expect(LiveData).tag))
    assert gone() is None and attached.wait_for(lambda: attached.status["live"]["dropped"] == 1, 10)


def test_without_a_link_it_is_dropped_and_nothing_raised(make_agent: Callable[..., Agent], station: Any) -> None:
    agent = make_agent()
    receipt = agent.broadcast(b"x", deadline=1)
    assert (receipt.wait(), receipt.reason) == ("dropped", "not-attached")
    station.welcome()
    agent.broadcast(b"durable")
    station.expect(Data)
    assert not [frame for frame in station.received if isinstance(frame, LiveData)], "it is not sent later either"


@pytest.mark.parametrize("deadline", [0, -1, float("nan"), float("inf")])
def test_a_deadline_out_of_range(attached: Agent, deadline: float) -> None:
    with pytest.raises(ValueError, match="deadline"):
        attached.send("bob", b"x", deadline=deadline)


@pytest.mark.parametrize("deadline", [10**400, 1e300, 86_401])
def test_a_deadline_of_more_than_a_day(attached: Agent, deadline: float) -> None:
    with pytest.raises(ValueError, match="deadline must be greater than 0 and at most 86400 seconds"):
        attached.broadcast(b"x", deadline=deadline)


@pytest.mark.parametrize("deadline", ["1", [], Decimal(1), True, b"1"])
def test_a_deadline_that_is_no_number(attached: Agent, station: Any, deadline: Any) -> None:
    for call in (attached.broadcast, lambda body, **more: attached.send("bob", body, **more)):
        with pytest.raises(TypeError, match=f"deadline must be .*int or float., not {type(deadline).__name__}"):
            call(b"x", deadline=deadline)


@pytest.mark.parametrize("deadline", [None, 1])
def test_names_that_are_no_text(attached: Agent, deadline: float | None) -> None:
    for name in (5, b"t"):
        with pytest.raises(TypeError, match=f"topic must be a str, not {type(name).__name__}"):
            attached.broadcast(b"x", topic=name, deadline=deadline)  # type: ignore[arg-type]
        with pytest.raises(TypeError, match=f"host must be a str, not {type(name).__name__}"):
            attached.send(name, b"x", deadline=deadline)  # type: ignore[arg-type]
    with pytest.raises(TypeError, match="topic must be a str"):
        attached.subscribe(5)  # type: ignore[arg-type]
    assert attached.status["outbox"] == 0


@pytest.mark.parametrize("deadline", [None, 1])
def test_a_direct_message_without_a_recipient_is_not_broadcast(
    attached: Agent, station: Any, deadline: float | None
) -> None:
    with pytest.raises(BadAddressee, match="requires a recipient"):
        attached.send(None, b"secret", deadline=deadline)  # type: ignore[arg-type]
    attached.send("bob", b"mail")
    frame = station.expect(Data)
    assert (frame.to, frame.number, frame.body) == ("bob", 1, b"mail")
    assert not [frame for frame in station.received if isinstance(frame, LiveData)]


def test_invalid_arguments_raise(attached: Agent) -> None:
    with pytest.raises(ValueError, match="retained"):
        attached.broadcast(b"x", "t", retain=True, deadline=1)
    with pytest.raises(BadAddressee):
        attached.broadcast(b"x", "", deadline=1)
    attached.close()
    with pytest.raises(AgentClosed):
        attached.broadcast(b"x", deadline=1)


def test_nothing_is_written_for_it(
    attached: Agent, station: Any, credential: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    state, synced = credential.with_suffix(".state"), []
    before = state.read_bytes()
    monkeypatch.setattr(os, "fsync", synced.append)
    for _ in range(20):
        attached.broadcast(b"x", deadline=1)
    for _ in range(20):
        station.expect(LiveData)
    assert state.read_bytes() == before and not synced


def test_a_burst_leaves_in_order_with_a_durable_message_in_it(
    attached: Agent, station: Any, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(uplink_queue, "LIVE_WAIT", 60 * SECOND)
    bodies = [b"%d" % i for i in range(500)]
    receipts = [attached.broadcast(body, deadline=None if body == b"400" else 60) for body in bodies]
    assert [station.expect(Data | LiveData).body for _ in bodies] == bodies
    assert [receipt.state for receipt in receipts].count("sent") == 499


def test_a_burst_reaches_the_application(attached: Agent, station: Any) -> None:
    bodies = [b"%d" % i for i in range(900)]  # more than the thread reads at once
    with attached._driver.lock:
        station.send(*(live(body, left=60 * SECOND) for body in bodies))
    assert [attached.receive(10).body for _ in bodies] == bodies


def test_messages_that_wait_for_a_deferred_sync_are_bounded_and_age(
    make_agent: Callable[..., Agent], station: Any, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(uplink_queue, "LIVE_MESSAGES_MAX", 2)
    agent = make_agent(sync="deferred")
    station.welcome()
    assert agent.wait_for(lambda: agent.status["state"] == "open", 10)
    with agent._driver.lock:  # its thread waits for that
        agent.broadcast(b"durable")
        late, kept, surplus = (agent.broadcast(b"x", deadline=deadline) for deadline in (0.05, 60, 60))
        assert (late.state, kept.state, surplus.reason) == ("sent", "sent", "congested")
        now = clock.now
        monkeypatch.setattr(clock, "now", lambda: now() + SECOND // 10)
    assert station.expect(LiveData).deadline <= 60 * SECOND - SECOND // 10
    assert dropped(agent, late) == "expired"


def test_a_congested_link(attached: Agent, station: Any) -> None:
    """While the station does not read, live messages are dropped and durable ones wait, keeping their order."""
    receipts: list[Any] = []
    end = time.monotonic() + FLOOD_S
    while not any(receipt.state == "dropped" for receipt in receipts):
        assert time.monotonic() < end, "the link takes everything"
        assert attached.wait_for(lambda: not attached._driver._pending, 10)
        receipts.append(attached.broadcast(BODY, deadline=1))
    assert {receipt.reason for receipt in receipts if receipt.state == "dropped"} == {"congested"}
    durable = 20
    for i in range(durable):
        attached.broadcast(b"%d" % i + BODY)
        receipts.append(attached.broadcast(b"between", deadline=1))
    assert attached.wait_for(lambda: not attached._driver._pending, 10)
    waiting = [decode_up(data) for data in attached._driver._link.queue.frames.copy()]
    assert sum(isinstance(frame, Fragment) and frame.offset == 0 for frame in waiting) <= durable
    assert all(isinstance(frame, Fragment | Ping) for frame in waiting)  # a flood of over a second starts a probe
    bodies = [station.expect(Data, FLOOD_S).body for _ in range(durable)]
    assert bodies == [b"%d" % i + BODY for i in range(durable)]
    attached.broadcast(b"last")
    station.expect(Data, FLOOD_S)
    arrived = [frame for frame in station.received if isinstance(frame, LiveData)]
    assert len(arrived) == sum(receipt.state == "sent" for receipt in receipts)
    assert attached.status["live"]["dropped"] == len(receipts) - len(arrived)
    numbers = [frame.number for frame in station.received if isinstance(frame, Data | LiveData)]
    assert numbers == sorted(numbers), "each behind the durable message before it"


def test_an_incoming_live_message_is_an_event(attached: Agent, station: Any) -> None:
    station.send(live(b"all"), live(b"mail", kind=Kind.MAIL), live(b"on t", "t", Kind.TOPIC))
    events = [attached.receive(10) for _ in range(3)]
    assert all(isinstance(event, Live) for event in events)
    assert [(event.sender, event.body, event.mail, event.topic) for event in events] == [
        ("bob", b"all", False, None),
        ("bob", b"mail", True, None),
        ("bob", b"on t", False, "t"),
    ]
    events[-1].ack()
    assert attached.status["live"]["given"] == 3


def test_a_message_read_too_late_is_not_delivered(attached: Agent, station: Any) -> None:
    station.send(live(b"x", left=1))
    station.deliver(0, b"durable")
    assert attached.wait_for(lambda: attached.status["in_hand"] == 1, 10)
    assert attached.receive(10).body == b"durable"
    assert attached.status["live"]["expired"] == 1


def test_with_asyncio(credential: Path, station: Any) -> None:
    async def talk() -> None:
        async with AsyncAgent(str(credential)) as agent:
            await asyncio.to_thread(station.welcome)
            await asyncio.to_thread(agent.agent.wait_for, lambda: agent.agent.status["state"] == "open", 10)
            receipt = await agent.send("bob", b"x", deadline=1)
            assert await agent.wait(receipt, 10) == "sent"
            frame = await asyncio.to_thread(station.expect, LiveData)
            station.send(LiveRefused("unknown", "no member host bob", frame.tag), live(b"y"))
            assert (await agent.receive(10)).body == b"y" and receipt.reason == "unknown"

    asyncio.run(talk())


# ---- the command ----


def run_send(credential: Path, *options: str) -> tuple[threading.Thread, list[int]]:
    codes: list[int] = []
    command = ["send", str(credential), "hello", *options]
    thread = threading.Thread(target=lambda: codes.append(main(command)))
    thread.start()
    return thread, codes


@pytest.mark.usefixtures("no_waiting")
@pytest.mark.parametrize(("code", "left"), [("", 0), ("clock", 3), ("overtaken", 3)])
def test_send_live(
    credential: Path,
    station: Any,
    capsys: pytest.CaptureFixture[str],
    await_refusal: Callable[[], None],
    code: str,
    left: int,
) -> None:
    if code:
        await_refusal()
    sender, codes = run_send(credential, "--to", "bob", "--deadline", "0.2", "--timeout", "60")
    station.welcome()
    frame = station.expect(LiveData)
    assert (frame.to, frame.deadline, frame.body) == ("bob", 200_000, b"hello")
    if code:
        station.send(LiveRefused(code, "", frame.tag))
    sender.join(20)
    assert codes == [left]
    assert f"mh-agent: dropped: {code}" in capsys.readouterr().err if code else not capsys.readouterr().err


def test_send_live_that_is_never_attached(credential: Path, capsys: pytest.CaptureFixture[str]) -> None:
    assert main(["send", str(credential), "--all", "hello", "--deadline", "1", "--timeout", "0.1"]) == 4
    assert "mh-agent: not-attached" in capsys.readouterr().err


def test_send_live_after_the_membership_has_ended(credential: Path, station: Any) -> None:
    sender, codes = run_send(credential, "--all", "--deadline", "1", "--timeout", "60")
    station.expect(Hello)
    station.send(Refused("revoked", "this host was revoked"))
    sender.join(20)
    assert codes == [3]


@pytest.mark.parametrize("options", [("0",), ("-1",), ("nan",), ("inf",), ("1e300",), ("x",), ("1", "--retain")])
def test_send_live_with_invalid_arguments(credential: Path, options: tuple[str, ...]) -> None:
    with pytest.raises(SystemExit) as ended:
        main(["send", str(credential), "--topic", "t", "hello", "--deadline", *options])
    assert ended.value.code == 2
