"""The last line of a benchmark says whether delivery was correct, and which limit the run has missed."""

from __future__ import annotations

import signal
from dataclasses import replace

import pytest

from benchmarks import __main__ as command
from benchmarks.deployment import verdicts
from benchmarks.lan.run import NotConverged
from benchmarks.rig.child import ChildFailed

RELAY = {"hosts": 9, "delivered": 9, "kib_per_connection": 40, "empty_mib": 1, "attach_us": 1, "message_us": 1}
CORRECT = "Delivery was correct (0 lost, 0 doubled)."


@pytest.fixture
def run_relay(monkeypatch, tmp_path, capsys):
    """Run the command line with another `measure` for `--relay`, and return its exit code and last line."""
    monkeypatch.setattr(signal, "signal", lambda *_: None)
    monkeypatch.setattr(signal, "alarm", lambda _: 0)
    monkeypatch.setattr("tempfile.tempdir", str(tmp_path))
    mode = command.MODES["--relay"]

    def run(measure):
        changed = replace(mode, create=lambda args: replace(mode.create(args), measure=measure))
        monkeypatch.setitem(command.MODES, "--relay", changed)
        code = command.main(["--relay", "--json", str(tmp_path / "bench.json")])
        return code, capsys.readouterr().out.splitlines()[-1]

    return run


@pytest.mark.parametrize(
    ("figures", "code", "line"),
    [
        ({}, 0, f"{CORRECT} No limit was missed."),
        ({"delivered": 7}, 1, "Delivery was WRONG (2 lost, 0 doubled). No limit was missed."),
        ({"kib_per_connection": 41}, 1, f"{CORRECT} Missed limits: a connection takes 41.0 KiB, above 40."),
    ],
)
def test_the_last_line_tells_a_wrong_delivery_from_a_missed_limit(run_relay, figures, code, line):
    assert run_relay(lambda workdir, plan: RELAY | figures) == (code, line)


@pytest.mark.parametrize(
    ("error", "code", "line"),
    [
        (ChildFailed("exited"), 3, "The run did not finish, so neither delivery nor limits were judged."),
        (NotConverged("no convergence"), 1, "Delivery was not checked. Missed limits: no convergence."),
    ],
)
def test_a_run_that_ends_early_does_not_call_delivery_correct(run_relay, error, code, line):
    def fail(workdir, plan):
        raise error

    assert run_relay(fail) == (code, line)


def test_a_deployment_names_each_limit_that_it_has_missed():
    phase = {"abandoned": 20, "pause_s": {"s1": 3.1, "s2": 0.2}}
    results = {"faults": {"lost": 0}, "isolations": 0, "rates": [], "operations": {"retire": phase}}
    assert str(verdicts.judge(results)) == (
        "Delivery was correct (0 lost). Missed limits: s1 paused for 3.1 s, which is not below 3; "
        "a host lost its session at a running station (20 in all)."
    )


@pytest.mark.parametrize("name", ["absent/bench.json", "."])
def test_an_unusable_json_path_is_refused_before_the_run(name, tmp_path, capsys):
    with pytest.raises(SystemExit) as refusal:
        command.parse_arguments(["--relay", "--json", str(tmp_path / name)])
    assert refusal.value.code == 2
    assert "must be a file name in an existing directory" in capsys.readouterr().err


def test_a_benchmark_that_is_not_run_is_named(capsys):
    assert command.selected_mode(command.parse_arguments(["--startup", "--log"])) is command.MODES["--log"]
    assert "only --log is run; start another run for --startup" in capsys.readouterr().err
