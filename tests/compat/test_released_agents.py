"""The released Python agent works with current stations, and the current agent with released stations."""

from __future__ import annotations

import random
from collections.abc import Iterator
from pathlib import Path

import pytest

from roamcast.middleware.model import payloads
from roamcast.transport.wire.properties import encode_properties
from tests.compat import failover_group
from tests.compat.deployment import Deployment, wait
from tests.compat.releases import LATEST, NEXT_DAY

Versions = dict[str, Deployment]
DIRECTIONS = (("ada", "bob"), ("bob", "ada"))


@pytest.fixture(scope="module", params=["current stations", pytest.param("released stations", marks=pytest.mark.long)])
def versions(
    request: pytest.FixtureRequest, released_code: Path, tmp_path_factory: pytest.TempPathFactory
) -> Iterator[Versions]:
    """The deployment of each host. Ada runs the same version as the stations, and bob runs the other one."""
    home = tmp_path_factory.mktemp("mixed")
    with Deployment(home) as current, Deployment(home, released_code) as released:
        same, other = (released, current) if request.param == "released stations" else (current, released)
        same.create_group("ada", "bob")
        same.attach("ada", "north")
        other.attach("bob", "north")
        yield {"ada": same, "bob": other}


@pytest.mark.parametrize(("sender", "receiver"), DIRECTIONS)
def test_large_and_small_messages_arrive_in_order(versions: Versions, sender: str, receiver: str) -> None:
    bodies = [random.Random(size).randbytes(size) for size in (200_000, 0, 1, 256 << 10, 5_000, 200_001)]
    for body in (*bodies, b"end"):
        versions[sender].call("invoke", sender, "send", receiver, body)
    assert versions[receiver].receive_until(receiver, b"end") == [("mail", sender, body) for body in bodies]


def test_a_backlog_larger_than_the_window_arrives(versions: Versions) -> None:
    bodies = [random.Random(number).randbytes(200_000) for number in range(15)]
    versions["bob"].call("invoke", "bob", "suspend")
    for body in (*bodies, b"end"):
        versions["ada"].call("submit", "ada", "send", "bob", body)
    versions["bob"].call("invoke", "bob", "resume")
    assert versions["bob"].receive_until("bob", b"end") == [("mail", "ada", body) for body in bodies]


def test_roaming_loses_and_repeats_nothing(versions: Versions) -> None:
    bodies = [random.Random(number).randbytes(200_000 if number % 2 else 10) for number in range(4)]
    for body, station in zip(bodies, ("south", "north") * 2, strict=True):
        for sender, receiver in DIRECTIONS:
            versions[sender].call("invoke", sender, "send", receiver, body)
        versions["bob"].move("bob", station)
    for sender, receiver in DIRECTIONS:
        versions[sender].call("submit", sender, "send", receiver, b"end")
        assert versions[receiver].receive_until(receiver, b"end") == [("mail", sender, body) for body in bodies]


def test_a_refused_send_does_not_block_the_next(versions: Versions) -> None:
    versions["bob"].call("submit", "bob", "send", "nobody", b"hello", expect="refused")
    assert versions["bob"].call("submit", "bob", "broadcast", b"hello", topic="weather", expect="refused")
    versions["bob"].call("submit", "bob", "send", "ada", b"end")
    assert versions["ada"].receive_until("ada", b"end") == []


@pytest.mark.long
def test_an_agent_is_slowed_and_refused(versions: Versions) -> None:
    same, other = versions["ada"], versions["bob"]
    limits = {"sender-rate": "5", "may-broadcast": "ada", "quota-exempt": "ada"}
    for name, value in limits.items():
        same.admin(f"config set north settings/{name} {value}")
    other.move("bob", "north")
    bodies = [b"%d" % number for number in range(10)]
    for body in (*bodies, b"end"):
        other.call("invoke", "bob", "send", "ada", body)
    assert "settings/may-broadcast" in other.call("submit", "bob", "broadcast", b"hello", expect="refused")
    assert same.receive_until("ada", b"end") == [("mail", "bob", body) for body in bodies]
    same.admin("config delete north settings/sender-rate")
    for name in ("may-broadcast", "quota-exempt"):
        same.admin(f"config set north settings/{name} ada,bob")


def test_a_subscriber_gets_the_retained_message(versions: Versions) -> None:
    versions["ada"].call("submit", "ada", "broadcast", b"rain", topic="weather", retain=True)
    versions["bob"].call("submit", "bob", "subscribe", "weather")
    assert versions["bob"].call("receive", "bob") == ("subscribed", "weather")
    versions["ada"].call("submit", "ada", "broadcast", b"end", topic="weather")
    assert versions["bob"].receive_until("bob", b"end") == [("retained", "weather", "ada", b"rain")]


IMITATION = payloads.join(encode_properties({"type": "job"}, None), b"body")
"""A plain body that looks like the internal form of one with headers."""


@pytest.mark.parametrize(("sender", "receiver"), DIRECTIONS)
def test_no_plain_body_is_taken_for_one_with_headers(versions: Versions, sender: str, receiver: str) -> None:
    for body in (IMITATION, b"end"):
        versions[sender].call("invoke", sender, "send", receiver, body)
    assert versions[receiver].receive_until(receiver, b"end") == [("mail", sender, IMITATION)]


def test_headers_pass_between_versions(versions: Versions) -> None:
    for sender, receiver in DIRECTIONS:
        versions[sender].call("submit", sender, "send", receiver, b"hello", headers={"a": "b"})
        assert versions[receiver].call("next_fields", receiver, "body", "headers") == (b"hello", {"a": "b"})


def test_a_lifetime_passes_between_versions(versions: Versions) -> None:
    for sender, receiver in DIRECTIONS:
        versions[sender].call("submit", sender, "send", receiver, b"in time", ttl=600)
        body, accepted_at, expires_at = versions[receiver].call("next_fields", receiver, "body", "time", "expires_at")
        assert body == b"in time" and 300 < expires_at - accepted_at <= 600


@pytest.mark.long
def test_released_agents_receive_what_a_failover_group_holds(released_code: Path, tmp_path: Path) -> None:
    home = LATEST.unpack("group", tmp_path)
    with Deployment(home, clock=NEXT_DAY) as current, Deployment(home, released_code, NEXT_DAY) as released:
        assert failover_group.resume(current, released) == failover_group.EXPECTED


def test_a_process_with_the_wrong_code_is_detected(tmp_path: Path) -> None:
    with pytest.raises(AssertionError, match="expected code from"), Deployment(tmp_path, tmp_path / "empty") as wrong:
        wrong.run("mh-agent --help")


@pytest.mark.long
def test_a_released_agent_that_needs_a_login_waits_and_loses_nothing(released_code: Path, tmp_path: Path) -> None:
    with Deployment(tmp_path) as current, Deployment(tmp_path, released_code) as released:
        current.create_group("ada", "bob", stations=["north"])
        current.attach("ada", "north")
        current.admin("config set north settings/login-exempt ada --confirm")
        current.admin("hosts enrol north bob --out bob.toml --valid-until 2999-01-01T00:00:00Z")
        released.call("open", "bob")  # it reads the credential, but cannot show the pass
        released.call("invoke", "bob", "send", "ada", b"end")
        current.call("submit", "ada", "send", "bob", b"end")
        wait(lambda: "lapsed" in (released.call("status", "bob")["problem"] or ""), "bob is refused")
        current.admin("config delete north settings/login-exempt")
        assert released.receive_until("bob", b"end") == current.receive_until("ada", b"end") == []
