"""The user interface of one person: commands in, lines out. The chat protocol is in client.py."""

from __future__ import annotations

import queue
import time
from collections.abc import Callable
from pathlib import Path
from typing import Final

from examples.chat.client import ChatClient, Update
from examples.chat.group import change_permissions
from examples.chat.terminal import Terminal
from examples.support import interrupts
from roamcast.mh_agent import Agent, Error, Status

POLL_S: Final = 0.05
SETTLED_S: Final = 0.3
"""With piped input, the next line is read after this much silence, provided that the outbox is empty."""
SETTLED_S_MAX: Final = 10.0

HELP: Final = """\
/join ROOM             enter a room, or switch to one that you are in
/leave [ROOM]          leave a room
/topic TEXT            set the room's subject; people who enter later see it first
/who                   list the people in your rooms
/tell NAME TEXT        send a private line; it waits while NAME is away
/move [STATION]        roam to another station, or list the stations
/grant ROOM [NAME]     as the operator: allow NAME (default: you) into a room
/revoke ROOM [NAME]    as the operator: revoke that permission
/quit                  exit; so does the end of the input
Any other line is sent to the current room."""


class Session:
    """The main loop. It runs until the user quits, the input ends, a signal arrives, or the group is gone."""

    def __init__(self, home: Path, name: str, file: Path, terminal: Terminal) -> None:
        self.home = home
        self.name = name
        self.file = file
        self.terminal = terminal
        self.room = ""
        self._closing = False
        self._activity_at = 0.0
        self._states: queue.SimpleQueue[Status] = queue.SimpleQueue()
        self._shown_state = ""
        self._commands: dict[str, Callable[[str], None]] = {
            "join": self._join,
            "leave": self._leave,
            "topic": self._topic,
            "who": self._who,
            "tell": self._tell,
            "move": self._move,
            "grant": self._grant,
            "revoke": self._revoke,
            "help": self._help,
            "quit": self._quit,
        }

    def run(self) -> None:
        """Open the agent and chat. Raises Error if the agent fails or its membership ends."""
        with interrupts.shielded(), Agent(self.file, on_status=self._states.put) as agent:
            self.agent = agent
            self.client = ChatClient(agent)
            self.client.join("lobby")
            self._await(lambda: "lobby" in self.client.rooms)
            while not self._closing and not interrupts.caught():
                self._step()
                self._take_line()
                if not self.home.exists():
                    self.show("* the group has ended")
                    return

    def show(self, text: str) -> None:
        """Print one line. Control characters are replaced, so that other people's text cannot drive the terminal."""
        self._activity_at = time.monotonic()
        self.terminal.show(
            "".join(character if character.isprintable() else "\N{REPLACEMENT CHARACTER}" for character in text)
        )

    # ---- events ----

    def _step(self) -> None:
        event = self.agent.receive(timeout=POLL_S)
        handled = None if event is None else self.client.handle(event)
        for update in (handled, *self.client.failures()):
            if update is not None:
                self._follow(update)
                self.show(format_update(update))
        if event is not None:
            event.ack()
        while not self._states.empty():
            self._show_state(self._states.get())

    def _follow(self, update: Update) -> None:
        """Make a newly entered room the current one, and switch away from a room that was left."""
        if update.kind == "subscribed":
            self.room = update.room
        elif update.kind in ("unsubscribed", "refused") and update.room == self.room:
            self.room = next(iter(self.client.rooms), "")

    def _show_state(self, status: Status) -> None:
        state = f"you are attached at {status['station']}" if status["state"] == "open" else status["problem"]
        if state and state != self._shown_state:
            self._shown_state = state
            self.show(f"* {state}")

    def _await(self, condition: Callable[[], bool]) -> None:
        while not condition() and not interrupts.caught():
            self._step()

    # ---- input ----

    def _take_line(self) -> None:
        if not self.terminal.interactive and not self._settled():
            return
        text = self.terminal.line()
        if text is None:
            self._quit("")
        elif text.startswith("/"):
            word, _, rest = text[1:].partition(" ")
            self._commands.get(word, self._help)(rest.strip())
        elif text and not self.room:
            self.show("* you are in no room: /join lobby")
        elif text:
            self._try(lambda: self.client.say(self.room, text))
        if text:
            self._activity_at = time.monotonic()

    def _settled(self) -> bool:
        silent_s = time.monotonic() - self._activity_at
        return silent_s > SETTLED_S_MAX or (silent_s > SETTLED_S and not self.agent.status["outbox"])

    def _try(self, call: Callable[[], object]) -> None:
        """Call `call`, and show the error if the user's input was invalid, such as an unknown station."""
        try:
            call()
        except Error as error:
            self.show(f"* {error}")

    def _join(self, room: str) -> None:
        if room in self.client.rooms:
            self.room = room
            self.show(f"* your current room is {room}")
        else:
            self._try(lambda: self.client.join(room))

    def _leave(self, room: str) -> None:
        room = room or self.room
        if room in self.client.rooms:
            self.client.leave(room)
        else:
            self.show(f"* you are not in {room}" if room else "* you are in no room")

    def _topic(self, text: str) -> None:
        if self.room:
            self._try(lambda: self.client.set_subject(self.room, text))

    def _who(self, _: str) -> None:
        for name, room in self.client.rooms.items():
            people = [person for person in sorted(room.people) if person != self.name]
            away = {person: "" if self.client.online.get(person, True) else " (away)" for person in people}
            subject = f" about {room.subject!r}" if room.subject else ""
            self.show(f"* in {name}{subject}: you" + "".join(f", {person}{away[person]}" for person in people))

    def _tell(self, words: str) -> None:
        person, _, text = words.partition(" ")
        self._try(lambda: self.client.send_direct(person, text))

    def _move(self, station: str) -> None:
        if station:
            self._try(lambda: self.agent.move(station))
        else:
            self.show(f"* stations: {', '.join(self.agent.status['stations'])}")

    def _grant(self, words: str) -> None:
        self._operate("grant", words)

    def _revoke(self, words: str) -> None:
        self._operate("revoke", words)

    def _operate(self, verb: str, words: str) -> None:
        room, _, name = words.partition(" ")
        for text in change_permissions(self.home, verb, room, name.strip() or self.name):
            self.show(text)

    def _help(self, _: str) -> None:
        for text in HELP.splitlines():
            self.show(text)

    def _quit(self, _: str) -> None:
        self._closing = True


def format_update(update: Update) -> str:
    """Return the line that shows an update."""
    room = update.room
    person = update.person
    text = update.text
    lines = {
        "chat": f"[{room}] {person}: {text}",
        "direct": f"{person} (private): {text}",
        "subject": f"[{room}] * the subject is: {text} ({person})",
        "subject_changed": f"[{room}] * {person} set the subject: {text}",
        "join": f"[{room}] * {person} joined",
        "leave": f"[{room}] * {person} left",
        "online": f"* {person} is back",
        "offline": f"* {person} is away",
        "subscribed": f"* you are in {room}",
        "unsubscribed": f"* you have left {room}" + (f": {text}" if text else ""),
        "refused": f"* you may not enter {room}: {text}",
        "failed": f"* not delivered to {room}: {text}",
        "missed": "* messages may have been missed",
    }
    return lines[update.kind]
