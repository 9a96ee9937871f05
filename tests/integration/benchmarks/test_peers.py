"""The comparison with other brokers notices wrong deliveries, judges its targets and labels its peers honestly."""

from __future__ import annotations

from contextlib import ExitStack
from dataclasses import replace
from pathlib import Path
from xml.etree import ElementTree

import pytest

from benchmarks.__main__ import parse_arguments
from benchmarks.peers import bodies, run, tables, targets
from benchmarks.peers.cases import CASES, ROAMCAST, SYSTEMS, Entrant
from benchmarks.peers.options import Options
from benchmarks.peers.series import CapacitySeries, Series
from benchmarks.peers.servers import deploy
from benchmarks.rig.child import Json
from benchmarks.rig.plan import quick_plan
from tests.support.tools import find_tool

pytestmark = pytest.mark.long


NO_FAULTS = dict.fromkeys(bodies.FAULTS, 0)


def entrant(system: str, *p50_ms: float, **faults: int) -> Json:
    figures = {"p50_ms": {"median": sorted(p50_ms)[len(p50_ms) // 2], "rounds": list(p50_ms)}}
    return {SYSTEMS[system]: {"system": system, "faults": NO_FAULTS | faults, "figures": figures}}


def round_trip_results(entrants: Json) -> Json:
    cases = {"round-trip": {"title": "Round trip", "entrants": entrants}}
    return {"versions": [], "missing": {}, "cases": cases, "targets": targets.judge(cases)}


@pytest.mark.parametrize(
    ("numbers", "expected"),
    [
        ([0, 1, 2], {}),
        ([0, 2], {"lost": 1}),
        ([], {"lost": 3}),
        ([0, 1, 1, 2], {"doubled": 1}),
        ([0, 1, 1], {"doubled": 1, "lost": 1}),
        ([2, 0, 1], {"disordered": 2}),
        ([7, 0, 1, 2], {"foreign": 1}),
    ],
)
def test_wrong_deliveries_are_counted(numbers: list[int], expected: dict[str, int]) -> None:
    pool = bodies.numbered(0, 8)
    assert {len(body) for body in pool} == {128}
    assert bodies.faults(pool[:3], [pool[number] for number in numbers]) == NO_FAULTS | expected


@pytest.mark.parametrize(("ours", "verdict"), [(3.2, "met"), (3.3, "MISSED")])
def test_the_ratio_of_the_medians_is_judged_without_failing_the_run(ours: float, verdict: str) -> None:
    results = round_trip_results(entrant("plain", 1, ours, 20) | entrant("jetstream", 2, 1, 4))
    (target,) = results["targets"]
    assert (target["value"], target["low"], target["high"], target["verdict"]) == (ours / 2, 0.5, 5, verdict)
    assert verdict in tables.report(results)
    assert run.judge(results).passed


@pytest.mark.parametrize(("share", "verdict"), [(1.0, "met"), (0.998, "MISSED")])
def test_a_share_is_judged_without_a_baseline(share: float, verdict: str) -> None:
    measured = {"faults": NO_FAULTS, "figures": {"delivered": {"median": share, "rounds": [share]}}}
    (target,) = targets.judge({"burst-500": {"entrants": {SYSTEMS["plain"]: measured}}})
    assert (target["value"], target["verdict"]) == (share, verdict)


@pytest.mark.parametrize(("offered", "verdict"), [(4_990, "met"), (3_000, "no verdict")])
def test_a_slow_sender_cannot_meet_a_live_target(offered: float, verdict: str) -> None:
    figures = {name: {"median": value, "rounds": [value]} for name, value in (("delivered", 1), ("offered", offered))}
    (target,) = targets.judge(
        {"live-5000": {"entrants": {SYSTEMS["plain"]: {"faults": NO_FAULTS, "figures": figures}}}}
    )
    assert target["verdict"] == verdict


@pytest.mark.parametrize("fault", bodies.FAULTS)
def test_only_faults_of_roamcast_fail_the_run(fault: str) -> None:
    ours = round_trip_results(entrant("plain", 1, **{fault: 1}) | entrant("jetstream", 1))
    theirs = round_trip_results(entrant("plain", 1) | entrant("jetstream", 1, **{fault: 1}))
    assert not run.judge(ours).passed and f"FAILED: Roamcast, one by one: 1 {fault}" in tables.report(ours)
    assert run.judge(theirs).passed and f"Faults: JetStream, synced: 1 {fault}" in tables.report(theirs)
    assert ours["targets"][0]["verdict"] == theirs["targets"][0]["verdict"] == "no verdict"


def test_unsynced_jetstream_gives_a_ratio_but_no_verdict() -> None:
    results = round_trip_results(entrant("plain", 3) | entrant("unsynced", 2))
    (target,) = results["targets"]
    assert (target["verdict"], target["alternatives"]) == ("no verdict", {"JetStream, unsynced": 1.5})
    assert "JetStream, synced was not measured" in tables.report(results)


@pytest.mark.parametrize("arguments", [["--peers"], ["--peers", "--quick"]])
def test_a_run_includes_the_entrants_of_every_target(arguments: list[str]) -> None:
    cases = Options.of(parse_arguments(arguments)).cases
    for target in targets.TARGETS:
        assert {target.subject, target.baseline} - {None} <= set(cases[target.case].entrants), target.title


def nats_server_of(version: str, folder: Path) -> str:
    """Return the path of a script that reports this version of nats-server."""
    program = folder / "nats-server"
    program.write_text(f"#!/bin/sh\necho 'nats-server: v{version}'\n")
    program.chmod(0o700)
    return str(program)


@pytest.mark.parametrize(("version", "missing"), [("2.9.10", {"jetstream"}), ("2.10.0", set()), ("3.0.0-rc.1", set())])
def test_an_old_nats_server_is_not_presented_as_synced(version: str, missing: set[str], tmp_path: Path) -> None:
    options = Options({}, frozenset({"jetstream", "unsynced"}), nats_server_of(version, tmp_path))
    versions, reasons = run.find_peers(options)
    assert f"v{version}" in versions[0]
    assert set(reasons) == missing


@pytest.mark.parametrize(("version", "is_slower"), [("2.10.27", True), ("2.15.3", False), ("3.0.0", False)])
def test_the_report_says_if_a_later_nats_server_is_faster(version: str, is_slower: bool, tmp_path: Path) -> None:
    versions, _ = run.find_peers(Options({}, frozenset({"jetstream"}), nats_server_of(version, tmp_path)))
    assert any("faster with nats-server 2.15" in note for note in versions) == is_slower


def test_a_relative_path_of_nats_server_becomes_absolute(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    program = nats_server_of("2.15.3", tmp_path)
    monkeypatch.chdir(tmp_path)
    assert Options.of(parse_arguments(["--peers", "--nats-server", "nats-server"])).nats_program == program


def test_missing_peers_are_named(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("shutil.which", lambda *_, **__: None)
    versions, reasons = run.find_peers(Options.of(parse_arguments(["--peers"])))
    assert (versions, set(reasons)) == ([], set(SYSTEMS) - set(ROAMCAST))


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        ("--peers nonsense", "invalid choice"),
        ("--peers --systems kafka", "invalid choice"),
        ("--peers stations --systems mosquitto", "none of these systems takes part"),
        ("--systems roamcast", "need --peers"),
        ("--peers --plot {0}/plot.png", "ends in .svg"),
        ("--peers --plot {0}/absent/plot.svg", "existing directory"),
        ("--peers --nats-server {0}/absent", "is not nats-server"),
        ("--peers --nats-server {0}", "is not nats-server"),
        ("--failover --nats-server {0}/absent", "is not nats-server"),
        ("--sleeping --nats-server {0}/absent", "needs --peers, --failover or --deployment"),
    ],
)
def test_bad_options_are_refused(
    arguments: str, message: str, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    with pytest.raises(SystemExit) as ended:
        parse_arguments([word.format(tmp_path) for word in arguments.split()])
    assert ended.value.code == 2
    assert message in capsys.readouterr().err


def test_roamcast_and_mosquitto_are_measured_and_plotted(tmp_path: Path) -> None:
    find_tool("mosquitto")
    case = replace(CASES["topic"], messages=150, rounds=2, subscribers=2)
    options = Options({"topic": case}, frozenset({"batched", "mosquitto"}), plot=tmp_path / "plot.svg")
    results = run.measure(tmp_path, quick_plan(()), options)
    entrants = results["cases"]["topic"]["entrants"]
    assert [each["system"] for each in entrants.values()] == ["batched", "mosquitto"]
    for each in entrants.values():
        assert each["faults"] == NO_FAULTS
        assert all(len(figure["rounds"]) == 2 and figure["median"] > 0 for figure in each["figures"].values())
    assert ["value" in target for target in results["targets"]] == [False, True]
    assert "Topic, batched: server CPU / mosquitto" in tables.report(results)
    assert ElementTree.parse(tmp_path / "plot.svg").getroot().tag.endswith("svg")


def test_a_fleet_is_measured(tmp_path: Path) -> None:
    case = replace(CASES["fleet-1000"], hosts=120, messages=120, rounds=1)
    results = run.measure(tmp_path, quick_plan(()), Options({"fleet-1000": case}, frozenset({"batched"})))
    (ours,) = results["cases"]["fleet-1000"]["entrants"].values()
    assert ours["faults"] == NO_FAULTS
    names = ("server_us", "p50_ms", "host_kib", "pause_ms", "station_p99_ms", "busy")
    assert all(ours["figures"][name]["median"] > 0 for name in names)
    assert "KiB/host" in tables.report(results)


@pytest.mark.parametrize(
    ("steps", "capacity"),
    [
        ([(500, 9), (1_000, 100), (1_000, 100)], 500),
        ([(500, 9), (1_000, 300), (1_000, 9), (2_000, 9)], 2_000),
        ([(500, 9), (1_000, 9), (1_500, 9), (1_500, 9)], 1_000),
        ([(500, 300), (500, 300)], 0),
    ],
)
def test_the_capacity_is_the_last_rate_that_was_sent_and_confirmed_in_time(monkeypatch, steps, capacity) -> None:
    results = [({"offered": offered, "p99_ms": p99_ms}, NO_FAULTS) for offered, p99_ms in [*steps, (1, 1)]]
    monkeypatch.setattr("benchmarks.peers.rounds.prepare", lambda *_: None)
    monkeypatch.setattr("benchmarks.peers.rounds.run", lambda *_: results.pop(0))
    series = CapacitySeries(replace(CASES["fleet-capacity"], rate_steps=(500, 1_000, 2_000)), None)
    series.measure()
    assert series.finish()["figures"]["rate"]["rounds"] == [capacity]
    assert not results


def test_a_duplicate_after_the_last_round_is_found(tmp_path: Path) -> None:
    case = replace(CASES["round-trip"], messages=5)
    with ExitStack() as stack:
        deployment = deploy(stack, tmp_path / "plain", case, Entrant("plain"), None)
        series = Series(case, deployment)
        series.measure()
        deployment.senders[0].ask("prepare", first=4, count=1, size=128)
        deployment.senders[0].ask("send", to=deployment.receivers[0].name)
        result = series.finish()
    assert result["figures"]["p50_ms"]["median"] > 0
    assert result["faults"]["foreign"] > 0
