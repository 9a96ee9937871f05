"""A chat client on top of the agent. This is the file to copy: it depends only on `roamcast.mh_agent`.

A room is a topic, and the room's subject is the topic's retained message. A message body is a JSON object with "type"
and "text":

    chat      on a topic    a line of chat
    subject   on a topic    the room's subject; retained, so that later subscribers receive it first
    join      on a topic    the sender has entered the room
    leave     on a topic    the sender is leaving the room
    here      direct        the answer to `join`: the sender is in the room `text` too
    direct    direct        a private line

All messages and presence events share one causal order. Nobody sees an answer before its question, or a line from a
person who is shown as away. Subscriptions and undelivered messages outlive the process, so a person who returns under
the same name receives what was said meanwhile.

Use it in a loop:

    client = ChatClient(agent)
    client.join("lobby")
    for event in agent:
        if (update := client.handle(event)) is not None:
            print(update)
        event.ack()
"""

from __future__ import annotations

import json
from collections import deque
from collections.abc import Iterator
from dataclasses import dataclass, field
from typing import Literal

from roamcast.mh_agent import Agent, Discontinuity, Event, Message, Presence, Receipt, StateLost, Subscription

BODY_TYPES = ("chat", "subject", "join", "leave", "here", "direct")

WATCHED_RECEIPTS = 100
"""The number of recent receipts that `failures` examines."""

UpdateKind = Literal[
    "chat",  # `person` wrote `text` in `room`; one's own lines come back too, at their place in the order
    "direct",  # `person` sent the private line `text`
    "subject",  # the subject of a room that was just entered is `text`, set by `person`
    "subject_changed",  # `person` changed the subject to `text`
    "join",  # `person` entered `room`
    "leave",  # `person` left `room`
    "online",  # `person` is back
    "offline",  # `person` is away
    "subscribed",  # this client is in `room`
    "unsubscribed",  # this client is out of `room`; `text` is the reason, unless it left by itself
    "refused",  # this client may not enter `room`; `text` is the reason
    "failed",  # a message to `room`, or to the person of that name, was not delivered; `text` is the reason
    "missed",  # messages may have been missed
]


@dataclass(frozen=True, slots=True)
class Update:
    """Something to show to the user."""

    kind: UpdateKind
    room: str = ""
    person: str = ""
    text: str = ""


@dataclass(slots=True)
class Room:
    """A room that this client is in."""

    subject: str = ""
    subject_stamp: tuple[int, int] = (0, 0)
    """The timestamp of the message that set the subject. Every client keeps the largest, so all of them converge."""
    people: set[str] = field(default_factory=set)


class ChatClient:
    """One person's view of the chat. Pass every event of the agent to `handle`, and poll `failures` now and then."""

    def __init__(self, agent: Agent) -> None:
        self.agent = agent
        self.rooms: dict[str, Room] = {}
        self.online: dict[str, bool] = {}
        """For each person seen so far: whether that person is attached to a station."""
        self._receipts: deque[tuple[str, Receipt]] = deque(maxlen=WATCHED_RECEIPTS)

    # ---- sending: these calls queue a message and return at once, also while offline ----

    def join(self, room: str) -> None:
        """Request to enter a room. An update `subscribed` or `refused` follows."""
        self.agent.subscribe(room)

    def leave(self, room: str) -> None:
        """Leave a room. Lines that are ordered before the unsubscription are still delivered."""
        self._publish(room, "leave")
        self.agent.unsubscribe(room)

    def say(self, room: str, text: str) -> Receipt:
        """Write a line in a room."""
        return self._publish(room, "chat", text)

    def set_subject(self, room: str, text: str) -> None:
        """Set the subject of a room, also for people who enter later."""
        self._publish(room, "subject", text, retain=True)

    def send_direct(self, person: str, text: str) -> None:
        """Send a private line. The stations keep it while the person is away."""
        self._receipts.append((person, self.agent.send(person, _encode("direct", text))))

    def failures(self) -> Iterator[Update]:
        """Yield one update for each recent message that was refused or lost, or whose outcome is unknown."""
        for recipient, receipt in list(self._receipts):
            if receipt.state in ("refused", "lost", "unknown"):
                self._receipts.remove((recipient, receipt))
                yield Update("failed", recipient, text=receipt.reason or receipt.state)

    def _publish(self, room: str, body_type: str, text: str = "", retain: bool = False) -> Receipt:
        receipt = self.agent.broadcast(_encode(body_type, text), topic=room, retain=retain)
        self._receipts.append((room, receipt))
        return receipt

    # ---- receiving ----

    def handle(self, event: Event) -> Update | None:
        """Apply an event of the agent, and return what to show for it, if anything."""
        match event:
            case Message():
                return self._handle_message(event)
            case Presence():
                return self._handle_presence(event)
            case Subscription():
                return self._handle_subscription(event)
            case StateLost():  # the state that was lost may have left some of these rooms
                self._resubscribe()
                return Update("missed")
            case Discontinuity():
                return Update("missed")
        return None  # the chat does not use live messages

    def _handle_message(self, message: Message) -> Update | None:
        body_type, text = _decode(message.body)
        if not message.own:
            self._follow_presence(message.sender)
        if message.topic is not None:
            return self._handle_room_message(message, message.topic, body_type, text)
        if body_type == "here":
            if text in self.rooms:
                self.rooms[text].people.add(message.sender)
            return None
        if message.mail:
            return Update("direct", person=message.sender, text=text)
        return Update("chat", "all rooms", message.sender, text)  # a broadcast without a topic

    def _handle_room_message(self, message: Message, name: str, body_type: str, text: str) -> Update | None:
        room = self.rooms.setdefault(name, Room())
        person = message.sender
        if body_type == "subject":
            if message.stamp <= room.subject_stamp:
                return None  # concurrent changes can arrive in either order
            room.subject = text
            room.subject_stamp = message.stamp
            return Update("subject" if message.retained else "subject_changed", name, person, text)
        if body_type == "leave":
            room.people.discard(person)
            return None if message.own else Update("leave", name, person)
        room.people.add(person)
        if body_type != "join":
            return Update("chat", name, person, text)
        if message.own:
            return None
        self.agent.send(person, _encode("here", name))
        return Update("join", name, person)

    def _handle_subscription(self, change: Subscription) -> Update | None:
        room = change.topic
        if room.startswith(Presence.topic("")):
            return None
        if change.state == "subscribed":
            self.rooms.setdefault(room, Room())
            self._publish(room, "join")
            return Update("subscribed", room)
        if not room:  # all subscriptions have ended: a station was lost, or this host was away for too long
            self._resubscribe()
            return Update("missed")
        self.rooms.pop(room, None)
        if change.state == "refused":
            return Update("refused", room, text=change.reason)
        return Update("unsubscribed", room, text="the permission was revoked" if change.state == "ended" else "")

    def _handle_presence(self, presence: Presence) -> Update | None:
        was_online = self.online.get(presence.host)
        self.online[presence.host] = presence.online
        if presence.retained or was_online == presence.online:
            return None
        return Update("online" if presence.online else "offline", person=presence.host)

    def _follow_presence(self, person: str) -> None:
        if person not in self.online:
            self.online[person] = True
            self.agent.subscribe(Presence.topic(person))

    def _resubscribe(self) -> None:
        for topic in [*self.rooms, *map(Presence.topic, self.online)]:
            self.agent.subscribe(topic)


def _encode(body_type: str, text: str) -> bytes:
    return json.dumps({"type": body_type, "text": text}).encode()


def _decode(body: bytes) -> tuple[str, str]:
    """Return the type and text of a body. Any permitted host can send any bytes, so other bodies count as chat."""
    try:
        fields = json.loads(body)
        if fields["type"] in BODY_TYPES and isinstance(fields["text"], str):
            return fields["type"], fields["text"]
    except ValueError, KeyError, TypeError, RecursionError:
        pass
    return "chat", body.decode(errors="backslashreplace")
