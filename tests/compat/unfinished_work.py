"""The work with which TypeScript and Kotlin agents are killed, through their conformance adapters.

Each is subscribed to `weather` and to bob's presence. It has acknowledged `finished` while offline, so that only its
store knows this, and has not acknowledged `given`. One message was refused, and three wait in its outbox.
From 0.4.0 on, the body of each message is also its idempotency key.
"""

from __future__ import annotations

import json
from collections.abc import Collection, Iterator
from contextlib import contextmanager

import pytest

from tests.compat.deployment import FAILOVER, Deployment
from tests.compat.releases import RECORDED_AT
from tests.conformance.host import Host, Json

HEADERS = {"type": "text/plain"}
LONG_S = 10 * 86_400


def peer_of(host: str) -> str:
    """Return the Python agent with which a host exchanges messages."""
    return f"peer-of-{host}"


def start_relay(group: Deployment, name: str = "relay") -> str:
    return f"ws://127.0.0.1:{group.serve(name, 'relay north', '--listen')}"


@contextmanager
def new_group(group: Deployment, hosts: Collection[str]) -> Iterator[str]:
    """Run a group for these hosts, and yield its relay. At the end, leave them a topic message."""
    group.create_group("ada", "bob", *hosts, *map(peer_of, hosts), stations=("north",), settings=FAILOVER)
    group.admin("config set north settings/presence on")
    relay = start_relay(group)
    for name in ("ada", "bob"):
        group.attach(name, "north")
    yield relay
    group.call("submit", "ada", "broadcast", b"rain", topic="weather", headers=HEADERS)
    group.stop("relay", "north")


def leave(group: Deployment, host: Host) -> None:
    """Bring a new agent into the recorded state."""

    def send(to: str, body: str, **options: object) -> Json:
        return host.send(to, body, idempotency_key=body, **options)

    peer = peer_of(host.name)
    for topic in ("weather", "$presence/bob"):
        host.reaches(host.call("subscribe", topic=topic))
    host.expect("presence", online=True)
    sent = {"stored": send(peer, "stored"), "refused": send("nobody", "refused")}
    for state, answer in sent.items():
        host.reaches(answer, state)
    for body in ("finished", "given"):
        group.call("submit", "ada", "send", host.name, body)
    host.expect("message", body="given")
    host.call("suspend")
    host.call("ack", event=host.expect("message", body="finished")["event"])
    sent["queued"] = send(peer, "queued", headers=HEADERS)
    sent["short lifetime"] = send(peer, "short lifetime", ttl=3_600)
    sent["long lifetime"] = send(peer, "long lifetime", ttl=LONG_S)
    (host.state / "keys.json").write_text(json.dumps({body: answer["key"] for body, answer in sent.items()}))


def check(group: Deployment, host: Host, is_keyed: bool) -> None:
    """Check that an agent which has opened a recorded state finishes all its work, and repeats none."""
    name, peer = host.name, peer_of(host.name)
    group.attach(peer, "north")
    group.call("submit", peer, "send", name, b"end")
    assert host.bodies_through("end") == ["given", "rain", "end"]
    assert host.expect("message", body="given")["redelivered"]
    assert host.events("message", topic="weather", sender="ada", headers=HEADERS)
    assert {event["kind"] for event in host.printed("event")} <= {"message", "presence"}
    assert not host.events("presence", online=True)
    host.ack()
    keys = json.loads((host.state / "keys.json").read_text())
    if is_keyed:
        for body, key in keys.items():
            answer = host.send(peer, body, idempotency_key=body)
            assert (answer["repeated"], answer["key"]) == (True, key), body
    host.reaches(last := host.send(peer, "end"))
    assert last["key"][:2] == keys["stored"][:2], "the agent has become a new incarnation"
    receipts = {body: host.call("receipt", key=key)["state"] for body, key in keys.items()}
    assert receipts == dict.fromkeys(keys, "stored") | {"refused": "refused", "short lifetime": "expired"}

    host.call("close")  # a migrated store must also open a second time
    host.call("open", credential=host.credential, acknowledge="manual")
    group.call("submit", peer, "send", name, b"reopened")
    assert host.bodies_through("reopened") == ["given", "rain", "end", "reopened"]

    for body, headers, expires_at in (
        ("stored", {}, None),
        ("queued", HEADERS, None),
        ("long lifetime", {}, pytest.approx(RECORDED_AT.timestamp() + LONG_S, abs=3_600)),
    ):
        key, *fields = group.call("next_fields", peer, "key", "text", "headers", "expires_at")
        assert (list(map(str, key)), fields) == (keys[body], [body, headers, expires_at])
    assert group.receive_until(peer, b"end") == []
