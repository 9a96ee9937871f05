"""Headers, replies and text, against a scripted station."""

from __future__ import annotations

import asyncio
import dataclasses
import enum
import json

import pytest

from roamcast.mh_agent import (
    AsyncAgent,
    BadHeaders,
    Live,
    Message,
    MessageTooLarge,
    Presence,
    Receipt,
    StateLost,
    Subscription,
)
from roamcast.mh_agent.cli import _as_json, parser
from roamcast.middleware.model import payloads
from roamcast.middleware.model.host_frames import (
    Data,
    Hello,
    LiveData,
    LiveMsg,
    TopicData,
    Uack,
)
from roamcast.middleware.model.rows import Kind
from roamcast.transport.wire.properties import decode_properties, encode_properties

HEADERS = {"type": "job", "\u96ea": "\n"}
IMITATION = payloads.join(encode_properties(HEADERS, None), b"body")


def content(frame):
    properties, body = payloads.split(frame.body)
    return body, *decode_properties(properties)


def test_headers_and_imitations_survive_the_outbox_on_disk(make_agent, station):
    with make_agent() as agent:
        station.expect(Hello)
        agent.suspend()
        agent.send("bob", "h\u00e9", headers=HEADERS)
        agent.send("bob", IMITATION)
        agent.send_many("bob", [b"1", b"2"], headers=HEADERS)
        agent.reply(["bob", 7, 3], b"")
        agent.broadcast(b"sun", "weather", retain=True, headers=HEADERS)
    make_agent()
    station.welcome()
    assert [content(station.expect(kind)) for kind in [Data] * 5 + [TopicData]] == [
        ("h\u00e9".encode(), HEADERS, None),
        (IMITATION, {}, None),
        (b"1", HEADERS, None),
        (b"2", HEADERS, None),
        (b"", {}, ("bob", 7, 3)),
        (b"sun", HEADERS, None),
    ]


def test_the_async_agent_sends_headers_and_replies(credential, station):
    async def run():
        async with AsyncAgent(credential) as agent:
            station.welcome()
            station.deliver(0, IMITATION, payloads.join(b"", IMITATION))
            request, plain = await agent.receive(10), await agent.receive(10)
            assert (request.text, request.headers, plain.body, plain.headers) == ("body", HEADERS, IMITATION, {})
            await agent.reply(request, "done", headers={"ok": "1"})
            await agent.broadcast_many([b"1"], "weather", headers=HEADERS)
            await agent.reply(request, "soon", deadline=60)
            reply = station.expect(Data)
            assert (reply.to, content(reply)) == ("bob", (b"done", {"ok": "1"}, request.key))
            assert content(station.expect(TopicData)) == (b"1", HEADERS, None)
            assert content(station.expect(LiveData)) == (b"soon", {}, request.key)
            await agent.close(0)

    asyncio.run(run())


def test_a_live_message_has_headers_and_cannot_be_answered(make_agent, station):
    agent = make_agent()
    station.welcome()
    station.send(LiveMsg(0, (5, 2), "bob", 7, Kind.MAIL, "", 600_000_000, 1, IMITATION))
    live = agent.receive(10)
    assert (live.text, live.headers, live.redelivered) == ("body", HEADERS, False)
    with pytest.raises(TypeError, match=r"use send\(event.sender"):
        agent.reply(live, b"")


def test_an_old_station_gets_no_message_and_the_agent_says_why(make_agent, station, caplog):
    agent = make_agent()
    receipt = agent.send("bob", b"secret", headers=HEADERS)
    station.welcome(lifetimes=False, grant=None)
    assert agent.wait_for(lambda: "station north is too old" in (agent.status["problem"] or ""), 10)
    assert "upgrade the group's stations" in caplog.text and receipt.state == "pending"
    hello = station.welcome()
    assert all(isinstance(frame, Hello) for frame in station.received)
    assert content(station.expect(Data)) == (b"secret", HEADERS, None)
    station.send(Uack(hello.epoch, 1, 1, 1))
    assert receipt.wait(10) == "stored"


@pytest.mark.parametrize(
    ("headers", "error", "text"),
    [
        ([("a", "b")], TypeError, "must be a dict"),
        ({1: "b"}, TypeError, "name of a header must be a str"),
        ({"a": 1}, TypeError, "value of header 'a' must be a str, not int"),
        ({"": "b"}, BadHeaders, "1 to 128 bytes"),
        ({"\u96ea" * 43: "b"}, BadHeaders, "1 to 128 bytes"),
        ({"a\n": "b"}, BadHeaders, "printable"),
        ({"a": "\ud800"}, BadHeaders, "surrogate"),
        ({"a": "x" * 8_192}, BadHeaders, "8193 bytes; the limit is 8192"),
        (dict.fromkeys(map(str, range(65)), ""), BadHeaders, "65 headers; the limit is 64"),
    ],
)
def test_invalid_headers_send_nothing(make_agent, headers, error, text):
    agent = make_agent(state=None)
    for send in (agent.send, lambda host, body, headers: agent.send_many(host, [body], headers=headers)):
        with pytest.raises(error, match=text):
            send("bob", b"", headers=headers)
    assert agent.status["outbox"] == 0


def test_the_limits_are_reached_and_headers_count_towards_the_size(make_agent, station):
    agent = make_agent(state=None)
    station.welcome()
    most = {f"{number:0128}": "" for number in range(64)}
    for headers in (most, {"a": "x" * 8_191}, {"kind": enum.StrEnum("Kind", ["job"]).job}):
        agent.send("bob", b"", headers=headers)
        assert content(station.expect(Data))[1] == headers
    agent.send("bob", bytes(256 << 10), headers={})
    with pytest.raises(MessageTooLarge, match="with its headers"):
        agent.send("bob", bytes(256 << 10), headers=HEADERS)


def test_events_and_receipts_can_be_made_in_a_test():
    message = Message(sender="ada", body="h\u00e9", headers={"a": "b"}, redelivered=True)
    assert (message.body, message.text, message.in_reply_to) == (b"h\xc3\xa9", "h\u00e9", None)
    assert message == Message(sender="ada", body=message.body, headers={"a": "b"})
    assert message != Message(sender="ada", body=message.body)
    for event in (message, Live(sender="ada", body=b"x"), Presence(host="ada"), StateLost()):
        event.ack()
    assert Receipt(state="refused", reason="no such topic").wait() == "refused"
    with pytest.raises(TypeError, match="as keywords"):
        Message("ada", b"hello")


@pytest.mark.parametrize(
    ("event", "released"),
    [
        (Message, "sender body own mail id topic retained stamp"),
        (Live, "sender body mail topic id"),
        (Presence, "host online attempt retained stamp"),
        (Subscription, "topic state reason"),
    ],
)
def test_the_fields_of_the_first_release_keep_their_places(event, released):
    names = ["_acknowledge", "_token", *released.split()]
    assert [each.name for each in dataclasses.fields(event)][: len(names)] == names
    assert repr(event()).startswith(f"{event.__name__}({names[2]}=")


def test_a_body_that_starts_with_the_marker_may_have_the_full_size(make_agent, station):
    agent = make_agent(state=None)
    station.welcome()
    body = payloads.MARKER.ljust(256 << 10)
    agent.send_many("bob", [body, b""])
    assert content(station.expect(Data)) == (body, {}, None)
    with pytest.raises(MessageTooLarge, match="is 262145 bytes;"):
        agent.send("bob", body + b"!")


def test_the_command_takes_headers_and_prints_events_as_json(capsys):
    assert parser().parse_args(["send", "ada.toml", "--all", "--header", "a=b=c", "hello"]).header == [("a", "b=c")]
    with pytest.raises(SystemExit):
        parser().parse_args(["send", "ada.toml", "--all", "--header", "a", "hello"])
    assert "NAME=VALUE" in capsys.readouterr().err
    shown = json.loads(_as_json(Message(sender="ada", body=b"\xff", headers=HEADERS, key=("ada", 1, 2))))
    assert shown.items() >= {"event": "Message", "hex": "ff", "headers": HEADERS, "key": ["ada", 1, 2]}.items()
    assert _as_json(Live(body="\x1b\x9b")).isprintable()
