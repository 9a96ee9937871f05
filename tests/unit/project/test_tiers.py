"""Every test runs in exactly one tier and stage, and a run names its failures."""

from __future__ import annotations

import os
import shlex
import subprocess
import sys
from pathlib import PurePosixPath

import pytest

import dev
from tests.tiers import __main__ as runner
from tests.tiers import release, summary

MARKED = """
import pytest
from tests.tiers import sample_size
pytestmark = pytest.mark.long

def test_module(): pass

@pytest.mark.full
@pytest.mark.parametrize("n", range(sample_size(full=1, long=2)))
def test_sample(n): pass

@pytest.mark.quick("a")
@pytest.mark.full
@pytest.mark.parametrize("case", ["a", "b", pytest.param("c", marks=pytest.mark.long)])
def test_table(case): pass
"""
SUITE = {
    "tests/unit/test_a.py": "def test_unit(): pass",
    "tests/integration/test_b.py": "def test_process(): pass",
    "tests/integration/test_c.py": MARKED,
}
QUICK = {"test_unit", "test_table[a]"}
FULL = {"test_process", "test_table[b]", "test_sample[0]"}
LONG = {"test_module", "test_table[c]", "test_sample[1]"}


@pytest.fixture
def run_pytest(root, tmp_path):
    """A function that runs pytest with our plugins on the given files, and returns its output and results."""

    def run(files, *options):
        settings = "[pytest]\ncache_dir = .cache"  # under tox, all runs would share one cache
        for name, text in {"pytest.ini": settings, **files}.items():
            (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
            (tmp_path / name).write_text(text)
        plugins = ["-p", "tests.tiers.selection", "-p", "pytest_instafail", *runner.REPORTING]
        command = [sys.executable, "-m", "pytest", *plugins, "--junitxml=results.xml", *options]
        variables = os.environ | {"PYTHONPATH": str(root), "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1", "PY_COLORS": "0"}
        done = subprocess.run(command, cwd=tmp_path, env=variables, capture_output=True, text=True)
        return done.stdout + done.stderr, summary.read_results(tmp_path)

    return run


@pytest.mark.parametrize(
    ("options", "expected"), [(["--tier=quick"], QUICK), (["--tier=full"], FULL), (["--tier=all"], QUICK | FULL | LONG)]
)
def test_the_nearest_mark_or_else_the_folder_decides_the_tier(run_pytest, options, expected):
    output, results = run_pytest(SUITE, *options)
    assert {result.test for result in results} == expected, output


@pytest.mark.full
@pytest.mark.parametrize(
    ("typed", "expected"),
    [
        ("", QUICK),
        ("tests/integration", {"test_table[a]"}),
        ("-k 'not table'", {"test_unit"}),
        ("-k module", {"test_module"}),
        ("-m long -k sample", {"test_sample[0]", "test_sample[1]"}),
        ("--last-failed", QUICK),
        ("tests/unit tests/integration/test_b.py", {"test_unit", "test_process"}),
        ("tests tests/integration/test_b.py", {*QUICK, "test_process"}),
        ("tests/integration/test_c.py::test_sample[1]", {"test_sample[1]"}),
        ("--tier=full tests/integration/test_c.py::test_sample[1]", {"test_sample[1]"}),
        ("--tier=quick tests/integration/test_c.py", {"test_table[a]"}),
        ("--tier=quick tests/integration/test_b.py::test_process", {"test_process"}),
        ("--tier=full tests/integration/test_c.py::test_table", {"test_table[a]", "test_table[b]", "test_table[c]"}),
    ],
)
def test_pytest_runs_the_quick_tier_and_whatever_is_named(run_pytest, typed, expected):
    output, results = run_pytest(SUITE, *shlex.split(typed))
    assert {result.test for result in results} == expected, output


@pytest.mark.full
def test_the_last_failure_is_repeated_whatever_its_tier(run_pytest):
    run_pytest(SUITE | {"tests/integration/test_b.py": "def test_process(): assert False"}, "--tier=full")
    output, results = run_pytest(SUITE, "--last-failed")
    assert [result.test for result in results] == ["test_process"], output


@pytest.mark.full
def test_the_failure_of_a_removed_test_starts_no_other_tier(run_pytest):
    run_pytest(SUITE | {"tests/unit/test_a.py": "def test_removed(): assert False"})
    output, results = run_pytest(SUITE, "--last-failed")
    assert {result.test for result in results} == QUICK, output


def test_a_named_test_runs_in_one_pass():
    rounds = runner.rounds("full", ["tests/unit/test_a.py::test_unit"], in_turn=False)
    assert [list(together) for together in rounds] == [["full-units"]]


@pytest.mark.parametrize(
    ("typed", "expected"),
    [
        ("quick", "run"),
        ("quick tests/unit", "run"),
        ("quick tests/unit/test_a.py", "install run"),
        ("full", "run install run"),
    ],
)
def test_further_extras_are_installed_only_for_tests_beyond_the_quick_tier(typed, expected, monkeypatch):
    steps = []
    monkeypatch.setattr(runner.dependencies, "install", lambda extras: steps.append("install"))
    monkeypatch.setattr(runner, "run_forwarding_signals", lambda programs: steps.append("run") or [0])
    runner.main(*typed.split())
    assert steps == expected.split()


def test_a_mark_for_a_missing_case_is_an_error(run_pytest):
    output, results = run_pytest({"test_c.py": MARKED.replace('quick("a")', 'quick("z")')})
    assert "test_table has no case 'z'; mark one of ['a', 'b', 'c']" in output
    assert [result.outcome for result in results] == ["failed"]


def test_a_failure_is_named_before_the_next_test_runs(run_pytest):
    tests = "def test_one(): assert 1 == 2\ndef test_two(): print('the next test')"
    output, results = run_pytest({"folder/test_a.py": tests}, "-s")
    order = ["_ test_one _", "assert 1 == 2", "the next test", "1 failed, 1 passed"]
    assert sorted(order, key=output.index) == order
    assert summary.outcome_lines(results) == [
        "FAILED folder.test_a test_one",
        "1 passed, 1 failed, 0 skipped",
    ]


@pytest.mark.parametrize("tiers", [*runner.PASSES["full"], *runner.PASSES["long"]])
def test_the_stages_run_every_test_file_once(tiers, project_files):
    stages = runner.stages(tiers)
    files = [path for path in map(PurePosixPath, project_files) if path.match("test_*.py")]
    marks = {tuple(stage.marks for stage in stages if any(map(file.is_relative_to, stage.folders))) for file in files}
    assert marks and marks <= {("",), ("not spark", "spark")}


def test_the_parts_of_the_release_check_run_every_test_file_once(project_files, monkeypatch):
    started = []
    monkeypatch.setattr(runner.dependencies, "install", lambda extras: None)
    monkeypatch.setattr(runner, "run_forwarding_signals", lambda programs: started.extend(programs) or [0])
    assert [runner.main(part) for part in release.PARTS] == [0, 0, 0, 0]
    runs = [argv for argv in started if "pytest" in argv]
    assert all("--tier=long" in argv for argv in runs)
    selected = [(path, argv[argv.index("-m", 3) + 1]) for argv in runs for path in argv if path.startswith("tests/")]
    files = [path for path in map(PurePosixPath, project_files) if path.match("test_*.py")]
    marks = {tuple(mark for path, mark in selected if file.is_relative_to(path)) for file in files}
    assert marks == {("",), ("not spark", "spark")}


def test_the_release_check_has_every_environment_of_the_long_tier(monkeypatch):
    monkeypatch.setenv("ROAMCAST_TOOLS", "required")
    plans = [dev.plan_tests(["--release", part]) for part in release.PARTS]
    checked = {name for plan in plans for name in plan.tox_options[1].split(",")}
    assert checked == set(dev.plan_tests(["--long"]).tox_options[1].split(","))


def test_the_hosted_workflow_has_a_job_for_each_part():
    assert f"part: [{', '.join(release.PARTS)}]" in (dev.ROOT / ".github/workflows/tests.yml").read_text()


def test_a_path_limits_the_stages():
    paths, options = runner.split_arguments(["./tests/unit/analytics/", "-k", "night", "--ignore", "tests/unit/a.py"])
    assert options == ["-k", "night", "--ignore", "tests/unit/a.py"]
    rounds = runner.rounds("full", paths, in_turn=False)
    chosen = [{name: arguments[-1] for name, arguments in together.items()} for together in rounds]
    assert chosen == [{"quick-units": "tests/unit/analytics"}, {"full-units": "tests/unit/analytics"}]


@pytest.mark.parametrize(
    ("options", "codes", "expected"),
    [([], [0, 5], 0), ([], [1, 0], 1), ([], [5, 5], 5), ([], [2, 0], 2), ([], [1, 143], 143), (["-x"], [1], 1)],
)
def test_the_run_passes_only_if_tests_ran_and_every_stage_passed(options, codes, expected, monkeypatch):
    remaining = iter(codes)
    monkeypatch.setattr(runner.dependencies, "install", lambda extras: None)
    monkeypatch.setattr(runner, "run_forwarding_signals", lambda programs: [next(remaining) for _ in programs])
    assert (runner.main("quick", *options), list(remaining)) == (expected, [])


@pytest.mark.parametrize(
    ("typed", "tier", "for_tox"),
    [
        ("", "quick", "-e tiers"),
        ("--full --install-system-packages", "full", "-e tiers,agent59-sample,lowest"),
        ("--long -r", "long", "-e tiers,agent59,lowest -r"),
        ("--long tests/unit/ -- -x", "long", "-e tiers -- tests/unit/ -x"),
        ("--release agents -r", "agents", "-e tiers,agent59 -r"),
        ("-e tests -- tests/fuzz", "quick", "-e tests -- tests/fuzz"),
    ],
)
def test_the_options_of_dev(typed, tier, for_tox, monkeypatch):
    monkeypatch.setenv("ROAMCAST_TOOLS", "required")
    plan = dev.plan_tests(typed.split())
    assert (plan.tier, plan.tox_options) == (tier, for_tox.split())


@pytest.mark.parametrize(
    ("typed", "error"),
    [("--full -e unit", "not allowed"), ("tests/none", "does not exist"), ("--release rest tests/unit", "whole part")],
)
def test_wrong_options_are_refused_before_anything_is_installed(typed, error, capsys, monkeypatch):
    monkeypatch.delattr(dev, "install")
    with pytest.raises(SystemExit, match="2"):
        dev.main(["test", *typed.split()])
    assert error in capsys.readouterr().err
