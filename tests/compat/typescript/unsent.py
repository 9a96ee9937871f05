"""A user whose client lists unsent messages of every kind. The body of each says what has happened to it."""

from __future__ import annotations

import json

from tests.compat.deployment import Deployment
from tests.compat.typescript.users import answer_enrolment, call, enrol
from tests.compat.unfinished_work import HEADERS
from tests.conformance.host import Host

USER = "asking"
REQUEST = {"expectsReply": True, "headers": HEADERS}
STATES = {
    "refused": "refused",
    "refused by the topic": "refused",
    "unanswered": "stored",
    "queued request": "stored",
    "queued for nobody": "refused",
    "short lifetime": "expired",
}
"""The list on the next day, once the outbox has been sent."""


def _desk(device: Host) -> str:
    return f"desk-of-{device.name}"


def _states(device: Host) -> list[tuple[str, str]]:
    return [(message["text"], message["state"]) for message in call(device, USER, "unsent")]


def send_online(group: Deployment, device: Host) -> None:
    """Sign the user in, and send the messages that a station answers."""
    group.admin(f"hosts enrol north {_desk(device)} --out {_desk(device)}.toml")
    device.call("sign_in", user=USER)
    enrol(group, device, USER)
    answer_enrolment(group, device, USER)
    dismissed = call(device, USER, "send", "nobody", "dismissed")
    call(device, USER, "send", "nobody", "refused", {"headers": HEADERS})
    call(device, USER, "publish", "weather", "refused by the topic")
    call(device, USER, "send", _desk(device), "unanswered", REQUEST)
    call(device, USER, "send", _desk(device), "stored")
    assert call(device, USER, "sync")
    assert call(device, USER, "dismiss", dismissed["key"])


def send_offline(device: Host) -> None:
    """Fill the outbox of a device that has lost its relay, and save the list."""
    call(device, USER, "send", _desk(device), "queued request", REQUEST)
    call(device, USER, "send", "nobody", "queued for nobody")
    call(device, USER, "send", _desk(device), "short lifetime", {"ttl": 3_600})
    listed = call(device, USER, "unsent")
    assert [message["text"] for message in listed] == list(STATES)
    (device.state / "unsent.json").write_text(json.dumps(listed))


def check(group: Deployment, device: Host) -> None:
    """Check that the list has the recorded messages, and that a reply or a dismissal removes one."""
    recorded = json.loads((device.state / "unsent.json").read_text())
    device.call("sign_in", user=USER)
    device.wait(lambda: _states(device) == list(STATES.items()), "the outcomes of the queued messages")
    for old, new in zip(recorded, call(device, USER, "unsent"), strict=True):
        fields = old.keys() - ({"state", "reason"} if old["state"] == "pending" else set())
        assert {name: new[name] for name in fields} == {name: old[name] for name in fields}

    group.attach(desk := _desk(device), "north")
    received = dict(group.call("next_fields", desk, "text", "key") for _ in range(3))
    assert list(received) == ["unanswered", "stored", "queued request"]
    group.call("submit", desk, "reply", received["unanswered"], "answer")
    assert call(device, USER, "dismiss", recorded[0]["key"])
    rest = [(text, state) for text, state in STATES.items() if text not in ("refused", "unanswered")]
    device.wait(lambda: _states(device) == rest, "the removal of the answered and the dismissed message")
