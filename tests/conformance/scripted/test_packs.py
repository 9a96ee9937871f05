"""Packs, as docs/internals/host-link.md specifies them: each of their messages is an event like any other."""

from __future__ import annotations

import time
from dataclasses import replace

import pytest

from roamcast.middleware.model import payloads
from roamcast.middleware.model.host_frames import Ack, Data, Ping
from roamcast.middleware.model.rows import Kind
from roamcast.transport.wire.properties import encode_properties
from tests.conformance.scripted.script import NAME, Script, Session, grant, mail, pack, with_and_without_a_token
from tests.support.waiting import TIMEOUT_S

pytestmark = [pytest.mark.packs, pytest.mark.in_ci("python", "node", "kotlin")]

MINUTE = 60_000_000


def test_each_message_has_its_own_key_and_the_common_headers(script: Script) -> None:
    host, session = script.open("auto"), script.accept()
    bodies = ["a", "", "x" * 400]
    plain = pack(2, bodies)
    with_headers = replace(plain, body=payloads.join(encode_properties({"lang": "en"}, None), plain.body))
    session.deliver(mail(1, "first"), with_headers, mail(3, "end"))
    assert host.bodies_through("end") == ["first", *bodies, "end"]
    packed = [(event["key"], event["headers"]) for event in host.events("message", sender="bob")]
    assert packed == [(["bob", "7", str(number)], {"lang": "en"}) for number in (198, 199, 200)]
    session.expect(Ack | Ping, cursor=2)


@with_and_without_a_token
def test_a_crash_repeats_exactly_the_unacknowledged_messages(script: Script, has_token: bool) -> None:
    token, items = grant((0,), (0, 9)) if has_token else None, [pack(1, "abcdef"), mail(2, "end")]
    host = script.open()
    script.accept(grant=token).deliver(items[0])
    host.bodies_through("f")
    host.finish("d", "a", "c")

    host = script.crash()
    session = script.accept(grant=token)
    assert session.hello.cursor == -1, "the cursor passes only whole packs"
    assert not has_token or not any(session.hello.token.acked), "the token passes only whole packs"
    session.deliver(*items)
    assert host.bodies_through("end") == [*"bef", "end"], "a pack continues behind its acknowledged messages"
    host.finish("f")

    host = script.crash()
    session = script.accept(grant=grant((0, 1), (0, 9)) if has_token else None)
    assert session.hello.cursor == 0
    session.deliver(items[1])
    assert host.bodies_through("end") == [*"be", "end"]


def test_open_packs_are_recognised_under_other_ids_and_in_another_order(script: Script) -> None:
    """The station in slot 2 is lost with the only copy of a pack. Its resend comes before another open pack."""
    first, second = pack(1, "abc", slot=2), pack(1, "xyz", sender="cid")
    host = script.open()
    script.accept(grant=grant()).deliver(first)
    host.finish("a")

    host = script.crash()
    script.accept(grant=grant(), gap=True).deliver(second)
    host.bodies_through("z")
    host.finish("x", "y")

    host = script.crash()
    script.accept(grant=grant(past=(0, 1))).deliver(replace(first, slot=0, n=4), second, mail(2, "end"))
    assert host.bodies_through("end") == [*"bcz", "end"], "an open pack is recognised by its fingerprint"


@pytest.mark.needs("hold")
@with_and_without_a_token
def test_the_next_session_continues_behind_the_delivered_messages(script: Script, has_token: bool) -> None:
    host, item = script.open(), pack(1, "abc")
    session = script.accept(grant=grant() if has_token else None)
    host.call("hold")
    session.deliver(item)
    host.bodies_through("a")
    host.send("bob", "answer")
    assert session.expect(Data).cursor == 0, "an answer depends on the pack of which it has seen one message"
    session.end()

    session = script.accept(grant=grant((0,), (0, 1)) if has_token else None)
    assert not has_token or not any(session.hello.token.given), "`given` passes only whole packs"
    session.deliver(item, mail(2, "end"))
    host.call("release")
    assert host.bodies_through("end") == [*"abc", "end"], "each message of a pack arrives once"


@pytest.mark.needs("hold", "receipts")
def test_after_a_clean_close_only_the_delivered_messages_count_as_redelivered(script: Script) -> None:
    host, session, item = script.open(), script.accept(), pack(1, "abc")
    host.call("hold")
    session.deliver(item)
    host.bodies_through("a")
    host.close()

    host = script.open()
    script.accept(grant=grant(past=(0, 1))).deliver(item)
    host.bodies_through("c")
    assert [event["redelivered"] for event in host.events("message")] == [True, False, False]


@pytest.mark.needs("hold")
def test_the_rest_of_an_expired_pack_is_skipped(script: Script) -> None:
    host, session = script.open(), script.accept()
    host.call("hold")
    reading = session.welcomed.reading
    session.deliver(pack(1, "abc", time=reading, expires=reading + 3_000_000), mail(2, "end"))
    host.bodies_through("a")
    time.sleep(3.1)
    host.call("release")
    assert host.bodies_through("end") == ["a", "end"]
    host.ack()
    session.expect(Ack | Ping, cursor=1)


def test_placeholders_and_the_refusals_of_a_former_incarnation_are_skipped(script: Script) -> None:
    host, session = script.open(), script.accept()
    past = session.welcomed.reading - MINUTE
    placeholder = pack(1, "abc", body=b"", time=past - 1, expires=past, is_placeholder=True)
    refusal = pack(2, "abc", sender=NAME, kind=Kind.REFUSED, body=b"no right to broadcast")
    session.deliver(placeholder, refusal)
    session.expect(Ack | Ping, cursor=1)
    session.deliver(mail(3, "end"))
    host.bodies_through("end")
    assert len(host.printed("event")) == 1


def test_packs_may_exceed_the_window(script: Script) -> None:
    host, session = script.open("auto"), script.accept(window_entries=2)
    bodies = [str(number) for number in range(200)]
    session.deliver(pack(1, bodies[:100]), pack(2, bodies[100:]))
    assert host.bodies_through("199") == bodies
    session.expect(Ack | Ping, cursor=1)
    assert not session.is_abandoned


@pytest.mark.parametrize("fault", [{"count": 4}, {"kind": Kind.RETAINED, "topic": "news"}], ids=["sizes", "kind"])
def test_a_malformed_pack_ends_the_session(script: Script, fault: dict) -> None:
    host, session = script.open(), script.accept()
    session.deliver(pack(1, "abc", **fault))
    session.deliver(mail(2, "behind it"))
    session = script.accept()
    assert session.hello.cursor == -1
    session.deliver(mail(1, "end"))
    assert host.bodies_through("end") == ["end"]


@pytest.mark.needs("drain")
def test_a_drain_ends_only_with_the_last_message_of_a_pack(script: Script) -> None:
    def serve(session: Session) -> None:
        session.welcome(sent=0)
        session.deliver(pack(1, "abcdef"))

    host = script.open("drain")
    drain = host.ask("drain", timeout=TIMEOUT_S)
    script.answer(serve, lambda new: new.received(Ping, cursor=0), "a PING that acknowledges the pack")
    assert host.answer(drain)["complete"]
    assert host.bodies_through("f") == [*"abcdef"]


@pytest.mark.needs("hold")
def test_the_resend_of_a_pack_whose_rest_has_expired_repeats_nothing(script: Script) -> None:
    """The station in slot 2 is lost with the only copy. By the next station's clock, the resend has not expired yet."""
    host, session = script.open(), script.accept(grant=grant())
    host.call("hold")
    reading = session.welcomed.reading
    item = pack(1, "abc", slot=2, time=reading, expires=reading + 3_000_000)
    session.deliver(item)
    host.finish("a")
    time.sleep(3.1)
    host.call("release")
    session.expect(Ack | Ping, cursor=0)
    session.end()
    script.accept(grant=grant(), gap=True).deliver(replace(item, slot=1, expires=reading + MINUTE), mail(2, "end"))
    assert host.bodies_through("end").count("a") == 1, "a pack that was delivered in part is remembered"


@pytest.mark.needs("hold", "receipts")
def test_the_acknowledged_start_of_a_pack_causes_no_doubt_about_later_messages(script: Script) -> None:
    host, session, item = script.open(), script.accept(grant=grant()), pack(1, "abc", slot=2)
    host.call("hold")
    session.deliver(item)
    host.finish("a")
    host.close()

    host = script.open()
    script.accept(grant=grant(), gap=True).deliver(replace(item, slot=1), mail(2, "end"))
    assert host.bodies_through("end") == [*"bc", "end"]
    assert not any(event["redelivered"] for event in host.events("message"))
