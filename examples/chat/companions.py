"""Two bots, bob and eve, so that the first user has company. They are ordinary hosts."""

from __future__ import annotations

import threading
import time
from pathlib import Path
from typing import Final

from examples.chat.client import ChatClient, Update
from roamcast.mh_agent import Agent

NAMES: Final = ("bob", "eve")
POLL_S: Final = 0.05
SLEEP_S: Final = 3.0


class Companion(threading.Thread):
    """A bot's thread. `ready` is set once it has entered all its `rooms`."""

    rooms: tuple[str, ...] = ()

    def __init__(self, file: Path) -> None:
        super().__init__(name=file.stem, daemon=True)
        self.ready = threading.Event()
        self._file = file
        self._closing = threading.Event()

    def run(self) -> None:
        """Enter the rooms, and then react to updates until `close`."""
        with Agent(self._file) as agent:
            client = ChatClient(agent)
            for room in self.rooms:
                client.join(room)
            while not self._closing.is_set():
                event = agent.receive(timeout=POLL_S)
                update = None if event is None else client.handle(event)
                if update is not None and update.person not in NAMES:
                    self.react(client, update)
                if event is not None:
                    event.ack()
                if all(room in client.rooms for room in self.rooms):
                    self.ready.set()
                self.idle(client)

    def react(self, client: ChatClient, update: Update) -> None:
        """Respond to an update that no bot has caused."""

    def idle(self, client: ChatClient) -> None:
        """Do periodic work. Called after every event or timeout."""

    def close(self) -> None:
        """End the thread and wait for it."""
        self._closing.set()
        self.join()


class Bob(Companion):
    """The bot that sets the garden's subject, greets people and answers questions."""

    rooms = ("lobby", "garden")

    def react(self, client: ChatClient, update: Update) -> None:
        """Set the subject, greet or answer."""
        if update.kind == "subscribed" and update.room == "garden":
            client.set_subject("garden", "tomatoes, mostly")
        elif update.kind == "join":
            client.say(update.room, f"hello, {update.person}")
        elif update.kind == "chat" and update.text.endswith("?") and "eve" not in update.text.lower():
            client.say(update.room, f"a good question, {update.person}. I would ask eve")


class Eve(Companion):
    """The bot that roams: she answers from the next station when she is named, and suspends on "good night"."""

    rooms = ("lobby", "vault")

    def __init__(self, file: Path) -> None:
        super().__init__(file)
        self._wakes_at = 0.0

    def react(self, client: ChatClient, update: Update) -> None:
        """Set the subject, greet, suspend or move."""
        agent = client.agent
        text = update.text.lower()
        if update.kind == "subscribed" and update.room == "vault":
            client.set_subject("vault", "where the gold is")
        elif update.kind == "join" and update.room == "vault":
            client.say("vault", f"who let you in, {update.person}?")
        elif update.kind == "chat" and "good night" in text:
            client.say(update.room, f"good night, {update.person}; I will sleep for {SLEEP_S:g} s")
            self._drain(client)  # closes her sockets; new lines wait at her station
            self._wakes_at = time.monotonic() + SLEEP_S
        elif update.kind == "chat" and "eve" in text:
            here = agent.status["station"]
            stations = agent.status["stations"]
            there = stations[(stations.index(here) + 1) % len(stations)] if here in stations else stations[0]
            agent.move(there)  # her pending messages follow, exactly once and in order
            client.say(update.room, f"I received that at {here}, {update.person}, and am answering from {there}")

    def idle(self, client: ChatClient) -> None:
        """Resume when the sleep is over, and report how many lines were waiting."""
        if 0 < self._wakes_at <= time.monotonic():
            self._wakes_at = 0.0
            lines = self._drain(client)
            client.agent.resume()
            client.say("lobby", f"good morning; lines that were waiting for me: {lines}")

    def _drain(self, client: ChatClient) -> int:
        """Receive and send everything that is pending, and suspend. Return the number of lines from users."""
        with client.agent.reader():
            read = [client.handle(event) for event in client.agent.drain(timeout=10)]
        return sum(update is not None and update.kind == "chat" and update.person not in NAMES for update in read)
