"""A group of 0.1.0 that is shut down with work in progress, and what it must deliver when it is resumed.

| host | state in the recording |
|--|--|
| ada | has sent the messages below; two more wait in her outbox |
| bob | away, subscribed to `weather`, with a spool at north and a journal |
| cyd | moving to south: north has handed her over, but south has not received that |
| dee | moving to south: north has not received the request |
| eve | enrolled, never attached |

Station mail waits in south's inbox and outbox. North was stopped; south was killed and has a write-ahead log.
"""

from __future__ import annotations

from typing import Any

from tests.compat.deployment import Deployment, wait
from tests.compat.relocation import start_relocated

LARGE = bytes(range(250)) * 800
STATIONS = ("north", "south")
OPTIONS = {"ada": {}, "bob": {"journal": "journal"}, "cyd": {}, "dee": {}}

BROADCASTS = [("broadcast", "ada", b"spooled %d" % number) for number in range(5)]
QUEUED = ("broadcast", "ada", b"from the outbox")
EXPECTED = {
    "ada": [*BROADCASTS, QUEUED],
    "bob": [
        *BROADCASTS,
        ("mail", "ada", b"bob" + LARGE),
        ("topic", "weather", "ada", b"rain"),
        QUEUED,
        ("topic", "weather", "ada", b"wind"),
    ],
    "cyd": [*BROADCASTS, ("mail", "ada", b"cyd" + LARGE), QUEUED],
    "dee": [*BROADCASTS, ("mail", "ada", b"dee" + LARGE), QUEUED],
    "eve": [("broadcast", "ada", b"already consumed"), *BROADCASTS, QUEUED],
    "new subscriber": [("subscribed", "weather"), ("retained", "weather", "ada", b"rain")],
    "north": "south\tfrom the outbox\n",
    "south": "north\tin the inbox\n",
}


def host_record(group: Deployment, station: str, host: str) -> dict[str, Any]:
    records = [record for record in group.query(f"status {station}")["records"] if record["host"] == host]
    return records[-1] if records else {}


def begin_handoff(group: Deployment, host: str) -> None:
    """Let a suspended host ask south for a handoff that cannot finish, and close its agent."""
    group.call("invoke", host, "move", "south")
    group.call("invoke", host, "resume")
    wait(lambda: any(one["host"] == host for one in group.query("status south")["pending"]), f"south expects {host}")
    assert group.call("status", host)["state"] != "open"
    group.call("invoke", host, "close")


def resume(group: Deployment) -> dict[str, Any]:
    """Start the recorded group and return what each host and station receives, in the form of `EXPECTED`."""
    start_relocated(group)
    for host, options in OPTIONS.items():
        group.attach(host, "south" if host in ("cyd", "dee") else "north", **options)
    group.call("submit", "ada", "broadcast", b"end")
    received: dict[str, Any] = {host: group.receive_until(host, b"end") for host in OPTIONS}

    group.attach("eve", "north")
    received["eve"] = group.receive_until("eve", b"end")
    group.call("submit", "eve", "subscribe", "weather")
    group.call("submit", "ada", "send", "eve", b"end")
    received["new subscriber"] = group.receive_until("eve", b"end")
    for host in (*OPTIONS, "eve"):
        group.call("invoke", host, "close")

    wait(lambda: group.query("status north")["mail"]["inbox"]["mails"], "north has the station mail")
    return received | {station: group.admin(f"mail read {station}") for station in STATIONS}
