"""A station goes down in the middle of a change and stays down. The other two serve as usual."""

from __future__ import annotations

import pytest

from roamcast.mh_agent import Agent
from roamcast.mss_station import NewHost
from roamcast.mss_station.testing.group import wait_attached
from tests.integration.station.catch_up_checks import events_before_the_end
from tests.integration.station.trios import Trio, members, next_change, problems, restart_in_turn, sign_up, subscribe
from tests.support.machine_faults import narrow_links
from tests.support.waiting import TIMEOUT_S, until


def subscriber(group: Trio, name: str, station: str) -> Agent:
    """Return a host that receives two topics of its own, one of them as a member of a host group."""
    group.admin.groups.add(room := f"room-{name}", [name])
    group.admin.topics.add(room, receive=[f"@{room}"])
    group.admin.topics.add(name, receive="*")
    subscribe(agent := group.agent(name, station), room, name)
    return agent


def assert_survivors_serve(group: Trio, backend: Agent, phone: Agent, at: str) -> None:
    """Try sign-ups, revocations, direct messages and a subscription, with a `subscriber` at the station `at`."""
    survivors, admin = group.stations[1:], group.station(at).admin
    wait_attached(phone, at)
    sign_up(*survivors)
    admin.groups.drop(room := f"room-{phone.name}", [phone.name])
    assert next_change(phone) == (room, "ended")
    admin.topics.remove(phone.name)
    assert next_change(phone) == (phone.name, "ended")
    subscribe(phone, "news")
    backend.publish(room, "withdrawn")
    backend.publish("news", "permitted")
    assert events_before_the_end(backend, phone) == ["permitted"]
    for station in survivors:
        assert "config_incomplete" not in problems(station)


@pytest.mark.long
@pytest.mark.full("stop-150", "kill-150")
@pytest.mark.parametrize("arrived", [1, 150, 600])
@pytest.mark.parametrize("how", ["stop", "kill"])
def test_hosts_carry_on_after_the_writer_of_a_bulk_change_goes_down(tmp_path, how, arrived):
    with Trio(tmp_path) as group:
        s1, s2, s3 = group.stations
        s1.admin.topics.add("bulk", send=["@all"], receive=["@all"])
        backend, member = group.agent("backend", "s3"), group.agent("member-0", "s2")
        ada, bob = subscriber(group, "ada", "s2"), subscriber(group, "bob", "s3")
        narrow_links(group, s1, round_trip_s=0.15)
        group.begin_bulk_change(s1, 2_000)
        until(lambda: len(members(s2, "all")) >= arrived, "a part of the change has arrived")
        getattr(s1, how)()

        assert_survivors_serve(group, backend, ada, "s2")
        subscribe(member, "bulk")
        assert member.publish("bulk", "as a member").wait(TIMEOUT_S) == "stored"
        restart_in_turn(s2, s3)
        assert_survivors_serve(group, backend, bob, "s3")
        assert members(s2, "all") == members(s3, "all")


@pytest.mark.long
@pytest.mark.full("return")
@pytest.mark.parametrize("remedy", ["return", "repeat"])
def test_a_subscription_whose_grant_has_not_arrived_holds_up_no_other_host(tmp_path, remedy):
    with Trio(tmp_path) as group:
        s1, s2, s3 = group.stations
        s1.admin.topics.add("club", receive=["@club"])
        backend, early = group.agent("backend", "s2"), group.agent("early", "s1")
        ada, bob = subscriber(group, "ada", "s2"), subscriber(group, "bob", "s3")

        # The grant queues behind one large commit, which takes many round trips. The log takes only half of one.
        narrow_links(group, s1, round_trip_s=0.4)
        teams = [f"team-{number}" for number in range(30)]
        crowd = [NewHost(f"crowd-{number}", groups=teams) for number in range(50)]
        enrolment = group.pool.submit(s1.admin.hosts.enrol_many, crowd, tmp_path / "crowd")
        until(lambda: members(s1, teams[0]) or (enrolment.done() and enrolment.result()), "the large commit")
        group.pool.submit(s1.admin.groups.add, "club", ["early"])
        until(lambda: members(s1, "club"), "s1 has the grant")
        subscribe(early, "club")
        s1.kill()
        assert members(s2, "club") + members(s3, "club") == ()

        assert backend.publish("club", "kept").wait(TIMEOUT_S) == "stored"
        assert_survivors_serve(group, backend, ada, "s2")
        restart_in_turn(s2, s3)
        assert_survivors_serve(group, backend, bob, "s3")

        if remedy == "return":
            narrow_links(group, s1)
            s1.start()
        else:
            s2.admin.groups.add("club", ["early"])
        assert events_before_the_end(backend, early) == ["kept"]
