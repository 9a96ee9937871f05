"""`mss-station run` as a service: its unit, notifications, signals, exit codes and log.

No test talks to the machine's service manager. The unit is checked in a root of its own, and notifications go to a
socket of the test.
"""

from __future__ import annotations

import configparser
import json
import os
import shlex
import signal
import socket
import subprocess
import sys
from collections.abc import Callable
from importlib.metadata import version
from pathlib import Path
from typing import Any

import pytest

from roamcast.mss_station.cli import main
from roamcast.mss_station.cli.commands import parser
from roamcast.mss_station.cli.run import TRY_AGAIN
from roamcast.mss_station.monitoring.health import Health, ask_health
from roamcast.mss_station.monitoring.systemd import Notifier
from tests.support.forking import ForkedProcess, run_forked
from tests.support.tools import run_tool
from tests.support.waiting import until

UNIT = Path(__file__).resolve().parents[3] / "examples" / "deploy" / "roamcast-station@.service"
MakeGroup = Callable[[int], Any]


def service_section() -> configparser.SectionProxy:
    unit = configparser.ConfigParser(interpolation=None)
    unit.read(UNIT)
    return unit["Service"]


def test_systemd_accepts_the_unit(tmp_path: Path) -> None:
    program, *arguments = shlex.split(service_section()["ExecStart"])
    assert parser().parse_args(arguments).service
    executable, units = tmp_path / program.lstrip("/"), tmp_path / "etc/systemd/system"
    for folder in (executable.parent, units):
        folder.mkdir(parents=True)
    executable.touch(0o755)

    def verify(text: str) -> tuple[int, str]:
        (units / UNIT.name).write_text(text)
        options = (f"--root={tmp_path}", "--man=no", "--generators=no", "--recursive-errors=no")
        return run_tool("systemd-analyze", "verify", *options, "roamcast-station@north.service")

    code, output = verify(UNIT.read_text())
    assert code == 0 and "roamcast-station@" not in output, output
    code, output = verify(UNIT.read_text().replace("WatchdogSec", "WatchdogSecs"))
    assert code != 0 and "WatchdogSecs" in output, "the check reads the unit"


def test_a_station_that_waits_for_a_peer_has_started_and_survives_sighup(make_group: MakeGroup, tmp_path: Path) -> None:
    path, log = make_group(2).path("s1"), tmp_path / "log"
    with (path / "station.toml").open("a") as file:
        file.write('log-format = "json"\n')
    address = f"roamcast-test-{os.getpid()}"
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as manager, log.open("w") as errors:
        manager.bind("\0" + address)
        manager.settimeout(60)
        command = ["mss-station", "run", str(path), "--service", "--log-level", "INFO"]
        process = ForkedProcess(command, stderr=errors, env={**os.environ, "NOTIFY_SOCKET": "@" + address})
        try:
            ready, watchdog, status = manager.recv(4_096).decode().splitlines()
            assert (ready, watchdog) == ("READY=1", "WATCHDOG=1")
            assert status.startswith("STATUS=not ready (awaiting_peer)")
            assert manager.recv(4_096).startswith(b"WATCHDOG=1\n")
            process.send_signal(signal.SIGHUP)
            until(lambda: "sighup_ignored" in log.read_text(), "SIGHUP is logged")
            assert ask_health(path, 60).reason == "awaiting_peer"
            manager.setblocking(False)
            until(lambda: is_drained(manager), "the queue of notifications has room")
            manager.settimeout(60)
            process.send_signal(signal.SIGTERM)
            until(lambda: manager.recv(4_096) == b"STOPPING=1", "the stop is announced")
            assert process.wait(60) == 0
        finally:
            process.kill()
    first, *others, last = map(json.loads, log.read_text().splitlines())
    assert (first["event"], first["version"], last["event"]) == ("starting", version("roamcast"), "stopped")
    assert [(line["station"], line["start"]) for line in others if line["event"] == "running"] == [("s1", 1)]


def is_drained(receiver: socket.socket) -> bool:
    try:
        while receiver.recv(4_096):
            pass
    except BlockingIOError:
        return True
    return False


def test_readiness_is_repeated_until_it_has_been_sent(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    environment = {"NOTIFY_SOCKET": "notify"}
    notifier = Notifier(environment)
    assert not environment and not Notifier(environment).is_wanted
    notifier.report(Health(None, ""))
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as manager:
        manager.bind("notify")
        for _ in range(2_000):  # more than the socket queues, and none may block
            notifier.report(Health(None, ""))
        assert [manager.recv(99), manager.recv(99)] == [
            b"READY=1\nWATCHDOG=1\nSTATUS=ready",
            b"WATCHDOG=1\nSTATUS=ready",
        ]


def test_only_a_failure_that_may_pass_makes_the_unit_restart(make_group: MakeGroup) -> None:
    final_codes = service_section()["RestartPreventExitStatus"].split()
    path = make_group(1).path("s1")
    with socket.create_server(("127.0.0.1", 0)) as taken:
        address = f"127.0.0.1:{taken.getsockname()[1]}"
        assert run_forked("mss-station", "run", path, "--http", address).returncode == 3
        done = run_forked("mss-station", "run", path, "--http", address, "--service")
    assert done.returncode == TRY_AGAIN and str(TRY_AGAIN) not in final_codes
    assert f"stopped: {address} for HTTP: Address already in use" in done.stderr and "Traceback" not in done.stderr

    (path / "station.db").write_bytes(b"not a database" * 100)
    done = run_forked("mss-station", "run", path, "--service", "--log-format", "json")
    assert str(done.returncode) in final_codes
    assert json.loads(done.stderr.splitlines()[-1]).items() >= {"level": "critical", "event": "stopped"}.items()


def test_the_version_is_printed(make_group: MakeGroup, capsys: pytest.CaptureFixture[str]) -> None:
    running = make_group(1).start("s1")
    assert running.status()["station"]["version"] == version("roamcast")
    capsys.readouterr()
    with pytest.raises(SystemExit, match="0"):
        main(["--version"])
    assert capsys.readouterr().out == f"mss-station {version('roamcast')}\n"


def run_without_the_extra(folder: Path, *arguments: str) -> subprocess.CompletedProcess[str]:
    program = (
        "import sys; sys.modules.update(cryptography=None, tabulate=None, tomli_w=None, fsspec=None)\n"
        "from roamcast.mss_station.cli import main; sys.exit(main())"
    )
    return subprocess.run([sys.executable, "-c", program, *arguments], capture_output=True, text=True, cwd=folder)


@pytest.mark.parametrize("option", ["--help", "--version"])
def test_help_and_version_need_no_extra(tmp_path: Path, capsys: pytest.CaptureFixture[str], option: str) -> None:
    with pytest.raises(SystemExit, match="0"):
        main([option])
    done = run_without_the_extra(tmp_path, option)
    assert done.returncode == 0
    assert done.stdout.split() == capsys.readouterr().out.split()
    assert "'.[station]'" in done.stderr


def test_a_missing_extra_is_named_in_one_line(tmp_path: Path) -> None:
    done = run_without_the_extra(tmp_path, "status", ".")
    (line,) = done.stderr.splitlines()
    assert done.returncode == 3 and line.endswith("pip install '.[station]'")
