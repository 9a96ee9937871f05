"""`Admin` at running stations, as real agents see it: batches, large groups, and new keys."""

from __future__ import annotations

from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from roamcast.mh_agent import Agent, Discontinuity, Message, Subscription, add_secret_key, generate_keys
from roamcast.mss_station import Admin, NewHost, NotFound, UsageError
from tests.integration.station.conftest import Group, move
from tests.support.waiting import TIMEOUT_S, until

MakeGroup = Callable[[int], Group]


def start(group: Group) -> list[Admin]:
    for name in group.names:
        group.start(name)
    admins = [Admin(group.path(name)) for name in group.names]
    until(lambda: all(admin.status().accepts_messages for admin in admins), "all stations accept messages")
    # An agent can move only to the stations that its last WELCOME listed.
    until(
        lambda: all(each.status()["group"]["told_to_hosts"] == group.names for each in group.running.values()),
        "every station lists all",
    )
    return admins


def keys_at(admin: Admin) -> dict[str, str]:
    return {host.name: host.public_key for host in admin.hosts.list()}


def subscribe(agent: Agent, topic: str) -> str:
    agent.subscribe(topic)
    return next_change(agent).state


def next_change(agent: Agent) -> Subscription:
    while not isinstance(event := agent.receive(TIMEOUT_S), Subscription):
        assert event is not None
        event.ack()
    event.ack()
    return event


def bodies_until(agent: Agent, last: bytes) -> list[bytes]:
    bodies: list[bytes] = []
    while last not in bodies:
        event = agent.receive(TIMEOUT_S)
        assert event is not None and not isinstance(event, Discontinuity), bodies
        bodies += [event.body] if isinstance(event, Message) else []
    return bodies


@pytest.mark.parametrize("stations", [1, 2])
def test_a_new_key_shuts_the_lost_device_out_and_keeps_the_rest(
    make_group: MakeGroup, tmp_path: Path, stations: int
) -> None:
    group = make_group(stations)
    admins = start(group)
    first, last = admins[0], admins[-1]
    first.hosts.enrol_many([NewHost("ann", groups=["trusted"]), NewHost("bob", groups=["crew", "trusted"])], tmp_path)
    first.topics.add("orders", receive="@crew")
    first.topics.add("chat")
    until(lambda: len(keys_at(last)) == len(last.topics.list()) == 2, "the hosts and topics have arrived")
    until(lambda: last.config.list() == first.config.list(), "the configuration has arrived")
    old_key = keys_at(first)["bob"]
    with Agent(tmp_path / "ann.toml") as ann, Agent(tmp_path / "bob.toml") as lost:
        assert [subscribe(lost, topic) for topic in ("orders", "chat")] == ["subscribed"] * 2
        lost.unsubscribe("chat")
        next_change(lost)
        ann.send("bob", b"unread")
        assert bodies_until(lost, b"unread") == [b"unread"]

        keys = generate_keys()
        issued = last.hosts.rekey("bob", public_key=keys.public)
        until(lambda: all(keys_at(admin)["bob"] == keys.public for admin in admins), "every station has the new key")
        ann.send("bob", b"direct")
        ann.broadcast(b"left", "chat")
        assert ann.broadcast(b"waiting", "orders").wait(TIMEOUT_S) == "stored"
        receipt = lost.broadcast(b"from the thief")
        for station in group.names:
            lost.move(station)
            until(lambda s=station: group.running[s].status()["refused_keys"].get("hosts"), "the old key is refused")
        assert receipt.state == "pending" and lost.receive(0) is None

        with Agent(add_secret_key(issued.credential, keys.secret), state=tmp_path / "new.state") as new:
            assert bodies_until(new, b"waiting") == [b"unread", b"direct", b"waiting"]
            move(new, group.names[-1])
            ann.broadcast(b"later", "orders")
            assert bodies_until(new, b"later") == [b"later"]
            first.groups.drop("crew", "bob")
            assert next_change(new).topic == "orders"
    for name, call in (("bob", first.hosts.rekey), ("cyd", first.hosts.enrol)):
        with pytest.raises(UsageError, match="was revoked or replaced"):
            call(name, public_key=old_key)


def test_every_device_with_the_new_key_inherits_the_subscriptions(make_group: MakeGroup, tmp_path: Path) -> None:
    group = make_group(1)
    (admin,) = start(group)
    admin.topics.add("news")
    admin.hosts.enrol("ann", out=tmp_path / "ann.toml", groups=["trusted"])
    with Agent(admin.hosts.enrol("bob", groups=["trusted"]).credential, state=tmp_path / "lost") as lost:
        assert subscribe(lost, "news") == "subscribed"
    credential = admin.hosts.rekey("bob").credential
    for device in ("second", "third"):
        expected = [f"{device} news".encode(), device.encode()]
        with Agent(credential, state=tmp_path / device) as bob, Agent(tmp_path / "ann.toml") as ann:
            assert bob.send("ann", b"here").wait(TIMEOUT_S) == "stored"
            ann.broadcast(f"{device} news".encode(), "news")
            ann.send("bob", device.encode())
            assert [body for body in bodies_until(bob, device.encode()) if device.encode() in body] == expected
        group.running["s1"].stop()
        start(group)


def test_a_host_that_has_left_gets_no_new_key(make_group: MakeGroup, tmp_path: Path) -> None:
    group = make_group(1)
    (admin,) = start(group)
    enrolment = admin.hosts.enrol("ann")
    with Agent(enrolment.credential, state=tmp_path / "state") as ann:
        ann.leave(TIMEOUT_S)
    for _ in ("running", "stopped"):
        with pytest.raises(UsageError, match=r"has left.*under a new name"):
            admin.hosts.rekey("ann", out=tmp_path / "new.toml")
        group.running["s1"].stop()
    assert admin.hosts.get("ann") == enrolment.host and not (tmp_path / "new.toml").exists()


def test_a_batch_and_its_group_reach_the_other_station(make_group: MakeGroup, tmp_path: Path) -> None:
    first, second = start(make_group(2))
    names = [f"{number:064}" for number in range(300)]  # more than one list can hold
    first.topics.add("orders", receive="@fleet")
    first.groups.set("fleet", [])
    result = first.hosts.enrol_many([NewHost(name, groups=["fleet"]) for name in names], tmp_path / "out")
    assert list(result.enrolled) == names
    until(lambda: second.config.list() == first.config.list(), "the configuration has arrived")
    assert list(second.groups.get("fleet").hosts) == names
    with Agent(tmp_path / "out" / f"{names[-1]}.toml") as agent:
        move(agent, "s2")
        assert subscribe(agent, "orders") == "subscribed"
        first.groups.delete("fleet")
        assert next_change(agent).state == "ended"
    with pytest.raises(NotFound, match="there is no host 'nobody'"):
        second.hosts.revoke("nobody")


def test_concurrent_additions_to_a_group_both_survive(make_group: MakeGroup) -> None:
    group = make_group(2)
    for station, host in (("s1", "ann"), ("s2", "bob")):
        Admin(group.path(station)).groups.add("crew", host)
    admins = start(group)
    until(lambda: all(admin.groups.get("crew").hosts == ("ann", "bob") for admin in admins), "both are members")


@pytest.mark.parametrize("is_running", [True, False])
def test_threads_can_share_an_admin(make_group: MakeGroup, is_running: bool) -> None:
    group = make_group(1)
    admin = start(group)[0] if is_running else Admin(group.path("s1"))
    names = [f"phone-{number:02}" for number in range(24 if is_running else 4)]
    with ThreadPoolExecutor(len(names)) as threads:
        numbers = set(threads.map(lambda name: admin.hosts.enrol(name, groups="fleet").host.number, names))
    assert len(numbers) == len(names) and list(admin.groups.get("fleet").hosts) == names
