"""The parties of one test: hosts of the agent under test, and Python agents as their peers."""

from __future__ import annotations

import itertools
from contextlib import ExitStack
from pathlib import Path
from typing import Any

from roamcast.mh_agent import Agent, Message
from roamcast.mss_station.testing import LocalGroup
from tests.conformance.host import Host, Launcher
from tests.support.waiting import TIMEOUT_S

SETTINGS = {"window-entries": 100, "attach-interval": "100ms", "presence": "on", "presence-grace": "100ms"}
ADMISSION: dict[str, str] = {}
"""The settings that a group needs to admit the agent under test."""
PUSH_S = 8
"""The time that a phone gives an app to handle a push."""

_numbers = itertools.count(1)


def fresh(prefix: str) -> str:
    """Return a name that no earlier test has used in a shared group or browser."""
    return f"{prefix}{next(_numbers)}"


def new_group(stations: int, **settings: str) -> LocalGroup:
    return LocalGroup(stations, relay=True, settings=SETTINGS | ADMISSION | settings)


class Scene(ExitStack):
    """Leaving it ends its hosts and peers."""

    def __init__(self, group: LocalGroup, launcher: Launcher, directory: Path) -> None:
        super().__init__()
        self.group, self.launcher, self._directory = group, launcher, directory

    def adapter(self, like: Host | None = None, state: Path | None = None) -> Host:
        """Start an adapter without opening its agent: with the name and state of `like`, or with a new state."""
        state = state or (like.state if like else self.new_state())
        host = Host(self.launcher, state, *((like.name, like.credential) if like else ()))
        self.callback(host.kill)
        return host

    def new_state(self) -> Path:
        return self._directory / fresh("state")

    def enrolled(self, station: str = "s1") -> Host:
        """Return the adapter of a new host, which has not opened its agent."""
        host = self.adapter()
        host.name = fresh("host")
        self.group.enrol(host.name, station)
        host.credential = self.group.credential(host.name).read_text()
        return host

    def host(self, station: str = "s1", acknowledge: str = "auto") -> Host:
        """Return a new host with a session at `station`."""
        host = self.enrolled(station)
        host.call("open", credential=host.credential, acknowledge=acknowledge)
        host.settle_at(station)
        return host

    def again(self, earlier: Host, acknowledge: str = "auto", state: Path | None = None) -> Host:
        """Open the host of an earlier run, by default with its state. This does not wait for a session."""
        host = self.adapter(earlier, state)
        host.call("open", credential=host.credential, acknowledge=acknowledge)
        return host

    def peer(self, station: str = "s2", **options: Any) -> Agent:
        agent = self.group.agent(fresh("peer"), station, via="direct", **options)
        self.callback(agent.close, 0)
        return agent

    def topic(self, suffix: str = "", **permissions: Any) -> str:
        """Add a new topic or family, and return its name without `suffix`."""
        self.group.admin.topics.add((name := fresh("topic")) + suffix, **permissions)
        self.group.sync()
        return name

    def cut(self, host: Host) -> None:
        """Cut all links of a host, and wait until it has noticed."""
        self.group.cut(host.name)
        host.detached()


def texts(prefix: str, start: int, stop: int) -> list[str]:
    return [f"{prefix}{i}" for i in range(start, stop)]


def send_all(peer: Agent, to: Any, bodies: list[str], **options: Any) -> None:
    """Have a peer send direct messages to a host or a name, and wait until they are stored.

    The first and the middle one travel alone, and the others in packs.
    """
    middle = len(bodies) // 2 or 1
    for start, stop in itertools.pairwise([0, 1, middle, middle + 1, len(bodies)]):
        if part := bodies[start:stop]:
            send_together(peer, to, part, **options)


def send_together(peer: Agent, to: Any, bodies: list[str], **options: Any) -> None:
    """As `send_all`, in one call. The messages form as few packs as possible."""
    receipts = peer.send_many(getattr(to, "name", to), bodies, **options)
    assert [receipt.wait(TIMEOUT_S) for receipt in receipts] == ["stored"] * len(bodies)


def next_message(peer: Agent) -> Message:
    event = peer.receive(TIMEOUT_S)
    assert isinstance(event, Message), f"{peer.name} expects a message, and has {event}"
    return event


def read_through(peer: Agent, last: str) -> list[str]:
    """Return the texts that a peer receives, up to `last`."""
    bodies = [next_message(peer).text]
    while bodies[-1] != last:
        bodies.append(next_message(peer).text)
    return bodies


def expect_problem(host: Host, credential: str, text: str) -> None:
    """Open an agent, wait until its status names a problem with `text`, and close it."""
    host.call("open", credential=credential, acknowledge="auto")
    host.wait(lambda: text in (host.call("status")["problem"] or ""), f"the problem {text!r}")
    host.call("close")
