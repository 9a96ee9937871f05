"""Each row of "When messages are discarded" in docs/reference/exceptions.md, as applications and operator see it."""

from __future__ import annotations

import json
import shutil
from contextlib import ExitStack

import pytest

from examples.support.commands import station_command
from roamcast.mh_agent import Agent, Discontinuity, Message, StateLost, Subscription
from roamcast.mss_station.testing import LocalGroup
from tests.integration.lifetimes import SHORT_ABSENCE
from tests.support.waiting import TIMEOUT_S, until

GAP = "<gap>"


@pytest.fixture
def start():
    with ExitStack() as stack:
        yield lambda stations=1, **options: stack.enter_context(LocalGroup(stations, **options))


def label(event):
    if isinstance(event, Message):
        return event.text
    if isinstance(event, Subscription):
        return f"<{event.state}>"
    return {Discontinuity: GAP, StateLost: "<state lost>"}[type(event)]


def read(agent, last):
    """Return the labels of the events up to and including `last`."""
    found = []
    while last not in found:
        event = agent.receive(TIMEOUT_S)
        assert event is not None, found
        event.ack()
        found.append(label(event))
    return found


def store(sender, to, body):
    receipt = sender.send(to, body)
    assert receipt.wait(TIMEOUT_S) == "stored"
    return receipt


def refusal(sender, to):
    receipt = sender.send(to, "refused")
    assert receipt.wait(TIMEOUT_S) == "refused"
    return receipt.reason


def wait_expired(station, name):
    until(lambda: name in station.status()["expired_hosts"], f"{name} has expired")


def logged(station, event, name):
    return any(event in line and f"host={name}" in line for line in station.output().splitlines())


def destroy(group, name):
    """Kill a station that is cut off, and declare it lost at s2. Return the command's output."""
    group.station(name).kill()
    return station_command("stations", "retire", group.station("s2").directory, name, "--lost", "--force")


def test_a_message_waits_too_long_but_a_quiet_host_never_expires(start):
    group = start(settings=SHORT_ABSENCE)
    station = group.station("s1")
    office, quiet, phone = map(group.agent, ("office", "quiet", "phone"))
    quiet.close()
    phone.close()
    store(office, "phone", "discarded")
    wait_expired(station, "phone")
    assert group.admin.hosts.expired() == ("phone",) and logged(station, "backlog-discarded", "phone")
    assert station_command("hosts", "list", station.directory).count("expired") == 1
    assert "'phone' has expired" in refusal(office, "phone")

    group.admin.settings.set("away-max", "1h")
    store(office, "quiet", "job")
    until(lambda: "quiet" in [host.name for host in group.admin.hosts.waiting()], "the host is due for a wake-up")
    assert read(group.agent("quiet"), "job") == ["job"]
    phone = group.agent("phone")
    store(office, "phone", "later")
    assert read(phone, "later") == [GAP, "later"]


def test_an_operator_expires_a_host(start):
    group = start()
    office = group.agent("office")
    group.agent("phone").close()
    store(office, "phone", "x" * 100_000)
    group.admin.hosts.expire("phone")
    wait_expired(group.station("s1"), "phone")
    assert logged(group.station("s1"), "backlog-discarded", "phone")
    assert "has expired" in refusal(office, "phone")
    phone = group.agent("phone")
    store(office, "phone", "later")
    assert read(phone, "later") == [GAP, "later"]


def test_a_host_without_a_state_file_is_away_too_long(start):
    group = start(settings={"ephemeral-away-max": "1s"})
    office, kiosk = group.agent("office"), group.agent("kiosk", state=None)
    kiosk.suspend()
    wait_expired(group.station("s1"), "kiosk")
    assert "has expired" in refusal(office, "kiosk")
    kiosk.resume()
    assert read(kiosk, GAP) == [GAP]


def test_the_recipient_is_revoked(start):
    group = start()
    office = group.agent("office")
    group.agent("phone").close()
    store(office, "phone", "discarded")
    group.admin.hosts.revoke("phone")
    until(lambda: logged(group.station("s1"), "backlog-discarded", "phone"), "the operator is told")
    assert "'phone'" in refusal(office, "phone")


def test_the_recipient_loses_its_state(start, tmp_path):
    group = start(topics=["news"])
    office, phone = group.agent("office"), group.agent("phone", state=tmp_path / "first")
    phone.subscribe("news")
    read(phone, "<subscribed>")
    phone.close()
    assert office.broadcast("news", "news").wait(TIMEOUT_S) == "stored"
    store(office, "phone", "kept")
    assert read(group.agent("phone", state=tmp_path / "second"), "kept") == ["<state lost>", "news", "kept"]


@pytest.mark.parametrize("copies", ["1", "auto"])
def test_a_station_is_lost_with_the_only_copy(start, copies):
    """With `auto`, that takes two faults: s1 gives up the second copy after the cut, and is then destroyed."""
    group = start(2, settings={"copies": copies}, topics=["news"])
    ada, cy, sleeper = group.agent("ada", "s1"), group.agent("cy", "s2"), group.agent("sleeper", "s2")
    cy.subscribe("news")
    read(cy, "<subscribed>")
    sleeper.close()
    store(cy, "sleeper", "kept")
    ada.close()
    ada = group.agent("ada", "s1")  # now it knows both stations
    group.cut("ada", "s2")
    group.cut("s1", "s2")
    key = store(ada, "cy", "order 1").key
    ada.close()
    assert "`Discontinuity`" in destroy(group, "s1")
    assert read(cy, GAP) == [GAP]

    group.restore("ada", "s2")
    ada = group.agent("ada")
    assert ada.receipt(key).state == "lost"
    assert ada.broadcast("order 2", "news").wait(TIMEOUT_S) == "stored"
    assert read(cy, "order 2") == ["order 2"], "the subscription stays, and the gap is reported once"
    assert read(group.agent("sleeper"), "kept") == [GAP, "kept"], "the backlog stays"


def test_the_backlog_of_a_lost_stations_hosts_is_released(start):
    group = start(3)
    office = group.agent("office", "s2")
    group.agent("phone", "s1").close()
    store(office, "phone", "discarded")
    destroy(group, "s1")
    station_command("stations", "retire", group.station("s2").directory, "s1", "--lost", "--release")
    wait_expired(group.station("s2"), "phone")
    assert any(logged(station, "backlog-discarded", "phone") for station in group.stations)
    phone = group.agent("phone", "s2")
    store(office, "phone", "later")
    assert read(phone, "later") == [GAP, "later"]


def test_a_backup_is_restored(start, tmp_path):
    group = start(proxies=False)
    station = group.station("s1")
    ada = group.agent("ada", ping_idle=1)
    group.agent("bob").close()
    kept = store(ada, "bob", "kept")
    station_command("backup", station.directory, tmp_path / "backup")
    lost = [store(ada, "bob", f"lost {number}") for number in range(3)]
    until(lambda: not ada._driver.core._session.outbox.unreplicated, "a PONG has confirmed the receipts")
    station.kill()
    shutil.rmtree(station.directory)
    station_command("restore", tmp_path / "backup", station.directory)
    station.start()

    until(lambda: [receipt.state for receipt in lost] == 3 * ["lost"], "the receipts are corrected")
    store(ada, "bob", "later")
    assert kept.state == "stored"
    ada.close()
    with Agent(group.credential("ada")) as ada, Agent(group.credential("bob")) as bob:
        assert [receipt.key for receipt in ada.receipts()] == [receipt.key for receipt in lost]
        assert read(bob, "later") == [GAP, "kept", "later"]


def test_the_recipient_leaves(start):
    group = start()
    office, phone = group.agent("office"), group.agent("phone")
    store(office, "phone", "discarded")
    phone.leave()
    assert phone.status["state"] == "ended"
    until(lambda: logged(group.station("s1"), "backlog-discarded", "phone"), "the operator is told")
    assert "'phone'" in refusal(office, "phone")


@pytest.mark.parametrize(
    "command", [("remove", "news"), ("revoke", "news", "receive", "*")], ids=lambda words: words[0]
)
def test_a_subscription_is_ended(start, command):
    group = start(topics=["news"])
    station = group.station("s1")
    office, phone = group.agent("office"), group.agent("phone")
    phone.subscribe("news")
    read(phone, "<subscribed>")
    phone.close()
    assert office.broadcast("discarded", "news").wait(TIMEOUT_S) == "stored"
    station_command("topics", command[0], station.directory, *command[1:])
    until(lambda: logged(station, "unsubscribed", "phone"), "the operator is told")
    store(office, "phone", "later")
    assert read(group.agent("phone"), "later") == ["<ended>", "later"]


def test_a_station_is_lost_with_mail_for_it(start):
    group = start(2)
    sender = group.station("s2")
    group.cut("s1", "s2")
    station_command("mail", "send", sender.directory, "s1", "discarded")
    destroy(group, "s1")
    until(lambda: sender.status()["mail"]["lost"], "the operator is told")
    assert json.loads(station_command("mail", "read", sender.directory, "--json")) == {"lost": [1], "to": "s1"}


def test_a_lifetime_ends(start):
    group = start()
    sender = group.agent("sender")
    group.agent("absent").close()
    assert sender.send("absent", "sent in time", ttl=1e-6).wait(TIMEOUT_S) == "stored"
    sender.suspend()
    unsent = sender.send("absent", "never sent", ttl=1e-6)
    sender.resume()
    assert unsent.wait(TIMEOUT_S) == "expired"
    store(sender, "absent", "later")
    assert read(group.agent("absent"), "later") == ["later"]
