"""Only one side of a partition gives out host names, and a known name and key can be repeated on both."""

from __future__ import annotations

from contextlib import closing

import pytest

from examples.support.cluster import Cluster
from roamcast.mh_agent import Agent, Message, generate_keys
from roamcast.mss_station import NewHost, NotNow, OutcomeUnknown
from roamcast.mss_station.admin import batch
from roamcast.mss_station.testing import LocalGroup
from tests.support import unconfirmed_enrolments
from tests.support.apis import LOGIN, ApiProcess
from tests.support.forking import run_forked
from tests.support.waiting import TIMEOUT_S


def names(station) -> set[str]:
    return {host.name for host in station.admin.hosts.list()}


@pytest.mark.parametrize(
    ("count", "cut_off", "missing", "silent"),
    [(2, "s2", "s1", False), (3, "s1", "s2, s3", True), pytest.param(2, "s2", "s1", True, marks=pytest.mark.long)],
)
def test_a_login_that_is_repeated_across_a_partition_loses_no_message(
    tmp_path, monkeypatch, count, cut_off, missing, silent
):
    monkeypatch.setattr(batch, "RETRY_FOR_S", 0)
    known, keys = generate_keys(), generate_keys()
    with LocalGroup(count) as group, closing(ApiProcess(tmp_path, group.station(cut_off).directory)) as api:
        alone = group.station(cut_off)
        other = next(station for station in group.stations if station is not alone)
        office = group.agent("office", other.id)
        early = alone.admin.hosts.enrol("early", public_key=known.public, groups=["riders"])
        api.wait_for("started")
        group.sync()
        group.cut(cut_off, silent=silent)

        def sign_up(name, pair):
            return api.ask("POST", "/v1/hosts", {"name": name, "public_key": pair.public, "groups": ["riders"]}, LOGIN)

        refusal = f"missing: {missing}; try again"
        answer = sign_up("phone", keys)
        assert answer.status_code == 503 and refusal in answer.json()["message"], answer.text
        command = run_forked("mss-station", "hosts", "enrol", alone.directory, "phone", "--out", tmp_path / "p.toml")
        assert command.returncode == 3 and refusal in command.stderr and not (tmp_path / "p.toml").exists()
        with pytest.raises(NotNow, match=refusal):
            alone.admin.hosts.enrol_many(["phone"], tmp_path / "fleet")
        assert names(alone) == {"office", "early"}
        assert sign_up("early", known).json()["host"]["number"] == early.host.number

        enrolled = other.admin.hosts.enrol("phone", public_key=keys.public, groups=["riders"])
        assert office.send("phone", "welcome").wait(TIMEOUT_S) == "stored"
        group.restore()
        assert sign_up("phone", keys).json()["host"]["number"] == enrolled.host.number
        with Agent(enrolled.credential, state=tmp_path / "phone.state", secret_key=keys.secret) as phone:
            assert isinstance(event := phone.receive(TIMEOUT_S), Message) and event.text == "welcome"


def test_a_station_that_is_stopped_or_has_started_alone_only_repeats_enrolments(tmp_path, monkeypatch):
    key = generate_keys().public
    with LocalGroup(2, proxies=False) as group:
        s1, s2 = group.stations
        early = s1.admin.hosts.enrol("early", public_key=key).host
        for station in group.stations:
            station.stop()
        monkeypatch.setattr("roamcast.mss_station.admin.client.START_WAIT_S", 0)
        for station, peer in ((s1, s2), (s2, s1)):
            hosts = station.admin.hosts
            for enrol in (
                hosts.enrol,
                lambda name, hosts=hosts, folder=tmp_path / station.id: hosts.enrol_many([name], folder),
            ):
                with pytest.raises(NotNow, match=f"stopped, so it cannot ask {peer.id} .* try again"):
                    enrol("phone")
            assert hosts.enrol("early", public_key=key).host == early
        assert s2.admin.hosts.enrol_many([NewHost("early", key)], tmp_path / "fleet").already_enrolled == ("early",)

        s2.start()
        assert s2.admin.hosts.enrol("early", public_key=key).host == early
        with pytest.raises(NotNow, match="missing: s1; try again"):
            s2.admin.hosts.enrol("phone")
        assert names(s1) == names(s2) == {"early"}


def test_a_station_that_is_cut_off_during_an_enrolment_does_not_report_success(tmp_path):
    contested, uncontested = (NewHost(name, generate_keys().public) for name in ("contested", "uncontested"))
    with Cluster(tmp_path, 2, launch=unconfirmed_enrolments.launch) as group:
        s1, s2 = group.stations
        unconfirmed_enrolments.enrol_unconfirmed(group, s2, [contested, uncontested])
        with pytest.raises(OutcomeUnknown, match="missing: s1; try again"):
            s2.admin.hosts.enrol(contested.name, public_key=contested.public_key)
        confirmed = s1.admin.hosts.enrol(contested.name).host
        group.restore()
        assert s2.admin.hosts.get(contested.name) == confirmed

        s2.admin.sync()
        group.cut("s2")
        repeated = s2.admin.hosts.enrol(uncontested.name, public_key=uncontested.public_key)
        assert repeated.host == s1.admin.hosts.get(uncontested.name)
