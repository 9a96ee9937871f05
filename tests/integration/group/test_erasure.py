"""The erasure of a host at real stations: what other hosts see, what the files hold, and what the audit finds."""

from __future__ import annotations

import random

import pytest

from examples.support.cluster import Cluster
from examples.support.commands import station_command
from roamcast.mh_agent import Agent, Message, Presence
from roamcast.mss_station import HostRevoked, NewHost
from roamcast.mss_station.store.secure_deletion import REBUILD_BYTES_MAX
from roamcast.mss_station.testing import LocalGroup
from tests.integration.audited_logs import assert_audit_is_clean
from tests.integration.outcomes import assert_refused, bodies, drained, stored
from tests.support.forking import run_forked
from tests.support.remains import marked, marks_in
from tests.support.unconfirmed_enrolments import enrol_unconfirmed, launch
from tests.support.waiting import TIMEOUT_S, until

SETTINGS = {"presence": "on", "presence-grace": "1s", "spool-grace": "100ms"}
TOPICS = ["news", "motd", "pos.<host>"]
SIZES = (30, 100, 1_500, 4_100, 200_000)
DELETED_S = 3 * TIMEOUT_S


def retained_at(group, station):
    """Return the retained bodies, and the hosts with presence, that a new subscriber gets from the station."""
    with group.agent(f"new-{len(group.credentials)}", station.id) as agent:
        stored(*map(agent.subscribe, ("news", "motd", "pos.*", "$presence/*")))
        events = drained(agent)
    present = {event.host for event in events if isinstance(event, Presence)}
    return [event.body for event in events if isinstance(event, Message)], present


def wait_for_marks(group, labels):
    for station in group.stations:
        until(lambda s=station: marks_in(s.directory) == labels, f"{station.id} holds only {labels}", DELETED_S)


def test_no_file_of_any_station_keeps_a_body_of_an_erased_host(tmp_path):
    with LocalGroup(3, topics=TOPICS, settings=SETTINGS, proxies=False) as group:
        ada, office = group.agent("ada", "s3"), group.agent("office", "s2")
        group.agent("sleeper", "s1").close()
        group.admin.groups.add("phones", ["ada", "sleeper"])
        stored(
            *(ada.send("office", marked("sent", size)) for size in SIZES),
            *(office.send("ada", marked("read", size)) for size in SIZES),
            ada.send("sleeper", marked("unread")),
            ada.broadcast(marked("news", 9_000), topic="news", retain=True),
            ada.broadcast(marked("position"), topic="pos.ada", retain=True),
            ada.broadcast(marked("superseded"), topic="motd", retain=True),
        )
        assert marks_in(*(station.directory for station in group.stations)) >= {"sent", "read", "superseded"}
        for agent in (ada, office):
            for _ in SIZES:
                agent.receive(TIMEOUT_S).ack()
        stored(ada.subscribe("pos.office"))
        ada.close()
        stored(office.broadcast(marked("waiting"), topic="pos.office"))
        stored(office.broadcast(marked("kept"), topic="motd", retain=True))
        for size in SIZES * 4:  # the two backlogs share pages
            stored(office.send("ada", marked("waiting", size)), office.send("sleeper", marked("kept")))
        for station in group.stations:
            until(lambda s=station: s.status()["backlog"]["entries"] > 40, "the messages are in the backlog")
            assert marks_in(station.directory) >= {"news", "position", "waiting"}

        down = group.station("s3")
        down.kill()
        assert "erased host ada" in station_command("hosts", "erase", group.station("s1").directory, "ada")
        down.admin.hosts.rekey("ada", out=tmp_path / "rekeyed.toml")
        down.admin.groups.add("late", ["ada"])
        group.start()

        wait_for_marks(group, {"kept", "unread"})
        assert bodies(group.agent("sleeper")) == [marked("unread"), *[marked("kept")] * 20]
        assert office.send("ada", "hello?").wait(TIMEOUT_S) == "refused"
        for credential in (group.credential("ada"), tmp_path / "rekeyed.toml"):
            assert_refused(credential)
        for station in group.stations:
            retained, present = retained_at(group, station)
            assert retained == [marked("kept")] and "office" in present and "ada" not in present
            groups = {one.name: one.hosts for one in station.admin.groups.list()}
            assert (groups["phones"], groups["late"]) == (("sleeper",), ()) and "ada" not in groups["trusted"]
        wait_for_marks(group, {"kept"})

        assert_audit_is_clean(group, tmp_path / "uploaded")
        assert not any("<<mark" in station.output() for station in group.stations)


@pytest.mark.long
@pytest.mark.full("s1")
@pytest.mark.parametrize("eraser", ["s1", "s2"])
def test_an_erasure_wins_against_a_concurrent_enrolment(eraser, tmp_path):
    """The enrolment at s1 wins against the unconfirmed one at s2."""
    with Cluster(tmp_path, 2, topics=TOPICS, settings=SETTINGS, launch=launch) as group:
        (s1, s2), (other,) = group.stations, {"s1", "s2"} - {eraser}
        office = group.agent("office", other)
        enrol_unconfirmed(group, s2, [NewHost("ada", groups=["at-s2"])])
        (tmp_path / "unconfirmed/ada.toml").rename(tmp_path / "s2.toml")
        s1.admin.hosts.enrol("ada", out=tmp_path / "s1.toml", groups=["at-s1"])
        group.station(eraser).admin.hosts.erase("ada")
        with Agent(tmp_path / f"{other}.toml", acknowledge="manual") as ada:
            stored(*(ada.broadcast(marked("retained"), topic=topic, retain=True) for topic in ("news", "pos.ada")))
            stored(office.send("ada", marked("waiting")), office.broadcast(marked("kept"), topic="motd", retain=True))
            group.restore()
            until(lambda: ada.status["state"] == "ended" or ada.status["key_refused"], "ada is shut out")
        wait_for_marks(group, {"kept"})
        for station in group.stations:
            assert_refused(tmp_path / f"{station.id}.toml")
            retained, present = retained_at(group, station)
            assert retained == [marked("kept")] and "ada" not in present
            assert not any("ada" in one.hosts for one in station.admin.groups.list())
            with pytest.raises(HostRevoked):
                station.admin.hosts.enrol("ada")
        assert_audit_is_clean(group, tmp_path / "uploaded")


def test_a_revoked_host_is_erased_at_a_stopped_station_that_is_then_compacted():
    with LocalGroup(topics=TOPICS, settings=SETTINGS, proxies=False) as group:
        station = group.station("s1")
        stored(group.agent("ada").broadcast(marked("news"), topic="news", retain=True))
        group.admin.hosts.revoke("ada")
        assert "ada" in retained_at(group, station)[1]
        refused = run_forked("mss-station", "compact", station.directory)
        assert refused.returncode == 3 and "stop" in refused.stderr
        station.kill()
        group.admin.hosts.erase("ada")
        assert "compacted the store of s1" in station_command("compact", station.directory)
        station.start()
        retained, present = retained_at(group, station)
        assert not retained and "ada" not in present


@pytest.mark.long
def test_a_large_store_keeps_few_fragments_and_none_once_it_is_compacted():
    rng = random.Random(1)
    waiting = [marked(f"waiting {number}", int(2 ** rng.uniform(5, 16))) for number in range(1_500)]
    kept = [marked("kept", int(2 ** rng.uniform(5, 16))) for _ in waiting]
    assert sum(map(len, kept)) > REBUILD_BYTES_MAX
    with LocalGroup(hosts=["ada", "sleeper"], settings=SETTINGS, proxies=False) as group:
        station, office = group.station("s1"), group.agent("office")
        for one, other in zip(waiting, kept, strict=True):
            stored(office.send("ada", one), office.send("sleeper", other))
        until(lambda: station.status()["backlog"]["entries"] >= 2 * len(kept), "the messages are in the backlog")
        assert len(marks_in(station.directory)) > len(waiting)
        group.admin.hosts.erase("ada")
        until(lambda: len(marks_in(station.directory)) < len(waiting) // 100, "the payloads leave the files", DELETED_S)
        assert station.stop() == 0
        station_command("compact", station.directory)
        assert marks_in(station.directory) == {"kept"}
        station.start()
        assert bodies(group.agent("sleeper")) == kept


@pytest.mark.long
def test_the_audit_accepts_what_a_cut_off_station_still_delivers(tmp_path):
    with LocalGroup(2, topics=TOPICS, settings=SETTINGS) as group:
        ada, office = group.agent("ada", "s2"), group.agent("office", "s2")
        stored(ada.subscribe("news"))
        stored(office.broadcast(marked("before"), topic="news"))
        assert bodies(ada) == [marked("before")]
        erasing = group.station("s1")
        until(lambda: marks_in(erasing.directory), "s1 has the subscription")
        group.cut("s1", "s2")
        erasing.admin.hosts.erase("ada")
        erasing.restart()  # it restates its hosts
        ada.resume()
        stored(ada.subscribe("motd"))
        stored(*(office.broadcast(marked("after"), topic=topic) for topic in ("news", "motd")))
        assert bodies(ada) == [marked("after")] * 2
        group.restore()
        assert_refused(group.credential("ada"))
        wait_for_marks(group, set())
        assert_audit_is_clean(group, tmp_path / "uploaded")
