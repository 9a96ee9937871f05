"""A station that lacks a part of the configuration, and reaches no peer that has it."""

from __future__ import annotations

import pytest

from examples.support.cluster import Cluster
from examples.support.commands import CommandFailed, station_command
from roamcast.mh_agent import Agent, Discontinuity, generate_keys
from roamcast.mss_station import NewHost, cli
from roamcast.mss_station.errors import NotNow
from tests.integration.station.catch_up_checks import events_before_the_end, is_ready
from tests.support.incoming_links import throttle
from tests.support.late_stations import LateGroup
from tests.support.unconfirmed_enrolments import enrol_unconfirmed, launch
from tests.support.waiting import TIMEOUT_S, until


def problems(station):
    return [problem.kind for problem in station.admin.health().problems]


def test_a_station_whose_transfer_is_cut_short_serves_warns_and_takes_changes(tmp_path, capsys):
    with LateGroup(tmp_path, 2) as group:
        s1, s2 = group.stations
        group.enrol(["office", "phone"], "s2")
        with group.missed_by(s2, "restart"):
            group.add_readers(2_000)
        group.wait_for_a_part(s2)
        assert s2.admin.health().reason == "catching_up"
        assert "catching up with the configuration of s1" in station_command("status", s2.directory)
        s1.kill()
        until(lambda: is_ready(s2) and "config_incomplete" in problems(s2), "s2 has stopped waiting")

        s2.admin.groups.add("backend", ["office"])
        office, phone = group.agent("office", "s2"), group.agent("phone", "s2")
        assert events_before_the_end(office, phone) == []
        with pytest.raises(NotNow, match="does not know that host"):
            s2.admin.hosts.erase("unknown")
        assert cli.main(["backup", str(s2.directory), str(tmp_path / "s2.backup")]) == 0
        assert "only a part of the changes from s1" in capsys.readouterr().err

        throttle(group, s2)
        s1.start()
        until(lambda: not s2.status()["catch_up"]["incomplete"], "the transfer is over")
        assert len(s2.admin.groups.get("readers").hosts) == 2_000 and "config_incomplete" not in problems(s2)


def test_a_new_station_does_not_give_up_the_only_complete_copy(tmp_path, capsys):
    with LateGroup(tmp_path, 1) as group:
        (old,) = group.stations
        group.add_readers(4_000)
        new = group.join_slowly()
        group.wait_for_a_part(new)
        station_command("stations", "retire", old.directory, old.id, "--heir", new.id)
        until(lambda: "this station's configuration: it has" in station_command("status", old.directory), "progress")
        old.kill()
        until(lambda: not new.linked_peers(), "the link has closed")
        assert new.admin.health().reason == "joining"
        with pytest.raises(CommandFailed, match="may have the only complete configuration"):
            station_command("stations", "retire", new.directory, old.id, "--lost")
        new.stop()
        with pytest.raises(NotNow, match="could replace a topic"):
            new.admin.topics.add("news")
        assert cli.main(["recover", str(new.directory), "--alone"]) == 0
        assert "may lack any number of hosts" in capsys.readouterr().err


def test_a_retirement_is_cancelled_if_the_only_successor_is_declared_lost(tmp_path):
    with LateGroup(tmp_path, 1) as group:
        (old,) = group.stations
        backend, phone = group.agent("backend", "s1"), group.agent("phone", "s1")
        phone.suspend()
        assert backend.send("phone", "waiting").wait(TIMEOUT_S) == "stored"
        group.add_readers(4_000)
        new = group.join_slowly()
        station_command("stations", "retire", old.directory, old.id, "--heir", new.id)
        new.kill()
        station_command("stations", "retire", old.directory, new.id, "--lost", "--force")
        until(lambda: is_ready(old) and "retiring" not in station_command("stations", "list", old.directory), "service")
        old.admin.topics.add("news")
        phone.resume()
        gap, *texts = events_before_the_end(backend, phone)
        assert isinstance(gap, Discontinuity) and texts == ["waiting"]


def test_a_waiting_change_does_not_continue_on_the_store_of_a_station_that_has_crashed(tmp_path, monkeypatch):
    with LateGroup(tmp_path, 2) as group:
        s2 = group.station("s2")
        with group.missed_by(s2, "restart"):
            group.add_readers(2_000)
        group.wait_for_a_part(s2)

        def crash_during_the_wait(path):
            s2.kill()
            yield True

        monkeypatch.setattr("roamcast.mss_station.admin.client._start_pauses", crash_during_the_wait)
        with pytest.raises(NotNow, match="has stopped while it was catching up"):
            s2.admin.hosts.enrol("phone")


def test_a_new_member_at_a_stopped_station_does_not_empty_a_group_that_it_has_missed(tmp_path):
    with LateGroup(tmp_path, 2) as group:
        s1, s2 = group.stations
        s2.stop()
        s1.admin.groups.set("phones", ["ada"])
        s2.admin.groups.add("phones", ["bob"])
        s2.start()
        group.sync()
        assert s1.admin.groups.get("phones").hosts == ("ada", "bob")


def test_a_device_learns_that_the_messages_for_its_other_enrolment_were_discarded(tmp_path):
    keys = {name: generate_keys() for name in ("ada", "bob")}
    with Cluster(tmp_path, 2, launch=launch) as group:
        s1, s2 = group.stations
        backend = group.agent("backend", "s2")
        enrol_unconfirmed(group, s2, [NewHost(name, keys[name].public) for name in keys])
        later = {name: s1.admin.hosts.enrol(name, public_key=keys[name].public) for name in keys}
        assert backend.send("ada", "for the first number").wait(TIMEOUT_S) == "stored"
        group.restore()
        group.sync()
        for name, expected in (("ada", [Discontinuity]), ("bob", [])):
            with Agent(later[name].credential, state=tmp_path / f"{name}.state", secret_key=keys[name].secret) as phone:
                assert list(map(type, events_before_the_end(backend, phone))) == expected
