"""The parts of the small-group soak that need no processes. tests/integration runs it."""

from __future__ import annotations

from tests.soak.real import command
from tests.soak.small.audit import false_alarms
from tests.soak.small.convergence import View, differences
from tests.soak.small.run import Result
from tests.soak.small.scenario import CHANGES, OF_HOSTS, OF_STATIONS, OUTAGES, Scenario


def test_thirty_seeds_have_every_kind_of_group_and_fault():
    scenarios = [Scenario.of(seed) for seed in range(1, 31)]
    episodes = [episode for scenario in scenarios for episode in scenario.episodes]
    assert {each.stations for each in scenarios} == {1, 2, 3, 4}
    assert {each.copies for each in scenarios} == {"1", "2", "auto"}
    assert {each.stations for each in scenarios if each.copies == "auto"} >= {1, 2, 3}
    assert 10 <= sum(each.midnight_s is not None for each in scenarios) <= 20
    assert {episode.fault for episode in episodes} == {*OUTAGES, *CHANGES}
    assert {side for episode in episodes for side in episode.sides} == {*OF_HOSTS, *OF_STATIONS}


def test_the_audit_may_be_undecided_only_about_a_lost_log():
    def alarms(severity, kind, station, lost):
        return list(false_alarms([{"severity": severity, "kind": kind, "station": station, "witness": "w"}], lost))

    assert not alarms("undecided", "station_log_missing", 2, {2}) + alarms("undecided", "missing", 1, {2})
    assert alarms("undecided", "station_log_missing", 1, {2}) and alarms("undecided", "missing", 1, ())
    assert alarms("violation", "missing", 2, {2}) == ["1 violation missing: w"]


def test_stations_must_agree_with_each_other_and_with_the_true_presence():
    view = View({"news": (7, "m")}, {"ada": (True, 3)})
    assert not list(differences({"s1": view, "s2": view}, {"ada": True}))
    assert list(differences({"s1": view, "s2": View({"news": (6, "k")}, view.presence)}, {"ada": True}))
    assert list(differences({"s1": view}, {"ada": False})) == ["s1 reports ada as online"]


def test_only_a_failed_seed_keeps_its_directory(tmp_path, monkeypatch, capsys):
    monkeypatch.setattr("tempfile.tempdir", str(tmp_path))
    monkeypatch.setattr(command, "run", lambda scenario, home: Result(home, ["wrong"] * (scenario.seed == 8)))
    assert command.soak_small(7, 3, 0) == 1
    (kept,) = tmp_path.iterdir()
    output = capsys.readouterr().out
    assert f"wrong\nThe logs and stores are in {kept}\n" in output and "--real --small --seed 8 --count 1" in output
    assert output.endswith("3 seeds from 7, failed: 8\n")
