"""Released agents work with current stations, and current agents with released stations. Groups can be upgraded."""

from __future__ import annotations

import random
import time
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from roamcast.middleware.model import payloads
from roamcast.transport.wire.properties import encode_properties
from tests.compat import failover_group
from tests.compat.conftest import only
from tests.compat.deployment import Deployment, wait
from tests.compat.interrupted_group import EXPECTED, resume
from tests.compat.releases import NEXT_DAY, SINCE_0_3, V0_1, V0_2, V0_3, V0_4, V0_5, Release

Versions = dict[str, Deployment]
DIRECTIONS = (("ada", "bob"), ("bob", "ada"))
MIXTURES = {
    "0.1.0 agent": V0_1,
    "0.1.0 agent with failover": V0_1,
    "0.1.0 stations": V0_1,
    "0.2.0 agent with failover": V0_2,
    "0.2.0 stations with failover": V0_2,
    "0.3.0 agent with failover": V0_3,
    "0.3.0 stations with failover": V0_3,
    "0.4.0 agent with failover": V0_4,
    "0.4.0 stations with failover": V0_4,
    "0.5.0 agent with failover": V0_5,
    "0.5.0 stations with failover": V0_5,
}
MIXTURES_IN_CI = ("0.5.0 agent with failover", "0.5.0 stations with failover")
CASES = {name: pytest.param(name, marks=[] if name in MIXTURES_IN_CI else [pytest.mark.long]) for name in MIXTURES}


def mixtures(*names: str) -> pytest.MarkDecorator:
    """Restrict a test to these mixtures."""
    return pytest.mark.parametrize("versions", [CASES[name] for name in names], indirect=True)


@pytest.fixture(scope="module", params=CASES.values())
def versions(
    request: pytest.FixtureRequest, code_of: Callable[[Release], Path], tmp_path_factory: pytest.TempPathFactory
) -> Iterator[Versions]:
    """The deployment of each host. Ada runs the same version as the stations, and bob runs the other one."""
    home = tmp_path_factory.mktemp("mixed")
    with Deployment(home) as current, Deployment(home, code_of(MIXTURES[request.param])) as released:
        same, other = (released, current) if "stations" in request.param else (current, released)
        same.create_group("ada", "bob")
        if request.param.endswith("with failover"):
            same.enable_failover("north", "south")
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


@mixtures("0.1.0 agent")
def test_a_released_agent_is_slowed_and_refused(versions: Versions) -> None:
    current, released = versions["ada"], versions["bob"]
    limits = {"sender-rate": "5", "may-broadcast": "ada"}
    for name, value in limits.items():
        current.admin(f"config set north settings/{name} {value}")
    released.move("bob", "north")
    bodies = [b"%d" % number for number in range(10)]
    for body in (*bodies, b"end"):
        released.call("invoke", "bob", "send", "ada", body)
    assert "settings/may-broadcast" in released.call("submit", "bob", "broadcast", b"hello", expect="refused")
    assert current.receive_until("ada", b"end") == [("mail", "bob", body) for body in bodies]
    for name in limits:
        current.admin(f"config delete north settings/{name}")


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


@mixtures("0.1.0 agent", "0.1.0 agent with failover")
def test_a_released_agent_receives_the_plain_body(versions: Versions) -> None:
    current, released = versions["ada"], versions["bob"]
    headers = {"token": "t" * 8_000}
    current.call("invoke", "ada", "send", "bob", IMITATION, headers=headers)
    current.call("invoke", "ada", "reply", ("bob", 1, 1), b"reply")
    current.call("invoke", "ada", "broadcast", b"end", headers=headers)
    assert released.receive_until("bob", b"end") == [("mail", "ada", IMITATION), ("mail", "ada", b"reply")]
    assert current.call("next_fields", "ada", "body", "headers") == (b"end", headers)

    def live_arrives() -> bool:
        current.call("invoke", "ada", "send", "bob", b"live", deadline=5, headers=headers)
        return released.call("next_fields", "bob", "body", timeout_s=0.2) == (b"live",)

    wait(live_arrives, "a live message arrives")
    current.call("invoke", "ada", "send", "bob", b"end")
    assert set(released.receive_until("bob", b"end")) <= {("Live",)}


@mixtures("0.1.0 stations")
def test_a_released_station_refuses_headers_and_replies(versions: Versions) -> None:
    current = versions["bob"]
    for call in (("send", "ada", b"hello"), ("broadcast", b"hello"), ("reply", ("ada", 1, 1), b"hello")):
        assert "does not support headers" in current.call("submit", "bob", *call, headers={"a": "b"}, expect="refused")
    current.call("submit", "bob", "send", "ada", b"end", headers={})
    assert versions["ada"].receive_until("ada", b"end") == []


@mixtures(*(name for name, release in MIXTURES.items() if release != V0_1))
def test_headers_pass_between_versions(versions: Versions) -> None:
    for sender, receiver in DIRECTIONS:
        versions[sender].call("submit", sender, "send", receiver, b"hello", headers={"a": "b"})
        assert versions[receiver].call("next_fields", receiver, "body", "headers") == (b"hello", {"a": "b"})


@mixtures("0.1.0 stations", "0.2.0 stations with failover")
def test_a_released_station_refuses_a_ttl_and_gives_no_time(versions: Versions) -> None:
    current = versions["bob"]
    assert "does not support ttl" in current.call("submit", "bob", "send", "ada", b"x", ttl=60, expect="refused")
    current.call("submit", "bob", "send", "bob", b"end")
    assert current.call("next_fields", "bob", "body", "time", "expires_at") == (b"end", None, None)


@mixtures("0.1.0 agent", "0.2.0 agent with failover")
def test_a_released_agent_gets_an_expired_message_late(versions: Versions) -> None:
    current, released = versions["ada"], versions["bob"]
    released.call("invoke", "bob", "suspend")
    current.call("submit", "ada", "send", "bob", b"late", ttl=0.001, headers={"a": "b"})
    current.call("submit", "ada", "send", "bob", b"end")
    time.sleep(0.01)
    released.call("invoke", "bob", "resume")
    assert released.receive_until("bob", b"end") == [("mail", "ada", b"late")]


@mixtures(*(name for name, release in MIXTURES.items() if release in SINCE_0_3))
def test_a_lifetime_passes_between_versions(versions: Versions) -> None:
    for sender, receiver in DIRECTIONS:
        versions[sender].call("submit", sender, "send", receiver, b"in time", ttl=600)
        body, accepted_at, expires_at = versions[receiver].call("next_fields", receiver, "body", "time", "expires_at")
        assert body == b"in time" and 300 < expires_at - accepted_at <= 600


@pytest.mark.long
@only(V0_2)
def test_a_ttl_is_refused_until_every_station_is_upgraded(released_code: Path, tmp_path: Path) -> None:
    with Deployment(tmp_path) as current, Deployment(tmp_path, released_code) as released:
        released.create_group("ada")
        released.stop("north")
        current.start("north")
        current.attach("ada", "north")
        reason = current.call("submit", "ada", "send", "ada", b"early", ttl=600, expect="refused")
        assert "not every station supports ttl" in reason
        released.stop("south")
        current.start("south")

        def is_accepted() -> bool:
            before = current.call("unstored", "ada")
            current.call("invoke", "ada", "send", "ada", b"in time", ttl=600)
            current.call("submit", "ada", "send", "ada", b"end")
            return current.call("unstored", "ada") == before

        wait(is_accepted, "a ttl is accepted")
        current.move("ada", "south")
        while (event := current.call("next_fields", "ada", "body", "time", "expires_at"))[0] == b"end":
            pass
        assert event[0] == b"in time" and 0 < event[2] - event[1] <= 600


def test_commands_of_the_other_version_use_the_control_socket(versions: Versions) -> None:
    assert versions["bob"].query("status north")["station"]["id"] == "north"
    assert "station north" in versions["bob"].admin("status north")


@pytest.mark.long
@only(V0_1)
@pytest.mark.parametrize(("first", "second"), [("north", "south"), ("south", "north")])
def test_stations_are_upgraded_in_either_order(released_code: Path, tmp_path: Path, first: str, second: str) -> None:
    """The two versions refuse to link. What is stored or queued meanwhile arrives once both stations are upgraded."""
    bodies = [b"before", random.Random(0).randbytes(200_000), b"while stopped"]
    with Deployment(tmp_path) as current, Deployment(tmp_path, released_code) as released:
        agents = {"ada": current, "bob": released}

        def send(method: str, body: bytes) -> None:
            for sender, receiver in DIRECTIONS:
                agents[sender].call(method, sender, "send", receiver, body)

        released.create_group("ada", "bob")
        current.attach("ada", "north")
        released.attach("bob", "south")
        send("submit", bodies[0])
        released.stop(first)
        current.start(first, serving=False)
        wait(lambda: "Upgrade all stations" in current.query(f"status {first}")["links"][0]["refusal"], "the refusal")
        assert not released.query(f"status {second}")["links"][0]["linked"]
        send("invoke", bodies[1])
        released.stop(second)
        send("invoke", bodies[2])
        current.start(second)
        current.move("ada", "south")
        released.move("bob", "north")
        send("submit", b"end")
        for sender, receiver in DIRECTIONS:
            assert agents[receiver].receive_until(receiver, b"end") == [("mail", sender, body) for body in bodies]


@pytest.mark.long
@only(V0_1)
@pytest.mark.parametrize("failover", ["off", "on"])
def test_released_agents_receive_what_an_interrupted_group_holds(
    released_code: Path, tmp_path: Path, failover: str
) -> None:
    """The stations are upgraded with spools and unfinished handoffs. test_stored_files.py also upgrades the agents."""
    home = V0_1.unpack("group", tmp_path)
    with Deployment(home, clock=NEXT_DAY) as current, Deployment(home, released_code, NEXT_DAY) as released:
        assert resume(current, released, failover=failover) == EXPECTED


@pytest.mark.long
@only(V0_2, *SINCE_0_3)
def test_released_agents_receive_what_a_failover_group_holds(
    release: Release, released_code: Path, tmp_path: Path
) -> None:
    home = release.unpack("group", tmp_path)
    with Deployment(home, clock=NEXT_DAY) as current, Deployment(home, released_code, NEXT_DAY) as released:
        assert failover_group.resume(current, released) == failover_group.EXPECTED


@pytest.mark.long
def test_current_agents_receive_what_an_interrupted_group_holds_with_failover_on(tmp_path: Path) -> None:
    with Deployment(V0_1.unpack("group", tmp_path), clock=NEXT_DAY) as group:
        assert resume(group, failover="on") == EXPECTED


def test_a_process_with_the_wrong_code_is_detected(tmp_path: Path) -> None:
    with pytest.raises(AssertionError, match="expected code from"), Deployment(tmp_path, tmp_path / "empty") as wrong:
        wrong.run("mh-agent --help")
