"""A failover group that is shut down with work in progress, and what it must deliver when it is resumed.

| host | state in the recording |
|--|--|
| ada | has sent the messages below; one was refused, and one with headers waits in her outbox |
| bob | away, subscribed to `weather`, with a backlog and a journal |
| cyd | away, with a backlog and a parked event |
| eve | enrolled, never attached |

All but eve have a resume token. Station mail waits in south's inbox. North was backed up and stopped; south and east
were killed and have a write-ahead log.
"""

from __future__ import annotations

from typing import Any

from tests.compat.deployment import FAILOVER, Deployment, wait
from tests.compat.interrupted_group import LARGE
from tests.compat.relocation import start_relocated

STATIONS = ("north", "south", "east")
OPTIONS = {"ada": {}, "bob": {"journal": "journal"}, "cyd": {}}
HEADERS = {"type": "text/plain"}

WAITING = ("ada", None, b"waiting", HEADERS)
QUEUED = ("ada", None, b"from the outbox", HEADERS)
MESSAGES = {
    "ada": [WAITING, QUEUED],
    "bob": [WAITING, ("ada", None, LARGE, {}), ("ada", "weather", b"rain", HEADERS), QUEUED],
    "cyd": [("ada", None, b"parked", HEADERS), WAITING, QUEUED],
    "eve": [WAITING, QUEUED],
}
"""Sender, topic, body and headers."""
EXPECTED = MESSAGES | {
    "failures": ["refused"],
    "new subscriber": [("subscribed", "weather"), ("retained", "weather", "ada", b"rain")],
    "south": "north\tin the inbox\n",
}


def interrupt(group: Deployment) -> None:
    """Bring a new group into the recorded state. Closing the deployment then kills south and east."""
    group.create_group(*OPTIONS, "eve", stations=STATIONS, settings=FAILOVER)
    group.admin("config set north settings/spool-grace 100ms")
    group.stop("north")  # closes a segment of the delivery log that the first audit settles
    group.start("north")
    for (host, options), station in zip(OPTIONS.items(), STATIONS, strict=True):
        group.attach(host, station, acknowledge="manual", **options)
    group.call("submit", "bob", "subscribe", "weather")
    group.call("acknowledge_next", "bob")
    group.call("invoke", "bob", "close")
    group.call("submit", "ada", "send", "cyd", b"parked", headers=HEADERS)
    group.call("submit", "ada", "send", "cyd", b"finished")
    group.call("park_next", "cyd")
    group.call("invoke", "cyd", "close")

    group.call("submit", "ada", "send", "nobody", b"hello", expect="refused")
    group.call("submit", "ada", "broadcast", b"waiting", headers=HEADERS)
    group.call("submit", "ada", "send", "bob", LARGE)
    group.call("submit", "ada", "broadcast", b"rain", topic="weather", retain=True, headers=HEADERS)
    group.call("invoke", "ada", "suspend")
    group.call("invoke", "ada", "broadcast", b"from the outbox", headers=HEADERS)
    group.call("invoke", "ada", "close")
    wait(lambda: all(group.query(f"status {name}")["backlog"]["bytes"] > len(LARGE) for name in STATIONS), "backlogs")

    (group.home / "invitation.token").write_text(group.query("invite north --valid 7d")["token"])
    group.admin("mail send north south 'in the inbox'")
    wait(lambda: group.query("status south")["mail"]["inbox"]["mails"], "south has the station mail")
    group.admin("backup north north.backup")
    group.stop("north")


def resume(group: Deployment, agents: Deployment | None = None) -> dict[str, Any]:
    """Start the recorded group and return what each host and station receives, in the form of `EXPECTED`.

    Args:
        agents: runs the agents, if their version differs from that of the stations.
    """
    agents = agents or group
    start_relocated(group)
    for host, station in {"ada": "south", "bob": "east", "cyd": "north", "eve": "east"}.items():
        agents.attach(host, station, **OPTIONS.get(host, {}))
    agents.call("submit", "ada", "broadcast", b"end")
    received: dict[str, Any] = {host: messages_until_end(agents, host) for host in MESSAGES}
    received["failures"] = agents.call("unstored", "ada")

    agents.call("submit", "eve", "subscribe", "weather")
    agents.call("submit", "ada", "send", "eve", b"end")
    received["new subscriber"] = agents.receive_until("eve", b"end")
    for host in MESSAGES:
        agents.call("invoke", host, "close")
    return received | {"south": group.admin("mail read south")}


def messages_until_end(agents: Deployment, host: str) -> list[tuple[Any, ...]]:
    messages = []
    while (message := agents.call("next_fields", host, "sender", "topic", "body", "headers"))[2] != b"end":
        messages.append(message)
    return messages
