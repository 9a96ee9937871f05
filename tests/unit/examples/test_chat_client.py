"""The chat client: how it handles events, and what it sends in response."""

from __future__ import annotations

import json
from typing import Any

import pytest

from examples.chat.client import ChatClient, Update
from roamcast.mh_agent import Discontinuity, Message, Presence, Receipt, StateLost, Subscription


class FakeAgent:
    """An agent that records the calls made to it."""

    def __init__(self) -> None:
        self.subscribed: list[str] = []
        self.sent: list[tuple[str, str, str]] = []
        self.receipts: list[Receipt] = []

    def subscribe(self, topic: str) -> Receipt:
        self.subscribed.append(topic)
        return self._receipt()

    def unsubscribe(self, topic: str) -> Receipt:
        self.subscribed.remove(topic)
        return self._receipt()

    def broadcast(self, body: bytes, topic: str, retain: bool) -> Receipt:
        fields = json.loads(body)
        assert retain == (fields["type"] == "subject")
        self.sent.append((topic, fields["type"], fields["text"]))
        return self._receipt()

    def send(self, host: str, body: bytes) -> Receipt:
        fields = json.loads(body)
        self.sent.append((f"to {host}", fields["type"], fields["text"]))
        return self._receipt()

    def _receipt(self) -> Receipt:
        self.receipts.append(Receipt(None, len(self.receipts) + 1))  # type: ignore[arg-type]
        return self.receipts[-1]


@pytest.fixture
def agent() -> FakeAgent:
    return FakeAgent()


@pytest.fixture
def ada(agent: FakeAgent) -> ChatClient:
    client = ChatClient(agent)  # type: ignore[arg-type]
    client.join("lobby")
    assert client.handle(change("lobby", "subscribed")) == Update("subscribed", "lobby")
    agent.sent.clear()
    return client


def change(topic: str, state: str, reason: str = "") -> Subscription:
    return Subscription(None, 0, topic, state, reason)  # type: ignore[arg-type]


def message(body_type: str, text: str, sender: str = "bob", topic: str | None = "lobby", **more: Any) -> Message:
    body = json.dumps({"type": body_type, "text": text}).encode()
    fields = {"own": sender == "ada", "mail": topic is None, "id": (1, 1), "topic": topic, **more}
    return Message(None, 0, sender, body, **fields)  # type: ignore[arg-type]


def presence(online: bool, retained: bool = False) -> Presence:
    return Presence(None, 0, "bob", online, 1, retained, (1, 1))  # type: ignore[arg-type]


def test_a_join_is_announced_and_answered(agent: FakeAgent) -> None:
    client = ChatClient(agent)  # type: ignore[arg-type]
    client.handle(change("lobby", "subscribed"))
    assert agent.sent == [("lobby", "join", "")]
    assert client.handle(message("join", "", "bob")) == Update("join", "lobby", "bob")
    assert agent.sent[1:] == [("to bob", "here", "lobby")]
    assert client.handle(message("here", "lobby", "eve", None)) is None
    assert client.rooms["lobby"].people == {"bob", "eve"}
    assert agent.subscribed == ["$presence/bob", "$presence/eve"]
    client.handle(message("here", "elsewhere", "eve", None))
    assert [*client.rooms] == ["lobby"]
    client.handle(message("leave", "", "bob"))
    assert client.rooms["lobby"].people == {"eve"}


def test_the_newest_subject_stays_whatever_comes_last(ada: ChatClient) -> None:
    old = ada.handle(message("subject", "tea", stamp=(5, 1), retained=True))
    assert old == Update("subject", "lobby", "bob", "tea")
    assert ada.handle(message("subject", "cake", stamp=(7, 2))) == Update("subject_changed", "lobby", "bob", "cake")
    assert ada.handle(message("subject", "milk", stamp=(7, 1))) is None
    assert ada.rooms["lobby"].subject == "cake"


def test_presence_is_shown_only_when_it_changes(ada: ChatClient) -> None:
    ada.handle(message("chat", "hello"))
    assert ada.handle(presence(True, retained=True)) is None
    assert ada.handle(presence(False)) == Update("offline", person="bob")
    assert ada.handle(presence(False)) is None
    assert ada.handle(presence(True)) == Update("online", person="bob")
    assert ada.handle(change(Presence.topic("bob"), "refused", "no such topic")) is None


def test_a_refused_or_revoked_room_is_left(ada: ChatClient) -> None:
    assert ada.handle(change("vault", "refused", "no permission to receive")) == Update(
        "refused", "vault", "", "no permission to receive"
    )
    assert ada.handle(change("lobby", "ended")) == Update("unsubscribed", "lobby", text="the permission was revoked")
    assert not ada.rooms


def test_the_client_resubscribes_when_all_subscriptions_have_ended(agent: FakeAgent, ada: ChatClient) -> None:
    ada.handle(message("chat", "hello"))
    for event in (StateLost(None, 0), change("", "ended")):  # type: ignore[arg-type]
        agent.subscribed.clear()
        assert ada.handle(event) == Update("missed")
        assert agent.subscribed == ["lobby", "$presence/bob"]
    agent.subscribed.clear()
    assert ada.handle(Discontinuity(None, 0)) == Update("missed")  # type: ignore[arg-type]
    assert not agent.subscribed


def test_a_refused_or_lost_message_is_reported_once(agent: FakeAgent, ada: ChatClient) -> None:
    first, second = ada.say("lobby", "one"), ada.say("lobby", "two")
    first.state = "stored"
    assert not [*ada.failures()]
    first.state, first.reason, second.state = "refused", "no permission to send on 'lobby'", "lost"
    assert [*ada.failures()] == [
        Update("failed", "lobby", text="no permission to send on 'lobby'"),
        Update("failed", "lobby", text="lost"),
    ]
    assert not [*ada.failures()]


@pytest.mark.parametrize(
    "body", [b"plain words", b"", b"[1]", b'{"type": "shouts", "text": "x"}', b'{"type": "chat"}', b"\xff"]
)
def test_a_foreign_body_is_shown_verbatim(ada: ChatClient, body: bytes) -> None:
    fields = message("chat", "")
    fields.body = body
    assert ada.handle(fields) == Update("chat", "lobby", "bob", body.decode(errors="backslashreplace"))
