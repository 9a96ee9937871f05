"""setup.cfg lists every package, and dev.py installs only what a command needs."""

from __future__ import annotations

import configparser
import sys
import tomllib
from pathlib import Path, PurePosixPath

import pytest

import dev
from tests.tiers import dependencies


@pytest.fixture(scope="module")
def setup_cfg(root: Path) -> configparser.ConfigParser:
    config = configparser.ConfigParser(interpolation=None)
    config.read(root / "setup.cfg")
    return config


def test_packages_are_the_folders(setup_cfg, package_sources):
    listed = setup_cfg["options"]["packages"].split()
    folders = {"roamcast." + PurePosixPath(s.path).parent.as_posix().replace("/", ".") for s in package_sources}
    assert sorted(listed) == ["roamcast", *sorted(folders)]


def test_pyproject_leaves_the_metadata_to_setup_cfg(setup_cfg, root):
    project = tomllib.loads((root / "pyproject.toml").read_text())["project"]
    del project["dynamic"]
    assert project == {
        "name": setup_cfg["metadata"]["name"],
        "requires-python": setup_cfg["options"]["python_requires"],
    }


def test_every_run_time_dependency_has_a_lower_bound_for_ci_to_install():
    declared = dependencies.requirements(dependencies.RUN_TIME_EXTRAS)
    assert set(dependencies.lower_bounds(declared)) == {each.name for each in declared}


@pytest.mark.parametrize("extra", [*dependencies.RUN_TIME_EXTRAS, "audit-cluster"])
def test_no_extra_has_a_bound_that_another_hides_from_ci(extra):
    def bounds(*extras):
        return dependencies.lower_bounds(dependencies.requirements(extras)).items()

    assert bounds(extra) <= bounds() | bounds(*dependencies.RUN_TIME_EXTRAS)


def test_agent_and_workers_accept_websockets_15():
    assert dependencies.lower_bounds(dependencies.requirements(["backend"]))["websockets"].major <= 15


def test_every_package_has_its_init(package_sources):
    paths = {s.path for s in package_sources}
    folders = {PurePosixPath(path).parent.as_posix() for path in paths}
    assert not [folder for folder in sorted(folders) if f"{folder}/__init__.py" not in paths]


def test_every_folder_is_typed(setup_cfg, root):
    for line in setup_cfg["options"]["package_dir"].split("\n")[1:]:
        assert (root / line.split("=")[1].strip() / "py.typed").exists(), line


def test_console_scripts_exist(setup_cfg, package_sources):
    modules = {s.module: s for s in package_sources}
    for line in setup_cfg["options.entry_points"]["console_scripts"].split("\n")[1:]:
        module, function = line.split("=")[1].strip().split(":")
        assert module in modules, line
        assert f"def {function}(" in modules[module].text, line


def test_every_command_of_dev_has_its_target(setup_cfg, project_files):
    tools = {"pip", "tox", "ruff", "mypy", "lint-imports", "mkdocs", "mvn"}
    scripts = {line.split("=")[0].strip() for line in setup_cfg["options.entry_points"]["console_scripts"].split("\n")}
    for name, command in dev.COMMANDS.items():
        assert command.extras_for(list(command.option_extras)) <= set(setup_cfg["options.extras_require"]), name
        for program, *arguments in map(str.split, command.steps):
            if program == "python":
                target = arguments[1].replace(".", "/") if arguments[0] == "-m" else arguments[0]
                assert {target, f"{target}.py", f"{target}/__main__.py"} & set(project_files), name
            else:
                assert program in tools | scripts, name


def test_dev_links_the_folders_for_type_checkers(tmp_path, monkeypatch):
    monkeypatch.setattr(dev, "TYPING_ROOT", tmp_path / ".typing-root")
    dev.link_typing_root()
    dev.link_typing_root()
    assert (tmp_path / ".typing-root/roamcast/middleware/errors.py").read_bytes()


def test_dev_renews_the_environment_when_its_inputs_change(root, tmp_path, monkeypatch):
    for name in ("setup.cfg", "pyproject.toml", "constraints.txt"):
        (tmp_path / name).write_bytes((root / name).read_bytes())
    monkeypatch.setattr(dev, "ROOT", tmp_path)
    stamps = {dev.requirements_digest()}
    for name in ("setup.cfg", "pyproject.toml", "constraints.txt"):
        (tmp_path / name).write_text((tmp_path / name).read_text() + "\n# changed\n")
        stamps.add(dev.requirements_digest())
    assert len(stamps) == 4


def test_dev_refuses_an_old_python_with_a_clear_text(monkeypatch):
    monkeypatch.setattr(dev.sys, "version_info", (3, 14, 4))
    with pytest.raises(dev.SetUpError, match=r"Python 3\.15 or newer is needed, this is 3\.14"):
        dev.check_python()


def test_dev_names_a_missing_venv_module(monkeypatch):
    monkeypatch.setattr(dev, "venv_runs", lambda code: "pip" not in code)
    monkeypatch.setenv("PATH", "")
    monkeypatch.delenv("UV", raising=False)
    with pytest.raises(dev.SetUpError, match="python3-venv"):
        dev.prepare_venv()


def test_dev_reports_progress_while_a_step_runs_and_the_output_if_it_fails(monkeypatch, tmp_path):
    step = """if True:
        import os, sys, time
        print("Collecting pyspark", flush=True)
        while not os.path.exists(sys.argv[1]):
            time.sleep(0.01)
        sys.exit("No space left")
    """
    reported = tmp_path / "reported"
    monkeypatch.setattr(dev, "PROGRESS_INTERVAL_S", 0.01)
    monkeypatch.setattr(dev, "report", lambda text: text.endswith(" s  Collecting pyspark") and reported.touch())
    with pytest.raises(dev.SetUpError, match="No space left\nThe remedy"):
        dev.run_step([sys.executable, "-c", step, str(reported)], "The remedy.")


def test_dev_names_a_missing_maven(monkeypatch, tmp_path, capsys):
    monkeypatch.setenv("PATH", str(tmp_path))
    assert dev.main(["kotlin"]) == 3
    assert "Maven 3.10 and a JDK 25 are needed. See https:" in capsys.readouterr().err


def test_dev_help_and_unknown_command(capsys):
    assert dev.main(["--help"]) == 0
    assert dev.main(["nonsense"]) == 2
    printed = capsys.readouterr()
    assert all(name in printed.out for name in dev.COMMANDS)
    assert "nonsense" in printed.err


@pytest.mark.parametrize(
    ("name", "options", "extras"),
    [
        ("demo", [], {"station"}),
        ("demo", ["--seed", "3", "--"], {"station"}),
        ("demo", ["--audit"], {"station", "audit"}),
        ("demo", ["--aud"], {"station", "audit"}),
        ("chat", [], {"station"}),
        ("simulate", [], set()),
    ],
)
def test_commands_install_only_what_they_need(name, options, extras):
    assert dev.COMMANDS[name].extras_for(options) == extras


@pytest.mark.parametrize(
    ("options", "brokers"),
    [
        (["--quick"], []),
        (["--failover"], ["nats-server"]),
        (["--bridge"], ["postgres"]),
        (["--bridge-writers"], ["postgres"]),
        (["--deployment"], ["postgres", "nats-server"]),
        (["--peers"], ["mosquitto", "nats-server"]),
        (["--peers", "--nats-server=mine"], ["mosquitto"]),
    ],
)
def test_benchmarks_unpack_only_the_brokers_that_they_need(options, brokers):
    assert dev.brokers_for(options) == brokers


def test_dev_installs_an_extra_again_only_if_packages_were_removed(tmp_path, monkeypatch):
    targets = []
    monkeypatch.setattr(dev, "VENV", tmp_path)
    monkeypatch.setattr(dev, "prepare_venv", lambda: None)
    (package := tmp_path / "lib/python3/site-packages/tabulate-1.dist-info").mkdir(parents=True)
    monkeypatch.setattr(dev, "run_step", lambda argv, hint: targets.append(argv[-1]))
    for extras in (set(), set(), {"station"}, {"tox"}, {"station"}, {"station", "tox"}):
        dev.install(extras)
    assert targets == [".", ".[station]", ".[tox]"]
    package.rmdir()
    dev.install({"station"})
    assert targets[3:] == [".[station]"]


@pytest.fixture
def installed(tmp_path, monkeypatch):
    """Let `dev.prepare` install nothing, and list the programs that it asks for."""
    programs = []
    monkeypatch.setattr(dev, "ROOT", tmp_path)
    monkeypatch.setattr(dev, "install", lambda extras: None)
    monkeypatch.setattr(dev, "link_typing_root", lambda: None)
    monkeypatch.setattr(dev, "install_system_packages", lambda: programs.append("system packages"))
    monkeypatch.setattr(dev.debian_packages, "provide", lambda program, report: programs.append(program))
    return programs


@pytest.mark.parametrize(
    ("ci", "options", "installs"),
    [("", [], False), ("false", [], False), ("true", [], True), ("", [dev.SYSTEM_PACKAGES_FLAG], True)],
)
def test_system_packages_are_installed_only_in_ci_or_on_request(ci, options, installs, installed, monkeypatch):
    monkeypatch.setenv("CI", ci)
    dev.prepare("test", ["-e", "unit", *options])
    assert dev.plan_tests(["-e", "unit", *options]).tox_options == ["-e", "unit"]
    assert bool(installed) == installs


@pytest.mark.parametrize(
    ("options", "provided"),
    [(["--full"], []), (["--long"], ["nats-server"]), (["--release=benchmarks"], ["nats-server"])],
)
def test_only_the_long_tier_gets_a_nats_server(options, provided, installed):
    dev.prepare("test", [*options, dev.SYSTEM_PACKAGES_FLAG])
    assert installed == ["system packages", *provided]
