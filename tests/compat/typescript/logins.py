"""Devices that use `createAuth`, and are killed offline with one refused message and one in the outbox.

| stage | state in the recording |
|--|--|
| signed-in | has a login with a renewed token; the backend has yet to revoke an earlier login |
| waiting | signing out: the client still has its key and its outbox, and waits for a handler |
| erasing | signing out with `discard`: the client is erased, and the app's `erase` has not finished |
| revoking | signed out, but the backend has yet to revoke the login |
"""

from __future__ import annotations

import itertools
import json
from pathlib import Path

from tests.compat.deployment import Deployment
from tests.compat.typescript.devices import export_databases, running
from tests.compat.typescript.users import answer_enrolment, call, enrol
from tests.compat.unfinished_work import peer_of, start_relay
from tests.conformance.host import Host, Json

STORES = ("sqlite", "indexeddb")
STAGES = ("signed-in", "waiting", "erasing", "revoking")
USER = "user"
EARLIER = {"user": "earlier", "id": "login-1"}
LOGIN = {"user": USER, "id": "login-2", "token": "renewed", "roles": ["rider"]}


def _auth(device: Host, method: str, *values: object) -> Json:
    return device.call("auth", method=method, values=values)["status"]


def interrupt(group: Deployment, package: Path) -> None:
    """Add a device for each stage and store to a running group, and bring it into the recorded state."""
    for stage, store in itertools.product(STAGES, STORES):
        name = f"{stage}-{store}"
        group.admin(f"hosts enrol north {peer_of(name)} --out {peer_of(name)}.toml")
        with running(group, start_relay(group, "login-relay"), package, name, store) as device:
            _reach(group, device, stage)
            if store == "indexeddb":
                export_databases(device)


def _reach(group: Deployment, device: Host, stage: str) -> None:
    device.call("create_auth", stuckAt="erase" if stage == "erasing" else "revoke")
    if stage == "signed-in":
        _auth(device, "signIn", EARLIER)
    _auth(device, "signIn", LOGIN | {"token": "first"})
    (device.state / "enrolment.json").write_text(json.dumps(enrol(group, device, USER)))
    answer_enrolment(group, device, USER)
    _auth(device, "signIn", LOGIN)
    call(device, USER, "send", "nobody", "refused")
    assert call(device, USER, "sync")
    if stage == "waiting":  # without a station, a sign-out waits only for a running handler
        group.call("submit", "ada", "send", f"{device.name}-{USER}", "stuck")
        device.expect("message", text="stuck")
    group.stop("login-relay")
    call(device, USER, "send", peer_of(device.name), "queued")
    if stage == "waiting":
        device.ask("auth", method="signOut", values=[{"timeout": 3_600}])
        device.wait(lambda: _has_saved_intent(device), "the start of the client's sign-out")
    elif stage != "signed-in":
        device.ask("auth", method="signOut", values=[{"timeout": 0, "discard": True}])
        device.expect("erase" if stage == "erasing" else "revoke")


def _has_saved_intent(device: Host) -> bool:
    """No event marks this step, so look for it in the storage."""
    if device.name.endswith("sqlite"):
        is_written = any(b'"intent"' in path.read_bytes() for path in device.state.glob("*.db*") if path.is_file())
        return is_written and bool(call(device, USER, "unsent"))  # which answers after the commit
    return json.dumps(list(b'"intent"')).strip("[]") in json.dumps(device.call("export"))


def check(group: Deployment, device: Host, stage: str) -> None:
    """Check that the login continues with its host, or that the remaining steps of its sign-out are taken."""
    group.attach(peer := peer_of(device.name), "north")
    device.call("create_auth")
    status = _auth(device, "load")
    if stage == "signed-in":
        assert (status["state"], status["login"]) == ("signed-in", LOGIN)
        assert device.expect("revoke")["subject"] == EARLIER["id"]
        assert group.call("receive", peer) == ("mail", f"{device.name}-{USER}", b"queued")
        assert call(device, USER, "flush")
        assert [event["kind"] for event in device.printed("event")] == ["revoke"]
        status = _auth(device, "signOut")
    assert (status["state"], status["login"]) == ("signed-out", None)
    assert status["discarded"] == (2 if stage == "erasing" else 0)
    if stage == "waiting":
        assert group.call("receive", peer) == ("mail", f"{device.name}-{USER}", b"queued")
    device.expect("revoke", subject=LOGIN["id"])
    assert [event["subject"] for event in device.events("erase")] == ([] if stage == "revoking" else [LOGIN])
    assert device.events("enrol") == []
    device.wait(lambda: not list(device.state.glob("*.key")), "the erasure of the key")

    _auth(device, "signIn", LOGIN | {"id": "login-3"})
    former = json.loads((device.state / "enrolment.json").read_text())
    assert device.expect("enrol", user=USER)["publicKey"] != former["publicKey"]
    group.call("submit", peer, "send", peer, b"end")
    assert group.receive_until(peer, b"end") == []
