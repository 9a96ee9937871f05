"""One name that is enrolled at several stations: at the same moment, and at stations that cannot hear each other."""

from __future__ import annotations

import secrets
import threading
import tomllib
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing

import pytest

from examples.support.cluster import Cluster
from roamcast.mh_agent import Agent, Message, StateLost, generate_keys
from roamcast.mss_station import NameTaken, NewHost, NotNow
from roamcast.mss_station.store import read_expired
from tests.support.apis import LOGIN, ApiProcess, write_tokens
from tests.support.unconfirmed_enrolments import enrol_unconfirmed, launch
from tests.support.waiting import TIMEOUT_S, until
from tests.tiers import sample_size


@pytest.fixture(scope="module")
def group(tmp_path_factory) -> Iterator[Cluster]:
    """With one copy, a station that is cut off goes on storing messages."""
    settings = {"copies": "1", "may-send-direct": "*"}
    with Cluster(tmp_path_factory.mktemp("group"), 3, launch=launch, settings=settings) as group:
        yield group


@pytest.fixture(scope="module")
def office(group) -> Agent:
    return group.agent("office", "s3")


@pytest.fixture(scope="module")
def apis(group) -> Iterator[list[ApiProcess]]:
    with ExitStack() as stack:
        apis = [stack.enter_context(closing(ApiProcess(group.directory, one.directory))) for one in group.stations[:2]]
        for api in apis:
            api.wait_for("started")
        yield apis


def new_name() -> str:
    return f"phone-{secrets.token_hex(8)}"


def open_phone(group, credential: str, keys, **options) -> Agent:
    """Open an agent. Those with the same key share their state."""
    file = group.directory / f"{keys.public.encode().hex()}.toml"
    return Agent(write_tokens(file, credential), secret_key=keys.secret, **options)


def next_text(agent: Agent) -> str:
    while not isinstance(event := agent.receive(TIMEOUT_S), Message):
        assert event is not None, agent.status
    return event.text


def converse(phone: Agent, office: Agent) -> None:
    for sender, recipient in ((phone, office), (office, phone)):
        text = secrets.token_hex(4)
        assert sender.send(recipient.name, text).wait(TIMEOUT_S) == "stored", sender.status
        assert next_text(recipient) == text


def race(apis, office: Agent, name: str, keys) -> list:
    """Enrol at both APIs at once. Each success is followed at once by a message to the host."""
    barrier = threading.Barrier(2)

    def enrol(api, pair):
        barrier.wait(TIMEOUT_S)
        answer = api.ask("POST", "/v1/hosts", {"name": name, "public_key": pair.public, "groups": ["riders"]}, LOGIN)
        if answer.is_success:
            assert office.send(name, "welcome").wait(TIMEOUT_S) == "stored"
        return answer

    with ThreadPoolExecutor(2) as pool:
        return list(pool.map(enrol, apis, keys))


def test_one_key_at_two_stations_gives_one_host(group, apis, office):
    for _ in range(sample_size(full=5, long=200)):
        keys = generate_keys()
        one, other = race(apis, office, new_name(), [keys, keys])
        assert (one.status_code, other.status_code) == (201, 201)
        assert one.json() == other.json()
        with open_phone(group, one.json()["credential"], keys) as phone:
            assert [next_text(phone), next_text(phone)] == ["welcome", "welcome"]
            converse(phone, office)


def test_of_two_keys_at_linked_stations_one_is_refused(group, apis, office):
    for _ in range(sample_size(full=5, long=200)):
        keys = [generate_keys(), generate_keys()]
        answers = race(apis, office, new_name(), keys)
        statuses = [answer.status_code for answer in answers]
        assert sorted(statuses) == [201, 409]
        winner = statuses.index(201)
        assert answers[1 - winner].json()["error"] == "name_taken"
        with open_phone(group, answers[winner].json()["credential"], keys[winner]) as phone:
            assert next_text(phone) == "welcome"


def test_of_many_keys_at_one_station_all_but_one_are_taken(group):
    name, hosts = new_name(), group.admin.hosts
    with ThreadPoolExecutor(6) as pool:
        errors = [call.exception() for call in [pool.submit(hosts.enrol, name) for _ in range(6)]]
    assert [type(error) for error in errors if error] == [NameTaken] * 5


def test_an_unconfirmed_enrolment_does_not_supersede_a_host(group, office):
    name, keys, s1 = new_name(), generate_keys(), group.station("s1")
    try:
        enrol_unconfirmed(group, s1, [NewHost(name, keys.public)])
        loser, credential = s1.admin.hosts.get(name), s1.admin.hosts.credential(name)
        first = group.station("s2").admin.hosts.enrol(name, public_key=keys.public)
        assert office.send(name, "waits").wait(TIMEOUT_S) == "stored"
    finally:
        group.restore()
    assert tomllib.loads(credential)["last"] == 1
    assert {station.admin.hosts.get(name) for station in group.stations} == {first.host}
    with open_phone(group, credential, keys) as phone:
        assert next_text(phone) == "waits"
        converse(phone, office)
    for station in group.stations:
        until(lambda s=station: loser.number in read_expired(s.directory), "nothing to be kept for the loser")
        assert not station.status()["expired_hosts"]


def test_a_station_that_is_cut_off_does_not_empty_a_group_that_it_has_missed(group):
    name, s1, s2 = new_name(), group.station("s1"), group.station("s2")
    group.cut("s1", silent=True)
    try:
        s2.admin.groups.set("missed", ["office"])
        s1.admin.groups.add("missed", [name])
    finally:
        group.restore()
    assert {station.admin.groups.get("missed").hosts for station in group.stations} == {("office", name)}


def test_a_station_that_was_down_does_not_supersede_a_host(group, office):
    stale, keys = group.station("s1"), {new_name(): generate_keys() for _ in range(2)}
    while_stopped, while_starting = keys
    stale.stop()
    try:
        group.admin.groups.add("backlog", [f"member-{number}" for number in range(300)])
        first = {name: group.admin.hosts.enrol(name, public_key=keys[name].public) for name in keys}
        for name in keys:
            assert office.send(name, "waits").wait(TIMEOUT_S) == "stored"
        with pytest.raises(NotNow):
            stale.admin.hosts.enrol_many([while_stopped], group.directory / "refused")
        stale.spawn()
        until(stale.status, "the station to answer")
        again = stale.admin.hosts.enrol(while_starting, public_key=keys[while_starting].public)
    finally:
        group.start()
    assert again.host == first[while_starting].host
    for name in keys:
        with open_phone(group, first[name].credential, keys[name]) as phone:
            assert next_text(phone) == "waits"


def test_devices_that_have_used_a_losing_enrolment_are_told_and_recover(group, office):
    twice, taken, twice_keys, taken_keys = new_name(), new_name(), generate_keys(), generate_keys()
    alone, linked = group.station("s1").admin.hosts, group.station("s2").admin.hosts
    with ExitStack() as stack:
        stack.callback(group.restore)
        hosts = [NewHost(twice, twice_keys.public), NewHost(taken, taken_keys.public)]
        enrol_unconfirmed(group, group.station("s1"), [*hosts, NewHost(asleep := new_name(), groups=["staff"])])
        same, other = (
            stack.enter_context(open_phone(group, alone.credential(name), keys))
            for name, keys in ((twice, twice_keys), (taken, taken_keys))
        )
        converse(same, other)
        assert same.send(asleep, "for the losing number").wait(TIMEOUT_S) == "stored"
        linked.enrol(twice, public_key=twice_keys.public)
        linked.enrol(taken)
        linked.enrol(asleep)
        group.restore()

        assert isinstance(same.receive(TIMEOUT_S), StateLost)
        converse(same, office)
        until(lambda: other.status["key_refused"], "the refusal")
        with pytest.raises(NameTaken):
            alone.enrol(taken, public_key=taken_keys.public)
        alone.rekey(taken, public_key=taken_keys.public)
        assert isinstance(other.receive(TIMEOUT_S), StateLost)
        converse(other, office)
        assert not other.status["key_refused"]
        linked.revoke(taken)
        until(lambda: other.status["key_refused"], "the revocation")
    lines = [line for line in group.station("s1").output().splitlines() if asleep in line]
    assert any("enrolment_superseded" in line and "groups=staff" in line for line in lines), lines
    assert any("discarded" in line and "messages=1" in line for line in lines), lines
