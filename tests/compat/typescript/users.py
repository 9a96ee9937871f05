"""A user's client on a device, through the commands of `client.mjs`. Its host is named after both."""

from __future__ import annotations

import shlex
from typing import Any

from tests.compat.deployment import Deployment
from tests.conformance.host import Host, Json


def call(device: Host, user: str, method: str, *values: object) -> Any:
    return device.call("client", user=user, method=method, values=values)["result"]


def enrol(group: Deployment, device: Host, user: str) -> Json:
    """Enrol the key for which the client asks, and return its request without answering it."""
    request = device.expect("enrol", user=user)
    key = shlex.quote(f"--public-key={request['publicKey']}")
    group.admin(f"hosts enrol north {device.name}-{user} {key} --out {device.name}-{user}.toml")
    return request


def answer_enrolment(group: Deployment, device: Host, user: str) -> None:
    device.call("enrolled", user=user, credential=(group.home / f"{device.name}-{user}.toml").read_text())
