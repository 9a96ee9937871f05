"""The rights of hosts in a new group: who is trusted, what the others are refused, and how an operator grants it."""

from __future__ import annotations

import re
import shlex
from contextlib import closing

import pytest

from examples.support.commands import station_command
from roamcast.mh_agent import Agent, Message, Subscription, generate_keys
from roamcast.mss_station.testing import LocalGroup
from tests.support.apis import LOGIN, ApiProcess, write_tokens
from tests.support.waiting import TIMEOUT_S, until


def outcome(receipt) -> tuple[str, str]:
    until(lambda: receipt.state in ("stored", "refused"), "the station has decided")
    return receipt.state, receipt.reason


def logged_grant(station, setting: str) -> list[str]:
    pattern = rf"sender-refused: host=phone setting={re.escape(setting)}; to grant it .*?: mss-station (.*)"
    until(lambda: re.search(pattern, station.output()), f"the log has a grant for {setting}")
    return shlex.split(re.search(pattern, station.output())[1])


@pytest.mark.quick
def test_a_phone_that_signs_up_has_only_the_rights_that_the_logged_commands_grant(tmp_path):
    home = tmp_path / ("a long path, " * 12)
    with LocalGroup(settings={"presence": True}, directory=home) as group:
        (station,), office = group.stations, group.agent("office")
        group.enrol("other", groups=["riders"])
        for topic in ("pos.<host>", "payroll"):
            group.admin.topics.add(topic)
        keys = generate_keys()
        with closing(ApiProcess(tmp_path, station.directory)) as api:
            api.wait_for("started")
            answer = api.ok(
                "POST", "/v1/hosts", {"name": "phone", "public_key": keys.public, "groups": ["riders"]}, LOGIN
            )
        with Agent(write_tokens(tmp_path / "phone.toml", answer["credential"]), secret_key=keys.secret) as phone:
            assert outcome(phone.send("office", "hello"))[0] == "stored"
            assert office.receive(TIMEOUT_S).text == "hello"

            def subscribe(topic: str) -> tuple[str, str]:
                phone.subscribe(topic)
                while not (isinstance(event := phone.receive(TIMEOUT_S), Subscription) and event.topic == topic):
                    assert event is not None
                return event.state, event.reason

            for setting, named, attempt in (
                ("may-broadcast", "may-broadcast", lambda: outcome(phone.broadcast("all"))),
                ("may-send-direct", "may-send-direct", lambda: outcome(phone.send("other", "psst"))),
                ("topics/payroll/send", "topic-default", lambda: outcome(phone.publish("payroll", "more"))),
                ("topics/pos.<host>/send", "topic-default", lambda: outcome(phone.publish("pos.phone", "here"))),
                ("topics/payroll/receive", "topic-default", lambda: subscribe("payroll")),
                ("topics/pos.<host>/receive", "topic-default", lambda: subscribe("pos.other")),
                ("may-see-presence", "may-see-presence", lambda: subscribe("$presence/other")),
            ):
                state, reason = attempt()
                assert state == "refused" and f"settings/{named}" in reason, setting
                station_command(*logged_grant(station, setting))
                assert attempt()[0] in ("stored", "subscribed"), setting
        assert outcome(office.broadcast("the grants took nothing from trusted hosts"))[0] == "stored"
        assert outcome(group.agent("other").broadcast("nor gave anything to others"))[0] == "refused"


def test_the_log_has_the_grant_for_a_live_message_and_none_where_no_grant_would_help():
    with LocalGroup(hosts=["office"]) as group:
        (station,) = group.stations
        group.enrol("phone", groups=())
        group.admin.topics.add("pos.<host>")
        phone = group.agent("phone")
        refusals = [outcome(phone.publish(topic, "x")) for topic in ("pos.office", "unknown")]
        assert refusals[0] == refusals[1] and refusals[0][0] == "refused"
        assert "sender-refused" not in station.output()
        phone.publish("pos.phone", "here", deadline=0.3)
        station_command(*logged_grant(station, "topics/pos.<host>/send"))
        assert outcome(phone.publish("pos.phone", "here"))[0] == "stored"


def test_trusted_hosts_of_three_stations_write_to_each_other_without_quotas():
    settings = {"sender-rate": 1, "recipient-backlog-max": "1KiB"}
    with LocalGroup(3, hosts=["ada", "bob"], settings=settings, proxies=False) as group:
        ada = group.agent("ada", "s3")
        assert {outcome(receipt)[0] for receipt in [ada.send("bob", bytes(1_000)) for _ in range(300)]} == {"stored"}
        assert isinstance(group.agent("bob").receive(TIMEOUT_S), Message)
