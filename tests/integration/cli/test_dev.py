"""`mss-station dev`, from an empty directory to a delivered message."""

from __future__ import annotations

import os
import shlex
import signal
import socket
import subprocess
import sys
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest

from examples.support.ports import free_port
from roamcast.mh_agent import Agent
from roamcast.mss_station import Admin
from roamcast.mss_station.cli import main
from roamcast.mss_station.setup.development import prepare, provide
from roamcast.mss_station.system.files import read_station
from tests.support.forking import ForkedProcess, run_forked
from tests.support.waiting import TIMEOUT_S, until

Start = Callable[..., tuple[ForkedProcess, Path]]


@pytest.fixture
def start(tmp_path: Path) -> Iterator[Start]:
    """A function that runs the command, waits for its instructions, and returns the process and its output file."""
    with ExitStack() as stack:

        def start(*arguments: object) -> tuple[ForkedProcess, Path]:
            log = tmp_path / "output"
            with log.open("w") as output:
                process = ForkedProcess(["mss-station", "dev", *map(str, arguments)], stdout=output, stderr=output)
            stack.callback(process.kill)
            until(lambda: "Agent(" in log.read_text() or process.poll() is not None, "the instructions")
            assert process.poll() is None, log.read_text()
            return process, log

        yield start


def create(directory: Path, *hosts: str, port: int | None = None) -> None:
    with ExitStack() as reservations:
        prepare(directory, port, reservations)
    provide(directory, hosts, [])


def contents(directory: Path) -> dict[Path, bytes]:
    return {file: file.read_bytes() for file in directory.rglob("*") if file.is_file()}


def test_the_printed_commands_work_when_pasted_into_another_terminal(start, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    process, log = start("ada's demo", "--enrol", "ada", "bob")
    block = log.read_text().split("another terminal:\n\n")[1].split("\n\n")[0]
    *first, listen = block.splitlines()
    assert shlex.split(listen)[1] == "listen"
    heard = tmp_path / "heard"
    with heard.open("w") as output:
        script = "\n".join([*first, f"exec {listen}"])
        path = os.defpath if shlex.split(first[0])[0] == "." else f"{Path(sys.executable).parent}:{os.defpath}"
        shell = subprocess.Popen(["sh", "-ec", script], cwd="/", env={**os.environ, "PATH": path}, stdout=output)
    try:
        until(lambda: "ada\thello" in heard.read_text() or shell.poll() is not None, "bob's message")
        assert shell.poll() is None
    finally:
        shell.kill()
        shell.wait()
    process.send_signal(signal.SIGINT)
    assert process.wait(TIMEOUT_S) == 0 and "Traceback" not in log.read_text()


def test_later_runs_keep_port_keys_and_messages_and_add_names(start, tmp_path):
    home = tmp_path / "demo"
    process, _ = start(home, "--enrol", "ada", "bob", "--topic", "news")
    before = read_station(home), (home / "ada.toml").read_text()
    assert before[0].bind_hosts.startswith("tcp://127.0.0.1:") and Admin(home).settings.get("presence").value == "on"
    with Agent(home / "ada.toml") as ada:
        assert ada.send("bob", "kept").wait(TIMEOUT_S) == ada.broadcast("read", "news").wait(TIMEOUT_S) == "stored"

    beside = run_forked("mss-station", "dev", home, "--enrol", "eve")
    assert beside.returncode == 0 and "already running" in beside.stdout and "eve.toml" in beside.stdout
    process.send_signal(signal.SIGHUP)
    assert process.wait(TIMEOUT_S) == 0

    start(home, "--enrol", "ada", "dan", "--topic", "news", "jobs")
    assert (read_station(home), (home / "ada.toml").read_text()) == before
    assert [host.name for host in Admin(home).hosts.list()] == ["ada", "bob", "eve", "dan"]
    assert [topic.name for topic in Admin(home).topics.list()] == ["jobs", "news"]
    with Agent(home / "bob.toml") as bob:
        assert bob.receive(TIMEOUT_S).body == b"kept"


def test_with_a_profile_hosts_reach_only_the_backend_and_the_named_topics(start, tmp_path):
    home = tmp_path / "demo"
    start(home, "--profile", "open-signup", "--enrol", "ada", "bob", "backend", "--topic", "news")
    with Agent(home / "ada.toml") as ada:
        receipts = [ada.send("backend", "x"), ada.broadcast("x", "news"), ada.send("bob", "x")]
        until(lambda: [each.state for each in receipts] == ["stored", "stored", "refused"], "the receipts")
    Admin(home).settings.reset("sender-rate")
    again = run_forked("mss-station", "dev", home, "--profile", "open-signup")
    assert "differs from the profile in sender-rate;" in again.stderr


@pytest.mark.parametrize(
    ("first", "then", "remedy"), [("0.7.0", "0.6.0", "choose a new directory"), ("0.6.0", "0.7.0", "config set")]
)
def test_another_lowest_agent_version_for_an_existing_station_is_reported(start, tmp_path, first, then, remedy):
    _, log = start(tmp_path / "demo", "--enrol", "ada", "--lowest-agent-version", first)
    assert "lowest-agent-version" not in log.read_text()
    again = run_forked("mss-station", "dev", tmp_path / "demo", "--lowest-agent-version", then)
    assert f"lowest-agent-version is {first};" in again.stderr and remedy in again.stderr


@pytest.mark.parametrize("missing", ["", "station.toml"])
def test_a_production_directory_is_left_unchanged(tmp_path, capsys, missing):
    addresses = ["--hosts", "127.0.0.1:7001", "--stations", "127.0.0.1:7002"]
    assert main(["init", str(tmp_path), "--id", "dev", "--group", "dev", *addresses]) == 0
    if missing:
        (tmp_path / missing).unlink()
    before = contents(tmp_path)
    assert main(["dev", str(tmp_path), "--enrol", "ada"]) == 2
    assert "did not create" in capsys.readouterr().err and contents(tmp_path) == before


def test_keys_are_not_put_among_the_files_of_a_project(tmp_path, capsys):
    (tmp_path / "app.py").touch()
    assert main(["dev", str(tmp_path), "--enrol", "ada"]) == 2
    assert "a directory of its own" in capsys.readouterr().err and list(contents(tmp_path)) == [tmp_path / "app.py"]


def test_a_station_that_was_opened_to_the_network_is_refused(tmp_path, capsys):
    create(tmp_path)
    with (tmp_path / "station.toml").open("a") as file:
        file.write('bind-hosts = "*:7001"\n')
    assert main(["dev", str(tmp_path), "--enrol", "ada"]) == 2
    assert "no longer a development station" in capsys.readouterr().err and not Admin(tmp_path).hosts.list()


@pytest.mark.parametrize(("name", "cause"), [("Station", "file of the station"), ("../x", "not a valid host name")])
def test_a_bad_name_creates_nothing(tmp_path, capsys, name, cause):
    assert main(["dev", str(tmp_path / "demo"), "--enrol", "ada", name]) == 2
    assert cause in capsys.readouterr().err and not list(tmp_path.iterdir())


def test_a_moved_credential_and_a_revoked_host_keep_their_keys(tmp_path):
    create(tmp_path, "ada", "bob")
    (tmp_path / "ada.toml").unlink()
    Admin(tmp_path).hosts.revoke("bob")
    before = Admin(tmp_path).hosts.list()
    moved, revoked = provide(tmp_path, ["ada", "bob"], [])
    assert "hosts rekey" in moved and "revoked" in revoked and Admin(tmp_path).hosts.list() == before


def test_a_port_that_is_taken_or_differs_is_reported(tmp_path):
    port = free_port()
    with socket.create_server(("127.0.0.1", port)):
        first = run_forked("mss-station", "dev", tmp_path, "--port", port)
    assert first.returncode == 2 and "choose another" in first.stderr and not list(tmp_path.iterdir())
    create(tmp_path, port=port)
    with socket.create_server(("127.0.0.1", port)):
        taken = run_forked("mss-station", "dev", tmp_path, "--port", port)
    assert taken.returncode == 3 and str(port) in taken.stderr and "Traceback" not in taken.stderr
    assert not taken.stdout
    differs = run_forked("mss-station", "dev", tmp_path, "--port", port - 1)
    assert differs.returncode == 2 and "omit --port" in differs.stderr


def test_a_relay_is_added_to_existing_credentials_and_keeps_its_port(start, tmp_path):
    directory, relays = tmp_path / "demo", set()
    create(directory, "ada")
    for name in ("ada", "bob"):
        process, log = start(directory, "--relay", "--enrol", name)
        relays |= {line for line in log.read_text().splitlines() if "Relay:" in line}
        with Agent(directory / f"{name}.toml", via="relay") as agent:
            assert agent.send(name, "hello").wait(TIMEOUT_S) == "stored"
        process.send_signal(signal.SIGINT)
        assert process.wait(TIMEOUT_S) == 0 and "Traceback" not in log.read_text()
    assert len(relays) == 1
