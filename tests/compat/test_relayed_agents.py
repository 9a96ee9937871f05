"""The released TypeScript and Kotlin agents stay running while their stations and their relay are upgraded."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.compat.deployment import Deployment
from tests.compat.kotlin import devices as kotlin
from tests.compat.releases import LATEST
from tests.compat.typescript import devices as typescript
from tests.compat.typescript.package import unpack_package

STATIONS = ("north", "south")


@pytest.mark.long
@pytest.mark.parametrize("failover", ["on", "off"])
@pytest.mark.parametrize("name", ["typescript", "kotlin"])
def test_an_agent_notices_only_a_pause(released_code: Path, tmp_path: Path, name: str, failover: str) -> None:
    texts: list[str] = []

    def exchange(stage: str) -> None:
        """Send in both directions, without waiting for a receipt."""
        for number in range(5):
            texts.append(text := f"{stage} {number}")
            sent.append(host.send("ada", text))
            released.call("invoke", "ada", "send", name, text)

    with Deployment(tmp_path, released_code) as released, Deployment(tmp_path) as current:
        released.create_group("ada", name, settings={"failover": failover})
        released.attach("ada", "south")
        port = released.serve("relay", "relay north", "--listen")
        relay, code = f"ws://127.0.0.1:{port}", tmp_path / "package"
        if name == "kotlin":
            device = kotlin.opened(released, relay, sorted(LATEST.unpack("kotlin-classes", code).iterdir()), name)
        else:
            device = typescript.opened(released, relay, unpack_package(code), name)
        with device as host:
            sent: list[dict] = []
            exchange("acknowledged")
            host.bodies_through(texts[-1])
            host.ack()
            exchange("in flight")
            released.stop(*STATIONS, "relay")
            exchange("queued")
            current.start(*STATIONS)
            current.serve("relay", "relay north", "--listen", port)
            exchange("afterwards")

            assert host.bodies_through(texts[-1]) == texts
            assert host.printed("event") == host.events("message")
            for answer in sent:
                host.reaches(answer)
            host.ack()
        assert released.receive_until("ada", texts[-1].encode()) == [("mail", name, one.encode()) for one in texts[:-1]]
        released.call("invoke", "ada", "close")
        current.stop("relay", *STATIONS)
        current.audit(*STATIONS)
