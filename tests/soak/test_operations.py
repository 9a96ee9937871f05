"""The scenarios and the checker of the soak of operations. tests/integration runs the soak itself."""

from __future__ import annotations

import pytest

from tests.soak.operations.checker import check
from tests.soak.operations.history import (
    SIGN_UP,
    Account,
    Answer,
    Attempt,
    Delivery,
    History,
    Inventory,
    Notice,
    Readiness,
    Sent,
    Span,
    Trial,
)
from tests.soak.operations.scenario import ABSENCES, FAULTS, INTERRUPTIONS, SYNCS_S, Scenario

EARLY, BEFORE, NOW, LATER = Span(1, 2), Span(5, 6), Span(10, 11), Span(20, 21)


@pytest.fixture
def history():
    """A good run: ada gets two direct messages and two on `news`, bob may not read that, and eve is erased."""
    names = ("backend", "ada", "bob", "eve")
    history = History(is_drained=True, accounts={name: Account(name, 0) for name in names})
    history.accounts["eve"].erasure = EARLY
    history.groups = {"backend": {"backend"}, "readers": {"ada"}}
    history.receivers = {"news": {"@readers"}}
    history.note_permissions(EARLY)
    history.answers = [Answer("ada", "s1", EARLY, number=1), Answer("ada", "s2", NOW, number=1)]
    history.readiness = [Readiness("s2", NOW, False, [])]
    history.notices = [Notice("ada", "subscribed", EARLY, "news"), Notice("bob", "refused", EARLY, "news")]
    history.sent = [Sent("backend", NOW, *address, "stored") for address in 2 * [("ada", None), (None, "news")]]
    history.deliveries = [Delivery("ada", number) for number in range(4)]
    hosts = {
        name: {"number": number, "public_key": name, "revoked": name == "eve", "erased": name == "eve"}
        for number, name in enumerate(names)
    }
    history.inventories["s1"] = Inventory(hosts, {"backend": {"backend"}, "readers": {"ada"}}, {"news": {"@readers"}})
    return history


def kinds(history):
    return set(check(history).violations)


def withdraw_news(history, when):
    for groups in (history.groups, history.inventories["s1"].groups):
        groups["readers"].clear()
    history.note_permissions(when)


def test_ten_seeds_have_every_kind_of_episode():
    scenarios = [Scenario.of(seed) for seed in range(1, 11)]
    episodes = [episode for scenario in scenarios for episode in scenario.episodes]
    assert {scenario.stations for scenario in scenarios} == {1, 3}
    assert {episode.cause for episode in episodes} == {*ABSENCES, "join", "replace"}
    assert {episode.interruption for episode in episodes} == set(INTERRUPTIONS)
    assert any(episode.succeeds_a_peer for episode in episodes)


def test_five_seeds_have_every_fault_and_each_has_every_kind():
    scenarios = [Scenario.of(seed) for seed in range(1, 6)]
    faults = [fault for scenario in scenarios for fault in scenario.faults]
    for scenario in scenarios:
        missing = FAULTS.keys() - {fault.kind for fault in scenario.faults}
        assert missing in ({"stop", "bulk-kill"}, {"kill", "bulk-stop"})
    assert {fault.kind for fault in faults} == set(FAULTS)
    for kind in ("slow", "slow-return"):
        assert {fault.size for fault in faults if fault.kind == kind} == set(SYNCS_S)
    assert {fault.size > 0 for fault in faults if fault.kind == "clock"} == {True, False}
    assert any(scenario.forgets for scenario in scenarios)


@pytest.mark.parametrize(
    ("kind", "doctor"),
    [
        ("failed sign-up", lambda history: history.attempts.append(Attempt(SIGN_UP, "s1", NOW, "503"))),
        ("stalled sign-up", lambda history: history.attempts.append(Attempt(SIGN_UP, "s1", Span(10, 16)))),
        ("stalled receipt", lambda history: setattr(history.sent[0], "span", Span(10, 16))),
        ("stalled delivery", lambda history: setattr(history.deliveries[1], "at", 16)),
        ("stalled delivery", lambda history: setattr(history.deliveries[3], "at", 16)),
        ("stalled subscription", lambda history: history.trials[0].awaited.append(("ada", "news", "ended"))),
        ("ready station", lambda history: setattr(history.trials[0], "stayed_ready", True)),
    ],
)
def test_work_at_healthy_stations_must_succeed_before_a_fault_is_healed(history, kind, doctor):
    history.trials.append(Trial("a fault", ["s1", "s2"], Span(9, 15), measured=Span(9, 12)))
    history.attempts += [Attempt(SIGN_UP, "s1", NOW), Attempt(SIGN_UP, "s3", NOW, "503")]
    assert kinds(history) == set()
    doctor(history)
    assert kinds(history) == {f"{kind} during a fault"}


def test_a_good_history_needs_no_excuse(history):
    verdict = check(history)
    assert not verdict.failures() and not verdict.excused


@pytest.mark.parametrize(
    ("kind", "doctor"),
    [
        ("lost host", lambda found: found.hosts.pop("bob")),
        ("lost erasure", lambda found: found.hosts["eve"].update(erased=False)),
        ("lost key", lambda found: found.hosts["bob"].update(public_key="former")),
        ("lost key", lambda found: found.hosts["bob"].update(revoked=True)),
        ("changed host number", lambda found: found.hosts["ada"].update(number=9)),
        ("withdrawn key works", lambda found: found.admitted.append("eve")),
        ("wrong membership", lambda found: found.groups.pop("readers")),
        ("wrong membership", lambda found: found.groups["readers"].add("eve")),
        ("wrong permission", lambda found: found.receivers["news"].add("@phones")),
    ],
)
def test_a_station_must_end_with_every_change(history, kind, doctor):
    history.isolations.append(Span(0))
    doctor(history.inventories["s1"])
    assert kinds(history) == {kind}


@pytest.mark.parametrize(
    ("kind", "records", "record"),
    [
        ("ready too early after a join", "readiness", Readiness("s2", NOW, True, ["ada"])),
        ("lost direct message", "sent", Sent("ada", NOW, "backend", state="stored")),
        ("lost topic message", "sent", Sent("backend", NOW, topic="news", state="stored")),
        ("refused message", "sent", Sent("backend", NOW, topic="news", state="refused")),
        ("no receipt", "sent", Sent("backend", NOW, "ada")),
        ("no receipt", "sent", Sent("backend", NOW, "ada", state="lost")),
        ("forbidden message stored", "sent", Sent("ada", NOW, "eve", state="stored")),
        ("duplicate", "deliveries", Delivery("ada", 3)),
        ("forbidden delivery", "deliveries", Delivery("bob", 0)),
        ("forbidden delivery", "deliveries", Delivery("bob", 1)),
        ("forbidden subscription", "notices", Notice("bob", "subscribed", NOW, "news")),
        ("ended subscription", "notices", Notice("ada", "ended", NOW, "news")),
        ("ended subscription", "notices", Notice("ada", "ended", NOW, "#17")),
        *((kind, "notices", Notice("ada", kind, NOW)) for kind in ("Discontinuity", "StateLost", "AgentEnded")),
    ],
)
def test_no_partition_excuses_these(history, kind, records, record):
    history.isolations.append(Span(0))
    getattr(history, records).append(record)
    assert kinds(history) == {kind}


@pytest.mark.parametrize(
    ("kind", "records", "record"),
    [
        ("second host number", "answers", Answer("ada", "s2", NOW, number=9)),
        ("refused change", "answers", Answer("ada", "s2", NOW, refusal="404")),
        ("ready too early after a start", "readiness", Readiness("s2", NOW, False, ["ada"])),
        ("refused message", "sent", Sent("backend", NOW, "ada", state="refused")),
        ("refused subscription", "notices", Notice("ada", "refused", NOW, "news")),
    ],
)
def test_a_station_may_lack_only_a_recent_host_and_only_without_a_peer(history, kind, records, record):
    getattr(history, records).append(record)
    history.isolations += [BEFORE, LATER]
    assert kinds(history) == {kind}
    history.isolations.append(NOW)
    assert not kinds(history)
    history.syncs.append(BEFORE)
    assert kinds(history) == {kind}


@pytest.mark.parametrize(("station", "by_command"), [("s1", True), ("s2", False), ("s2", True)])
def test_a_downtime_excuses_only_commands_at_that_station(history, station, by_command):
    history.downtimes["s2"] = [NOW]
    history.answers.append(Answer("ada", station, NOW, by_command, number=9))
    assert (not kinds(history)) == (station == "s2" and by_command)


def test_an_erased_host_must_be_gone_after_its_time_and_not_before(history):
    eve = history.inventories["s1"].hosts.pop("eve")
    assert kinds(history) == {"lost host"}
    history.accounts["eve"].is_forgotten = True
    assert not kinds(history)
    history.inventories["s1"].hosts["eve"] = eve
    assert kinds(history) == {"host not forgotten"}


def test_no_two_hosts_may_get_the_same_number(history):
    history.answers.append(Answer("new", "s1", LATER, number=1))
    assert kinds(history) == {"reused host number"}


def test_the_messages_of_a_sender_must_keep_their_order(history):
    history.deliveries.append(history.deliveries.pop(2))
    assert kinds(history) == {"out of order"}
    history.sent[2].state = "abandoned"
    assert not kinds(history)


def test_a_new_device_may_repeat_a_message_once(history):
    history.notices.append(Notice("ada", "StateLost", NOW, device=1))
    history.deliveries.append(Delivery("ada", 2, device=1))
    assert not kinds(history)
    history.deliveries.append(Delivery("ada", 2, device=1))
    assert kinds(history) == {"duplicate"}


@pytest.mark.parametrize(("lost", "expected"), [(3, set()), (2, {"lost direct message"}), (1, {"lost topic message"})])
def test_a_withdrawal_excuses_only_the_last_messages_of_its_topic(history, lost, expected):
    withdraw_news(history, LATER)
    del history.deliveries[lost]
    assert kinds(history) == expected


@pytest.mark.parametrize(("when", "expected"), [(BEFORE, set()), (LATER, {"ended subscription"})])
def test_a_subscription_may_end_only_after_its_withdrawal(history, when, expected):
    withdraw_news(history, when)
    history.notices.append(Notice("ada", "ended", NOW, "news"))
    assert kinds(history) == expected


def test_nothing_new_arrives_once_all_stations_know_of_a_withdrawal(history):
    withdraw_news(history, EARLY)
    history.syncs.append(BEFORE)
    assert kinds(history) == {"forbidden delivery"}
