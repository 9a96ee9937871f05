"""Devices on which four users have signed in with `createClient`, one for each kind of storage.

| user | state in the recording |
|--|--|
| working | killed in the handler of `given`, with the idempotency keys of a stored message and a queued one |
| enrolling | has a key, for which the backend's answer has not arrived |
| away | signed out without erasing, and a message waits for it |
| erased | signed out and erased |

With SQLite, the secret keys are in a keystore. `unsent.py` adds a fifth user.
"""

from __future__ import annotations

import json
from pathlib import Path
from typing import Any

from tests.compat.deployment import Deployment
from tests.compat.typescript import unsent
from tests.compat.typescript.devices import export_databases, running
from tests.compat.typescript.users import answer_enrolment, call, enrol
from tests.compat.unfinished_work import peer_of, start_relay
from tests.conformance.host import Host

DEVICES = {f"client-{store}": store for store in ("file", "sqlite", "indexeddb")}
USERS = ("working", "enrolling", "away", "erased")


def _send(device: Host, user: str, text: str) -> dict[str, Any]:
    return call(device, user, "send", peer_of(device.name), text, {"idempotencyKey": text})


def _tell(group: Deployment, device: Host, user: str, text: str) -> None:
    group.call("submit", peer_of(device.name), "send", f"{device.name}-{user}", text)


def interrupt(group: Deployment, package: Path) -> None:
    """Add the devices to a running group, and bring them into the recorded state."""
    for name, store in DEVICES.items():
        group.admin(f"hosts enrol north {peer_of(name)} --out {peer_of(name)}.toml")
        group.attach(peer_of(name), "north")
        with running(group, start_relay(group, "client-relay"), package, name, store) as device:
            unsent.send_online(group, device)
            _leave_work(group, device)
            unsent.send_offline(device)
            if store == "indexeddb":
                export_databases(device)
        group.call("invoke", peer_of(name), "close")


def _leave_work(group: Deployment, device: Host) -> None:
    enrolments = {}
    for user in USERS:
        device.call("sign_in", user=user, stuckAt="given")
        enrolments[user] = enrol(group, device, user)
        if user != "enrolling":
            answer_enrolment(group, device, user)
            _tell(group, device, user, "finished")
            assert call(device, user, "sync")
    for user in ("away", "erased"):
        call(device, user, "signOut", {"erase": user == "erased"})
    _tell(group, device, "away", "waiting")
    keys = {"stored": _send(device, "working", "stored")["key"]}
    assert call(device, "working", "flush")
    _tell(group, device, "working", "given")
    device.expect("message", text="given")
    group.stop("client-relay")
    keys["queued"] = _send(device, "working", "queued")["key"]
    call(device, "working", "send", peer_of(device.name), "without a key")
    (device.state / "expected.json").write_text(json.dumps({"enrolments": enrolments, "keys": keys}))


def check(group: Deployment, device: Host) -> None:
    """Sign the users of a recorded device in again, and check that each continues where it was."""
    expected = json.loads((device.state / "expected.json").read_text())
    group.attach(peer_of(device.name), "north")
    for user in USERS:
        device.call("sign_in", user=user)
    assert device.expect("enrol", user="erased")["publicKey"] != expected["enrolments"]["erased"]["publicKey"]
    assert device.expect("enrol", user="enrolling") == expected["enrolments"]["enrolling"]
    answer_enrolment(group, device, "enrolling")

    for user, texts in {"working": ["given"], "away": ["waiting"], "enrolling": []}.items():
        _tell(group, device, user, "end")
        device.expect("message", user=user, text="end")
        assert [event["text"] for event in device.events("message", user=user)] == [*texts, "end"]
    assert device.expect("message", text="given")["redelivered"]
    others = {(event["user"], event["kind"]) for event in device.printed("event") if event["kind"] != "message"}
    assert others == {("enrolling", "enrol"), ("erased", "enrol")}

    for text, key in expected["keys"].items():
        receipt = _send(device, "working", text)
        assert (receipt["repeated"], receipt["key"]) == (True, key)
    assert _send(device, "working", "end")["key"][:2] == expected["keys"]["stored"][:2], "a new incarnation"
    received = group.receive_until(peer_of(device.name), b"end")
    assert [event[-1] for event in received] == [b"stored", b"queued", b"without a key"]
