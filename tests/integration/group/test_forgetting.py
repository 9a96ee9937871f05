"""Real stations forget revoked hosts, and erase absent ones, as their clocks advance by months."""

from __future__ import annotations

import json
from datetime import UTC, datetime, timedelta

import pyarrow.parquet as pq
import pytest

from examples.support.commands import station_command
from roamcast.analytics.command import Audit, Request
from roamcast.analytics.storage.outputs import open_output
from roamcast.mh_agent import Agent
from roamcast.middleware.model.settings import SECOND
from roamcast.mss_station import HostRevoked, NotNow, UsageError
from roamcast.mss_station.admin import client
from roamcast.mss_station.config.registry import ConfigRegistry
from roamcast.mss_station.services.forgetter import Forgetter
from tests.integration.audited_logs import assert_audit_is_clean
from tests.integration.outcomes import assert_refused, bodies, stored, wait_replicated
from tests.soak import churn
from tests.support.forking import run_forked
from tests.support.passing_days import AgeingGroup, query, wait_deleted, wait_without_trace
from tests.support.waiting import TIMEOUT_S, until
from tests.unit.analytics.auditing import engine

SETTINGS = {"presence": "on", "presence-grace": "100ms", "spool-grace": "100ms"}


def names_at(station):
    return {host.name for host in station.admin.hosts.list()}


def test_a_forgotten_host_leaves_no_trace_no_rights_and_no_number_to_the_next_owner_of_its_name(tmp_path):
    with AgeingGroup(tmp_path, 3, SETTINGS, topics=["news", "pos.<host>"]) as group:
        s1, s2, s3 = group.stations
        office = group.agent("office", "s1")
        group.agent("sleeper", "s3").close()
        s2.admin.hosts.enrol("rekeyed")
        s2.admin.hosts.rekey("rekeyed")
        s2.admin.hosts.enrol("erased", groups=["phones"])
        s2.admin.hosts.rekey("erased")
        with group.agent("ada", "s2") as ada:
            stored(ada.subscribe("news"), ada.send("sleeper", "before the revocation"), office.send("ada", "old"))
            stored(ada.broadcast("here", topic="pos.ada", retain=True))
        old = s2.admin.hosts.get("ada")
        s2.admin.groups.add("phones", ["ada", "sleeper"])
        s2.admin.topics.add("secret", send=["office"], receive=["ada", "office"])
        s2.admin.settings.set("may-broadcast", ["ada", "office"])
        s2.admin.hosts.revoke("ada")
        s2.admin.hosts.erase("erased")
        group.sync()

        group.pass_days()
        s1.admin.hosts.enrol("recent")
        s1.admin.hosts.revoke("recent")
        wait_deleted(group.stations, ["ada", "erased"])
        s2.kill()
        group.start()
        assert_refused(group.credential("ada"))
        assert office.send("ada", "anybody?").wait(TIMEOUT_S) == "refused"
        for station in group.stations:
            assert names_at(station) == {"office", "sleeper", "rekeyed", "recent"}
            numbers = query(station, "SELECT number FROM host UNION SELECT number FROM host_state")
            assert numbers == [host.number for host in station.admin.hosts.list()]
            assert old.number not in query(station, "SELECT topic % (1 << 42) FROM last_value")
            with pytest.raises(HostRevoked):
                station.admin.hosts.enrol("ada")
            with pytest.raises(UsageError, match="was revoked"):
                station.admin.hosts.enrol("other", public_key=old.public_key)

        s1.admin.settings.set("forget-after", 0)
        group.pass_days()
        wait_without_trace(group.stations, ["ada", "erased"])
        assert_refused(group.credential("ada"))
        assert s2.admin.hosts.enrol("ada", public_key=old.public_key).host.number == old.number + 1
        group.sync()
        stored(office.send("ada", "new"))
        wait_replicated(group.stations)
        ada = group.agent("ada")  # the old device, with its old state
        assert bodies(ada) == [b"new"]
        ada.resume()
        assert {ada.subscribe("secret").wait(TIMEOUT_S), ada.broadcast("all").wait(TIMEOUT_S)} == {"refused"}
        stored(ada.send("sleeper", "after the enrolment"))
        wait_replicated(group.stations)
        assert bodies(group.agent("sleeper")) == [b"before the revocation", b"after the enrolment"]
        groups = {one.name: one.hosts for one in s3.admin.groups.list()}
        assert groups == {"backend": (), "phones": ("sleeper",), "trusted": ("office", "sleeper")}
        assert "recent" in names_at(s3) and s3.status()["configuration"]["faults"] == []
        assert_audit_is_clean(group, tmp_path / "uploaded")


def test_no_station_accepts_a_subscription_that_the_deletion_of_its_owner_could_overtake(tmp_path):
    with AgeingGroup(tmp_path, 3, SETTINGS, topics=["pos.<host>"]) as group:
        s1, s2, s3 = group.stations
        office = group.agent("office", "s2")
        group.enrol(["ada", "recent"], "s1")
        s1.admin.hosts.revoke("ada")
        group.sync()
        record = "SELECT value FROM lan_entry WHERE key = 'hosts/ada'"
        before = query(s2, record)
        s3.stop()  # the pass cannot get beyond its first step
        group.pass_days()
        s1.admin.hosts.revoke("recent")
        until(lambda: query(s2, record) != before, "s2 learns that ada is about to be forgotten")
        assert "ada" in names_at(s2)
        assert office.subscribe("pos.ada").wait(TIMEOUT_S) == "refused"
        s2.restart()
        assert office.subscribe("$presence/ada").wait(TIMEOUT_S) == "refused"
        stored(office.unsubscribe("pos.ada"), office.subscribe("pos.recent"), office.subscribe("pos.*"))


def test_a_station_that_joins_during_the_deletion_of_a_host_forgets_it_too(tmp_path, monkeypatch):
    def pause(forgetter, names):
        return [] if paused.exists() else delete_records(forgetter, names)

    paused, delete_records = tmp_path / "paused", Forgetter._delete_records
    paused.touch()
    monkeypatch.setattr(Forgetter, "_delete_records", pause)
    with AgeingGroup(tmp_path, 2, SETTINGS, later=1) as group:
        s1, s2 = group.stations
        with group.agent("ada", "s1") as ada:
            stored(ada.broadcast("here"))
        s1.admin.hosts.revoke("ada")
        group.sync()
        record = "SELECT value FROM lan_entry WHERE key = 'hosts/ada'"
        before = query(s2, record)
        group.pass_days()
        until(lambda: query(s2, record) != before, "s2 learns that ada is about to be forgotten")
        monkeypatch.setattr(ConfigRegistry, "_forget_host", ConfigRegistry.drop)  # as if the tombstone came first
        s3 = group.join(s2)
        group.start()
        traces = "SELECT 1 FROM host UNION SELECT 2 FROM host_state UNION SELECT 3 FROM last_value"
        until(lambda: query(s3, traces) == [1, 2, 3], "s3 has ada's state and presence")
        paused.unlink()
        wait_deleted(group.stations, ["ada"])
        s3.restart()
        until(lambda: not query(s3, traces), "s3 forgets ada")


@pytest.mark.long
def test_forgetting_waits_for_a_station_that_is_down_and_for_a_subscriber(tmp_path):
    with AgeingGroup(tmp_path, 3, SETTINGS, topics=["pos.<host>"]) as group:
        s1, s2, s3 = group.stations
        office = group.agent("office", "s1")
        group.enrol(["watched", "ada"], "s3")
        stored(office.subscribe("pos.watched"))
        s3.stop()
        s1.admin.hosts.erase(["watched", "ada"])
        for _ in range(3):
            group.pass_days()
        assert names_at(s1) == names_at(s2) == {"office", "watched", "ada"}
        group.start()
        wait_deleted(group.stations, ["ada"])
        assert_refused(group.credential("ada"))
        assert "watched" in names_at(s1) and "hosts_not_forgotten: hosts=watched" in s1.output()
        stored(office.unsubscribe("pos.watched"))
        assert bodies(office) == []
        office.resume()
        wait_deleted(group.stations, ["watched"])

        s3.stop()  # with the tombstones, which would win against a low-priority enrolment
        group.pass_days()
        until(lambda: not s1.status()["configuration"]["tombstones"], "s1 purges the tombstones")
        s1.restart()
        with pytest.raises(HostRevoked):
            s1.admin.hosts.enrol("ada")
        group.start()
        wait_without_trace(group.stations, ["watched", "ada"])
        with Agent(s3.admin.hosts.enrol("ada").credential, state=None) as ada:
            stored(ada.send("office", "back"))
        wait_replicated(group.stations)
        assert bodies(office) == [b"back"]


@pytest.mark.long
def test_every_night_is_clean_while_hosts_are_forgotten_and_their_names_reused(tmp_path):
    with AgeingGroup(tmp_path, 3, SETTINGS, days_ago=100) as group:
        first = datetime.fromtimestamp(group.calendar.wall() / SECOND, UTC)
        office = group.agent("office", "s1")
        group.agent("sleeper", "s3").close()
        with group.agent("ada", "s2") as ada:
            stored(ada.send("sleeper", "first"), office.send("ada", "unread"))
        key = group.admin.hosts.get("ada").public_key
        group.admin.hosts.erase("ada")
        for day in range(1, 67):
            wait_replicated(group.stations)  # or a station would log a message a day after it was sent
            group.pass_days(1)
            stored(office.send("sleeper", "daily"))
            if day == 30:
                wait_deleted(group.stations, ["ada"])
            elif day == 40:
                wait_replicated(group.stations)
                with group.agent("sleeper") as sleeper:
                    assert bodies(sleeper) == [b"first", *[b"daily"] * day]
            elif day == 62:
                wait_without_trace(group.stations, ["ada"])
                group.admin.hosts.enrol("ada", public_key=key)
                group.sync()
                stored(office.send("ada", "again"))
                wait_replicated(group.stations)
                assert bodies(group.agent("ada")) == [b"again"]
            for station in group.stations if day % 22 == 0 else ():
                station_command("logs", "upload", station.directory, tmp_path / "logs")
    output, senders = open_output(tmp_path / "audit"), set()
    for day in range(65):
        request = Request(logs=str(tmp_path / "logs"), day=f"{first + timedelta(days=day):%Y-%m-%d}")
        with output.locked():
            report = Audit(engine(), output, request).run()
        assert report["verdict"] == "clean", (day, report["findings"])
    for file in (tmp_path / "audit/warehouse/deliveries").rglob("*.parquet"):
        senders.update(pq.ParquetFile(file).read()["sender"].to_pylist())
    assert senders == {"ada", "office"}


@pytest.mark.long
def test_the_history_levels_off_under_churn(tmp_path):
    base, last = churn.run(tmp_path, hosts=600, rounds=5)
    assert last["rows of the history"] == base["rows of the history"]


def run_erase(station, *options):
    return run_forked("mss-station", "hosts", "erase", station.directory, "--absent", "15d", *options)


def test_only_the_hosts_that_were_absent_all_the_time_are_erased(tmp_path, monkeypatch):
    with AgeingGroup(tmp_path, 2, {"clock-settle": "1h"}) as group:
        s1, s2 = group.stations
        group.enrol(["unused", "gone", "idle", "moved", "returned", "rekeyed", "revoked"], "s1")
        for name, station in (("gone", "s2"), ("moved", "s1"), ("returned", "s1")):
            with group.agent(name, station) as agent:
                stored(agent.send("unused", "hello"))
        idle = group.agent("idle", "s2")
        s1.admin.hosts.revoke("revoked")
        s1.admin.hosts.enrol("office", groups=["backend"])
        homes = "SELECT json_extract(CAST(content AS TEXT), '$[7]') FROM host_state"
        until(lambda: query(s1, homes).count(s2.slot) == 2, "s1 knows of the sessions at s2")

        group.pass_days(20)
        s1.restart()
        with pytest.raises(NotNow, match="clock has jumped"):
            s1.admin.hosts.erase_absent(timedelta(days=15))
        s1.admin.settings.set("clock-settle", "1s")
        group.agent("moved", "s2").close()
        group.agent("returned", "s1").close()
        s2.admin.hosts.rekey("rekeyed")
        group.enrol("new", "s1")
        for station, name in ((s1, "unused"), (s2, "gone")):
            listed = until(lambda station=station: run_erase(station, "--dry-run").stdout, "its clock has settled")
            assert listed == f"{name}\n"
        report = json.loads(until(lambda: run_erase(s1, "--json").stdout, "s1 has caught up"))
        assert report == {"erased": ["unused"], "dry_run": False, "elsewhere": ["s2"], "single_copy": False}
        assert [run_erase(s2).stdout for _ in range(2)] == ["gone\n", ""]
        group.sync()
        assert {host.name for host in s1.admin.hosts.list() if host.erased} == {"unused", "gone"}

        idle.close()
        s2.kill()
        until(lambda: not s1.linked_peers(), "s1 misses s2")
        with monkeypatch.context() as patch:
            patch.setattr(client, "START_WAIT_S", 0)
            for station, cause in ((s1, "may have moved to s2"), (s2, "a stopped station cannot know")):
                with pytest.raises(NotNow, match=cause):
                    station.admin.hosts.erase_absent(timedelta(days=15))
        station_command("stations", "retire", s1.directory, "s2", "--lost")
        assert s1.admin.hosts.erase_absent(timedelta(days=15)).names == ()


@pytest.mark.long
def test_a_host_that_returns_during_the_erasure_stays_and_an_interruption_hides_no_name(tmp_path):
    with AgeingGroup(tmp_path, 1, proxies=False) as group:
        names, reported = [f"phone-{number:03}" for number in range(3 * client.BATCH)], []
        group.enrol(names)
        group.pass_days(20)
        returning = names.pop(client.BATCH)

        def interfere(name):
            reported.append(name)
            if name == names[0]:
                group.agent(returning)
            elif name == names[client.BATCH]:
                group.station("s1").stop()

        def attempt():
            with pytest.raises(NotNow):
                group.admin.hosts.erase_absent(timedelta(days=15), on_erased=interfere)
            return reported

        until(attempt, "the clock has settled")
        assert (
            reported == [host.name for host in group.admin.hosts.list() if host.erased] == names[: 2 * client.BATCH - 1]
        )
