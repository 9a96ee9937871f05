"""A station of 0.5.0 writes, relays or lags beside current ones, with the results of a group of that release."""

from __future__ import annotations

from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from functools import partial

import pytest

from roamcast.mh_agent import Agent, generate_keys
from tests.integration.station.catch_up_checks import events_before_the_end
from tests.integration.station.trios import members, next_change, sign_up, subscribe
from tests.soak.operations.code import Code
from tests.soak.operations.group import Group
from tests.soak.operations.history import History
from tests.support import machine_faults
from tests.support.late_stations import repeated
from tests.support.machine_faults import narrow_links
from tests.support.waiting import TIMEOUT_S, until

pytestmark = pytest.mark.long

NAMES = [f"member-{number}" for number in range(1_000)]


@pytest.fixture(scope="module")
def code(tmp_path_factory):
    return Code.of("0.5.0", tmp_path_factory.mktemp("released"))


@pytest.fixture(params=["s1", "s2", "s3", "s2+s3"])
def group(request, code, tmp_path):
    """A group of 0.5.0 in which all but these stations are upgraded. In the tests s1 writes, s2 relays and s3 lags."""
    with closing(Group(tmp_path, 2, code, History())) as group:
        (first,) = group.stations
        first.start()
        for _ in range(2):
            group.add(code.check("invite", first.directory).strip()).start()
        group.wait_all_ready()
        for station in group.stations:
            if station.id not in request.param:
                station.launch = machine_faults.launch
                station.restart()
        group.wait_all_ready()
        first.admin.topics.add("news", receive="*")
        credential = first.admin.hosts.enrol("backend", groups=["backend"]).credential
        group.credentials["backend"] = file = tmp_path / "hosts" / "backend.toml"
        file.touch(0o600)
        file.write_text(group.route(credential))
        group.sync()
        yield group


def test_a_lagging_station_knows_a_host_once_it_is_enrolled(group):
    s1, _, s3 = group.stations
    backend = group.agent("backend", "s3")
    narrow_links(group, s3, round_trip_s=0.8)
    credential = s1.admin.hosts.enrol("ada").credential
    assert backend.send("ada", "welcome").wait(TIMEOUT_S) == "stored"
    with Agent(credential, state=None) as ada:
        assert events_before_the_end(backend, ada) == ["welcome"]


def test_concurrent_enrolments_give_one_host(group):
    def enrol(name, key, station):
        return station.admin.hosts.enrol(name, public_key=key).host

    narrow_links(group, group.station("s3"), round_trip_s=0.3)
    with ThreadPoolExecutor(3) as pool:
        for name in NAMES[:3]:
            assert len(set(pool.map(partial(enrol, name, generate_keys().public), group.stations))) == 1


def test_relayed_changes_keep_host_numbers_and_permitted_subscriptions(group):
    (s1, _, s3), keys = group.stations, generate_keys()
    backend, ada, eve = group.agent("backend", "s2"), group.agent("ada", "s3"), group.agent("eve", "s3")
    for phone in (ada, eve):
        subscribe(phone, "news")
        phone.suspend()
    assert backend.publish("news", "before").wait(TIMEOUT_S) == "stored"
    s3.stop()
    s1.admin.groups.add("readers", [*NAMES, "ada"])
    s1.admin.topics.grant("news", "receive", ["@readers"], only=True)
    first = s1.admin.hosts.enrol("bob", public_key=keys.public)
    group.sync()
    group.cut("s1", "s3")
    narrow_links(group, s3, round_trip_s=0.2)
    s3.start()
    until(lambda: members(s3, "readers"), "s2 relays")
    assert repeated(lambda: s3.admin.hosts.enrol("bob", public_key=keys.public)).host == first.host
    group.sync()
    backend.publish("news", "after")
    for phone in (ada, eve):
        phone.resume()
    assert events_before_the_end(backend, ada) == ["before", "after"]
    assert next_change(eve) == ("news", "ended")


def test_a_bulk_change_that_a_crash_has_interrupted_completes_when_its_writer_returns(group):
    s1, s2, s3 = group.stations
    backend, ada = group.agent("backend", "s2"), group.agent("ada", "s3")
    subscribe(ada, "news")
    narrow_links(group, s1, round_trip_s=0.2)
    with (group.directory / "bulk.log").open("wb") as log:
        command = s1.launch(["host-groups", "add", str(s1.directory), "all", *NAMES], log, {})
    until(lambda: len(members(s2, "all")) >= 150, "a part of the change has arrived")
    s1.kill()
    command.wait(TIMEOUT_S)
    sign_up(s2, s3)
    backend.publish("news", "meanwhile")
    assert events_before_the_end(backend, ada) == ["meanwhile"]

    narrow_links(group, s1)
    group.start()
    assert members(s2, "all") == members(s3, "all") == members(s1, "all")
    s2.admin.topics.remove("news")
    assert next_change(ada) == ("news", "ended")
