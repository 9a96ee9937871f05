"""Membership at running stations: the retire command, status output, and starts from stored state."""

from __future__ import annotations

import json
from collections.abc import Callable
from dataclasses import replace
from typing import Any

import pytest

from roamcast.middleware.model.config_records import Entry, PutEntry, PutHistory
from roamcast.middleware.model.view import View
from roamcast.middleware.model.writes import PutReservation, PutView
from roamcast.mss_station.cli import main
from roamcast.mss_station.config import schema
from roamcast.mss_station.config.schema import StationRecord
from roamcast.mss_station.config.signing import Signer
from roamcast.mss_station.errors import RetirementDone, StationRetired
from roamcast.mss_station.runtime.bootstrap import open_store
from roamcast.mss_station.store import read_lan
from roamcast.mss_station.system.files import read_signing_key, read_station

MakeGroup = Callable[[int], Any]
Until = Callable[..., Any]
Capture = pytest.CaptureFixture[str]
HOUR_US = 3_600_000_000


def start(group: Any, until: Until, *names: str) -> list[Any]:
    """Start stations (all), and wait until they are linked with each other."""
    started = {name: group.start(name) for name in names or group.names}
    running = [*started.values()]
    until(lambda: all(link["linked"] for one in running for link in one.status()["links"] if link["id"] in started))
    return running


def record(group: Any, at: str, id: str) -> StationRecord:
    value = read_lan(group.path(at)).entries[schema.station_key(id)].value
    assert value is not None
    return schema.read_station(schema.station_key(id), value)


def retire(group: Any, at: str, *arguments: str) -> int:
    return main(["stations", "retire", str(group.path(at)), *arguments])


def listed(group: Any, at: str, capsys: Capture) -> dict[str, Any]:
    capsys.readouterr()
    assert main(["stations", "list", str(group.path(at)), "--json"]) == 0
    return {station["id"]: station for station in json.loads(capsys.readouterr().out)}


# ---- the station list for hosts ----


def test_a_host_learns_of_all_serving_stations(make_group: MakeGroup, until: Until) -> None:
    group = make_group(3)
    ann = group.enrol("ann", "s1")
    start(group, until)
    welcome = group.host(ann, 1).greet()
    assert [(id, slot) for id, slot, _, _ in welcome.stations] == [("s1", 1), ("s2", 2), ("s3", 3)]
    for id, _, endpoint, key in welcome.stations:
        stored = record(group, "s1", id)
        assert (endpoint, key.decode()) == (stored.hosts, stored.key_for_hosts)
    assert retire(group, "s2", "s3", "--lost", "--force") == 0
    until(lambda: record(group, "s1", "s3").state == "lost")
    assert [id for id, *_ in group.host(ann, 1).greet(2).stations] == ["s1", "s2"]


# ---- the command ----


@pytest.mark.parametrize(
    ("arguments", "text"),
    [
        (["s9"], "there is no station 's9'"),
        (["s2", "--heir", "s2"], "cannot be the successor of s2; choose one of: s1"),
        (["s2", "--heir", "s9"], "cannot be the successor"),
        (["s1", "--lost"], "s1 is this station; declare it lost at another"),
        (["s2", "--lost"], "s2 is still running and linked"),
        (["s2", "--lost", "--heir", "s1"], "has no successor"),
        (["s2", "--release"], "require --lost"),
        (["s2", "--force"], "require --lost"),
    ],
    ids=str,
)
def test_an_invalid_request_is_refused_and_changes_nothing(
    arguments: list[str], text: str, make_group: MakeGroup, until: Until, capsys: Capture
) -> None:
    group = make_group(2)
    start(group, until)
    before = read_lan(group.path("s1")).entries
    capsys.readouterr()
    assert retire(group, "s1", *arguments) == 2
    assert text in capsys.readouterr().err
    assert read_lan(group.path("s1")).entries == before


def test_the_last_station_is_not_retired(make_group: MakeGroup, until: Until, capsys: Capture) -> None:
    group = make_group(2)
    start(group, until, "s1")
    assert retire(group, "s1", "s2", "--lost", "--json") == 0
    capsys.readouterr()
    assert retire(group, "s1", "s1") == 2 and "s1 is the last station" in capsys.readouterr().err
    assert (
        retire(group, "s1", "s2", "--lost") == 2
        and "s2 is already lost; to discard the backlog of its absent hosts" in capsys.readouterr().err
    )
    assert retire(group, "s1", "s2", "--lost", "--release") == 0
    assert "Its hosts that have not attached elsewhere expire" in capsys.readouterr().out
    assert retire(group, "s1", "s2", "--lost", "--release") == 2
    assert record(group, "s1", "s2").released is True


def test_the_command_needs_a_running_station(make_group: MakeGroup, capsys: Capture) -> None:
    group = make_group(2)
    assert retire(group, "s1", "s2") == 3
    assert "run this command at a running station of the group" in capsys.readouterr().err


def test_a_station_that_is_down_begins_when_it_runs(make_group: MakeGroup, until: Until, capsys: Capture) -> None:
    group = make_group(3)
    start(group, until, "s1", "s2")
    assert retire(group, "s1", "s3") == 0
    printed = capsys.readouterr().out
    assert (
        "its successor is s1" in printed and "s3 is not linked, so the retirement starts when it runs again" in printed
    )
    assert retire(group, "s1", "s3") == 2 and "s3 is already retiring, successor s1" in capsys.readouterr().err
    assert isinstance(group.start("s3").join(), RetirementDone)
    until(lambda: listed(group, "s2", capsys)["s3"]["end"] == "final")


# ---- status ----


def test_list_and_status_show_what_an_orderly_retirement_waits_for(
    make_group: MakeGroup, until: Until, capsys: Capture
) -> None:
    group = make_group(3)
    first, second = start(group, until, "s1", "s2")
    obstacle = "station 3 has not reported its view, or has not joined completely"
    assert retire(group, "s1", "s2") == 0
    until(lambda: second.status()["group"]["retiring"])
    shown = second.status()["group"]["retiring"]
    assert (shown["heir"], shown["handing"]) == ("s1", False)
    until(lambda: obstacle in second.status()["group"]["retiring"]["obstacles"])
    one = listed(group, "s2", capsys)["s2"]
    assert (one["state"], one["heir"], one["end"]) == ("retiring", "s1", None)
    assert obstacle in one["obstacles"]
    assert main(["stations", "list", str(group.path("s2"))]) == 0
    printed = capsys.readouterr().out
    assert "retiring, successor s1" in printed and f"s2 waits: {obstacle}" in printed
    assert main(["status", str(group.path("s2"))]) == 0
    assert "retiring, successor s1: moving hosts to other stations" in capsys.readouterr().out
    assert first.status()["group"]["ended"] == []


def test_a_lost_station_is_shown_until_nobody_waits_for_its_hosts(
    make_group: MakeGroup, until: Until, capsys: Capture
) -> None:
    group = make_group(3)
    start(group, until, "s1")
    assert retire(group, "s1", "s3", "--lost") == 0
    one = listed(group, "s1", capsys)["s3"]
    assert (one["state"], one["end"], one["waits_for"]) == ("lost", "closed", ["s2"])
    assert main(["stations", "list", str(group.path("s1"))]) == 0
    assert "not final yet, waits for s2" in capsys.readouterr().out
    group.start("s2")
    until(lambda: listed(group, "s1", capsys)["s3"]["end"] == "final")
    assert listed(group, "s1", capsys)["s3"]["guarded"]
    assert main(["status", str(group.path("s1"))]) == 0
    assert "s3 (slot 3): lost, final" in capsys.readouterr().out
    assert retire(group, "s2", "s3", "--lost", "--release") == 0
    until(lambda: not listed(group, "s1", capsys)["s3"]["guarded"])


def test_hosts_of_a_lost_station_are_waited_for_no_longer_than_for_others(
    make_group: MakeGroup, until: Until, capsys: Capture
) -> None:
    group = make_group(2)
    for name, value in (("ephemeral-away-max", "1s"), ("away-max", "1s"), ("clock-settle", "1s")):
        assert main(["config", "set", str(group.path("s1")), f"settings/{name}", value]) == 0
    start(group, until, "s1")
    assert retire(group, "s1", "s2", "--lost") == 0
    until(lambda: not listed(group, "s1", capsys)["s2"]["guarded"])
    assert record(group, "s1", "s2").released is None


def test_an_ending_is_republished_over_an_outdated_record(make_group: MakeGroup, until: Until, capsys: Capture) -> None:
    """The lost station was only partitioned, and wrote its record after the operator did."""
    group = make_group(3)
    start(group, until, "s1", "s2")
    assert retire(group, "s1", "s3", "--lost") == 0
    until(lambda: all(listed(group, name, capsys)["s3"]["end"] == "final" for name in ("s1", "s2")))
    group.running["s2"].stop()
    entry = own_entry(group, "s3", hosts="tcp://127.0.0.1:1")
    write(group, "s2", PutEntry(entry), PutHistory(entry, 1))
    assert record(group, "s2", "s3").state == "active"
    group.start("s2")
    until(lambda: record(group, "s2", "s3").state == record(group, "s1", "s3").state == "lost")
    assert record(group, "s1", "s3").hosts == "tcp://127.0.0.1:1"


def test_a_slot_is_not_closed_for_a_station_that_never_had_it(make_group: MakeGroup, until: Until) -> None:
    group = make_group(3)
    write(group, "s1", PutReservation(3, record(group, "s1", "s3").generation + 1))
    (first,) = start(group, until, "s1")
    assert retire(group, "s1", "s3", "--lost") == retire(group, "s1", "s2", "--lost") == 0
    until(lambda: [end["id"] for end in first.status()["group"]["ended"]] == ["s2"])


# ---- successors ----


def test_a_lost_successor_is_replaced(make_group: MakeGroup, until: Until) -> None:
    group = make_group(4)
    group.enrol("ann", "s3")
    _, _, third = start(group, until, "s1", "s2", "s3")  # the stopped s4 keeps the retirement from finishing
    assert retire(group, "s2", "s3", "--heir", "s1") == 0
    until(lambda: third.status()["group"]["retiring"])
    assert retire(group, "s2", "s1", "--lost", "--force") == 0
    error = group.running["s1"].join()
    assert isinstance(error, StationRetired) and str(error).count("mss-station join DIR TOKEN --rejoin") == 1
    until(lambda: third.status()["group"]["retiring"]["heir"] == "s2")
    until(lambda: record(group, "s2", "s3").heir == "s2")
    assert record(group, "s2", "s3").state == "retiring"


def test_two_stations_that_name_each_other_as_successor_retire_in_turn(make_group: MakeGroup, until: Until) -> None:
    group = make_group(3)
    group.enrol("ann", "s2")
    group.enrol("bob", "s3")
    assert main(["config", "set", str(group.path("s1")), "settings/spool-grace", "1s"]) == 0
    start(group, until)
    until(lambda: all(group.knows(name, host) for name in group.names for host in ("ann", "bob")))
    assert retire(group, "s1", "s2", "--heir", "s3") == 0
    assert retire(group, "s1", "s3", "--heir", "s1") == 0
    for name in ("s2", "s3"):
        assert isinstance(group.running[name].join(), RetirementDone)
    until(lambda: sorted(one["host"] for one in group.running["s1"].status()["records"]) == ["ann", "bob"])


# ---- starts ----


def write(group: Any, name: str, *writes: Any) -> None:
    with open_store(group.path(name), read_station(group.path(name))) as opened:
        opened.store.commit(writes)


def own_entry(group: Any, name: str, **changed: Any) -> Entry:
    """Change a station's record, signed by that station."""
    before = read_lan(group.path(name)).entries[schema.station_key(name)]
    value = schema.station_value(replace(record(group, name, name), **changed), before.value)
    version = before.version._replace(time=before.version.time + HOUR_US)
    later = replace(before, version=version, value=value, after=before.version)
    signer = Signer(read_signing_key(group.path(name)), read_station(group.path(name)).info.group)
    return replace(later, signature=signer.sign(later))


def test_a_station_that_crashed_after_its_handover_announces_it_again(
    make_group: MakeGroup, until: Until, capsys: Capture, caplog: pytest.LogCaptureFixture
) -> None:
    """No peer knows of the handover. The station runs without serving hosts, and stops once a peer confirms."""
    group = make_group(2)
    start(group, until)
    for running in group.running.values():
        running.stop()
    entry = own_entry(group, "s2", state="retired", heir="s1")
    handed = PutView(View((1, 2), serving=False, retiring=1, handing_over=True))
    write(group, "s2", handed, PutEntry(entry), PutHistory(entry, 1))
    second = group.start("s2")
    assert second.status()["group"]["retiring"]["handing"]
    group.start("s1")
    assert isinstance(second.join(), RetirementDone)
    until(lambda: listed(group, "s1", capsys)["s2"]["end"] == "final")
    group.running["s1"].stop()
    assert main(["run", str(group.path("s2"))]) == 3
    assert "ended the membership of s2: it is retired" in caplog.text


def test_a_new_station_fetches_the_snapshot_and_becomes_a_member(
    make_group: MakeGroup, until: Until, capsys: Capture
) -> None:
    group = make_group(2)
    ann, bob = group.enrol("ann", "s1"), group.enrol("bob", "s1")
    first = group.start("s1", alone=True)
    host = group.host(ann, 1)
    host.attach()
    for number in range(1, 31):
        host.broadcast(number, b"%d" % number)
    until(lambda: first.status()["streams"][0]["stored"] >= 33)  # two enrolments, one binding and the messages
    write(group, "s2", PutView(View((1, 2), serving=False, sponsor=1)))
    second = group.start("s2")
    until(lambda: second.status()["group"]["joining"] is None and second.status()["group"]["serving"])
    assert second.status()["streams"][0]["stored"] >= 33
    until(lambda: second.status()["streams"][0]["stored"] == first.status()["streams"][0]["stored"])
    until(lambda: group.knows("s2", "bob"))
    late = group.host(bob, 2)
    late.attach(last=1)
    until(lambda: second.status()["attached"] == ["bob"])


def test_a_new_station_without_its_sponsor_reports_that_it_waits(make_group: MakeGroup, capsys: Capture) -> None:
    group = make_group(2)
    write(group, "s2", PutView(View((1, 2), serving=False, sponsor=1)))
    second = group.start("s2")
    assert second.status()["group"]["joining"] == {"sponsor": "s1", "rows": 0}
    capsys.readouterr()
    assert main(["status", str(group.path("s2"))]) == 0
    assert "joining: 0 log entries copied from s1 so far" in capsys.readouterr().out


def test_the_founders_are_stored_at_the_first_start(make_group: MakeGroup, until: Until) -> None:
    group = make_group(3)
    start(group, until)
    for running in group.running.values():
        running.stop()
    with open_store(group.path("s1"), read_station(group.path("s1"))) as opened:
        assert opened.image.view == View((1, 2, 3))
