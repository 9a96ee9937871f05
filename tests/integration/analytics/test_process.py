"""`roamcast-audit` as a process: interrupted by signals, and started by spark-submit."""

from __future__ import annotations

import json
import os
import signal
import subprocess
import sys
from pathlib import Path

import pytest

from roamcast.analytics import cli
from roamcast.analytics.engines.spark.java import find_java
from tests.integration.analytics.jvm import FAST_JAVA

DAY = "2026-01-01"


def audit(logs: Path, out: Path, day: str, *options: str) -> subprocess.Popen[bytes]:
    command = [sys.executable, "-m", "roamcast.analytics.cli", "--logs", logs, "--out", out, "--date", day]
    return subprocess.Popen(
        [*map(str, command), "--engine", "local", *options], stdout=subprocess.DEVNULL, stderr=subprocess.PIPE
    )


@pytest.mark.full("9")
@pytest.mark.long
@pytest.mark.parametrize("number", [signal.SIGKILL, signal.SIGTERM, signal.SIGINT])
def test_an_interrupted_run_leaves_no_partial_report(tmp_path: Path, number: signal.Signals) -> None:
    logs, out = tmp_path / "logs", tmp_path / "out"
    logs.mkdir()
    assert audit(logs, out, DAY).wait(60) == 4
    before = (out / DAY / "report.json").read_bytes()
    # The audit reads its key file while it holds the output directory; a pipe keeps it there until the signal.
    pipe = tmp_path / "keys"
    os.mkfifo(pipe)
    running = audit(logs, out, "all", "--keys", str(pipe))
    with pipe.open("wb"):
        running.send_signal(number)
    _, errors = running.communicate(timeout=60)
    assert running.returncode in (-number, 128 + number), errors
    assert b"Traceback" not in errors
    visible = {path.name for path in out.iterdir() if not path.name.startswith(".")}
    assert visible == {DAY, "sources", "warehouse", "index.html", "index.json", "metrics.prom"}
    assert (out / DAY / "report.json").read_bytes() == before
    assert audit(logs, out, "all").wait(60) == 4
    assert not [path.name for path in out.iterdir() if path.name.endswith((".part", ".old"))]


@pytest.mark.long
@pytest.mark.spark
def test_spark_submit_runs_the_same_main(tmp_path: Path) -> None:
    (tmp_path / "logs").mkdir()
    (tmp_path / "logs" / "notes.txt").write_text("no segment")
    submit = Path(sys.executable).with_name("spark-submit")
    command = [submit, "--master", "local[1]", "--driver-java-options", FAST_JAVA, cli.__file__]
    command += ["--logs", tmp_path / "logs", "--out", tmp_path / "out"]
    environment = {**os.environ, "PATH": f"{submit.parent}:{os.environ['PATH']}"}
    environment |= find_java(os.environ).variables()
    done = subprocess.run(
        [*map(str, command), "--date", DAY], capture_output=True, text=True, timeout=480, env=environment
    )
    assert done.returncode == 4, done.stdout + done.stderr
    assert "notes.txt is not a log segment" in done.stdout
    report = json.loads((tmp_path / "out" / DAY / "report.json").read_text())
    assert report["verdict"] == "undecided" and report["run"]["engine"].startswith("spark")


def test_matplotlib_is_not_imported_until_a_page_is_drawn() -> None:
    probe = "import sys, roamcast.analytics.command; sys.exit('matplotlib' in sys.modules)"
    assert subprocess.run([sys.executable, "-c", probe]).returncode == 0
