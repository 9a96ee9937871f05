"""Released agents work with current stations, and current agents with released stations."""

from __future__ import annotations

import random
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.compat.deployment import Deployment

Versions = dict[str, Deployment]
DIRECTIONS = (("ada", "bob"), ("bob", "ada"))


@pytest.fixture(scope="module", params=["released agent", "released stations"])
def versions(
    request: pytest.FixtureRequest, released_code: Path, tmp_path_factory: pytest.TempPathFactory
) -> Iterator[Versions]:
    """The deployment of each host. Ada runs the same version as the stations, and bob runs the other one."""
    home = tmp_path_factory.mktemp("mixed")
    with Deployment(home) as current, Deployment(home, released_code) as released:
        same, other = (current, released) if request.param == "released agent" else (released, current)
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


def test_a_subscriber_gets_the_retained_message(versions: Versions) -> None:
    versions["ada"].call("submit", "ada", "broadcast", b"rain", topic="weather", retain=True)
    versions["bob"].call("submit", "bob", "subscribe", "weather")
    assert versions["bob"].call("receive", "bob") == ("subscribed", "weather")
    versions["ada"].call("submit", "ada", "broadcast", b"end", topic="weather")
    assert versions["bob"].receive_until("bob", b"end") == [("retained", "weather", "ada", b"rain")]


def test_commands_of_the_other_version_use_the_control_socket(versions: Versions) -> None:
    assert versions["bob"].query("status north")["station"]["id"] == "north"
    assert "station north" in versions["bob"].admin("status north")


def test_stations_can_be_upgraded_one_at_a_time(released_code: Path, tmp_path: Path) -> None:
    large = random.Random(0).randbytes(200_000)
    with Deployment(tmp_path) as current, Deployment(tmp_path, released_code) as released:
        released.create_group("ada", "bob")
        released.stop("south")
        current.start("south")
        current.attach("ada", "north")
        current.attach("bob", "south")
        for sender, receiver in DIRECTIONS:
            for body in (large, b"end"):
                current.call("submit", sender, "send", receiver, body)
        current.move("ada", "south")
        current.move("bob", "north")
        for sender, receiver in DIRECTIONS:
            assert current.receive_until(receiver, b"end") == [("mail", sender, large)]


def test_a_process_with_the_wrong_code_is_detected(tmp_path: Path) -> None:
    with pytest.raises(AssertionError, match="expected code from"), Deployment(tmp_path, tmp_path / "empty") as wrong:
        wrong.run("mh-agent --help")
