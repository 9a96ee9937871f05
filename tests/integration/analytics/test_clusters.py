"""`roamcast-audit` on real Spark deployments, with logs and reports in an S3-compatible bucket.

The test of Spark Connect needs `pip install 'pyspark[connect]'`, version 4 or later. All servers listen on loopback.
"""

from __future__ import annotations

import json
import os
import re
import signal
import subprocess
import sys
from collections.abc import Callable, Iterator
from contextlib import ExitStack, suppress
from pathlib import Path

import fsspec
import pyarrow.parquet as pq
import pyspark
import pytest

from roamcast.analytics import cli
from roamcast.analytics.engines.spark.java import find_java
from tests.integration.analytics.jvm import FAST_JAVA
from tests.integration.analytics.s3_server import S3Server
from tests.support import spark_event_log, synthetic_logs
from tests.support.cpu import process_tree
from tests.support.waiting import until

pytestmark = [pytest.mark.long, pytest.mark.spark]

BIN = Path(pyspark.__file__).with_name("bin")
SETTINGS = [
    f"--driver-java-options={FAST_JAVA}",
    f"--conf=spark.executor.extraJavaOptions={FAST_JAVA}",
    "--conf=spark.sql.shuffle.partitions=2",
    "--conf=spark.sql.adaptive.coalescePartitions.enabled=false",  # so that tables have several parts
    "--conf=spark.ui.enabled=false",
]
LIFETIME_S = 1_800
MESSAGES = 30_000
"""So many that two tasks decode the logs, and that the driver does not fetch the published tables itself."""
DAY = synthetic_logs.FIRST_DAY

Serve = Callable[..., str]


@pytest.fixture
def serve(bucket: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Serve]:
    """Upload logs to the bucket. The function starts a server, and returns what a pattern captures in its output."""
    synthetic_logs.write(
        synthetic_logs.Shape(MESSAGES, stations=3, hosts=10, moves=2, direct=0.9, days=1), tmp_path / "logs"
    )
    fsspec.filesystem("s3").put(f"{tmp_path}/logs/", f"{bucket}/logs/", recursive=True)
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("SPARK_HOME", str(BIN.parent))
    monkeypatch.setenv("SPARK_LOCAL_IP", "127.0.0.1")
    monkeypatch.setenv("SPARK_DAEMON_JAVA_OPTS", f"{FAST_JAVA} -Dspark.master.rest.enabled=false")
    monkeypatch.setenv("PYSPARK_PYTHON", sys.executable)
    for name, value in find_java(os.environ).variables().items():
        monkeypatch.setenv(name, value)

    with ExitStack() as servers:

        def start(name: str, ready: str, *command: object) -> str:
            log = tmp_path / f"{name}.log"
            with log.open("wb") as output:
                limited = ["timeout", str(LIFETIME_S), *map(str, command)]
                server = subprocess.Popen(limited, stdout=output, stderr=output, start_new_session=True)
            servers.callback(server.wait)
            servers.callback(os.killpg, server.pid, signal.SIGTERM)
            until(lambda: server.poll() is not None or re.search(ready, log.read_text()), f"{name} starts", LIFETIME_S)
            assert server.poll() is None, log.read_text()
            return re.search(ready, log.read_text())[1]

        yield start


def audit(server: S3Server, bucket: str, *command: object, meanwhile: Callable[[], bool] = lambda: True) -> None:
    """Run the command, and compare its results with the local engine's. `meanwhile` is called until it succeeds."""
    options = ["--logs", f"{bucket}/logs", "--out", f"{bucket}/audit", "--date", DAY]
    limited, log = ["timeout", str(LIFETIME_S), *map(str, command), *options], Path("audit.log")
    with (
        log.open("wb") as output,
        subprocess.Popen(limited, stdout=output, stderr=output) as run,
    ):
        try:
            until(lambda: run.poll() is not None or meanwhile(), "the audit is under way", LIFETIME_S)
            assert run.wait(LIFETIME_S) == 0, "".join(re.findall(r"(?m)^(?!.* INFO ).*\n", log.read_text()))
        finally:
            run.terminate()
    assert server.has_seen(bucket, r"PUT .*/\.[-0-9]+\..*/\.tasks/\w"), "no task has written a table"
    fsspec.filesystem("s3", use_listings_cache=False).get(f"{bucket}/audit/", "spark/", recursive=True)
    assert Path("spark", DAY, "tables/orders.parquet/part-00001.parquet").exists()

    assert cli.main([*options, "--out=local", "--engine=local"]) == 0
    report, expected = (json.loads(Path(out, DAY, "report.json").read_text()) for out in ("spark", "local"))
    assert (report.pop("run")["engine"], expected.pop("run")["engine"]) == (f"spark {pyspark.__version__}", "local")
    assert report == expected
    assert sum(report["counts"]["messages"].values()) == MESSAGES < report["counts"]["deliveries"]
    assert Path("spark", DAY, "state.json").read_text() == Path("local", DAY, "state.json").read_text()
    for table in (*Path("local", DAY, "tables").iterdir(), *Path("local/warehouse").iterdir()):
        rows, wanted = (pq.read_table(path).to_pylist() for path in (Path("spark", *table.parts[1:]), table))
        assert sorted(rows, key=repr) == sorted(wanted, key=repr), table


def executor_in(folder: Path) -> int | None:
    """Return the process id of the executor that this test's worker has started in a directory."""
    for pid in process_tree():
        with suppress(OSError):
            is_executor = b"CoarseGrainedExecutorBackend" in Path(f"/proc/{pid}/cmdline").read_bytes()
            if is_executor and Path(f"/proc/{pid}/cwd").resolve().is_relative_to(folder):
                return pid
    return None


def test_a_standalone_cluster_that_loses_an_executor_gives_the_same_results(
    serve: Serve, s3_server: S3Server, bucket: str, tmp_path: Path
) -> None:
    def kill_an_executor() -> bool:
        """Do so while `claims` is written, when both executors have computed tables that later steps read."""
        if not any(tmp_path.glob("staging/.audit-*/audit_????????_claims")):
            return False
        assert all("Finished task" in next((tmp_path / name).rglob("stderr")).read_text() for name in ("one", "two"))
        pid = executor_in(tmp_path / "one")
        assert pid
        os.kill(pid, signal.SIGKILL)
        return True

    addresses = ("--host", "127.0.0.1", "--port", 0, "--webui-port", 0)
    daemon = (BIN / "spark-class", "org.apache.spark.deploy.master.Master", *addresses)
    master = serve("master", r"Starting Spark master at (\S+)", *daemon)
    for name in ("one", "two"):
        daemon = (BIN / "spark-class", "org.apache.spark.deploy.worker.Worker", *addresses)
        serve(name, r"(Successfully registered)", *daemon, "-c", 1, "-m", "1g", "-d", tmp_path / name, master)
    submit = (BIN / "spark-submit", "--master", master, *SETTINGS, *spark_event_log.options(tmp_path / "events"))
    audit(s3_server, bucket, *submit, cli.__file__, "--staging=staging", meanwhile=kill_an_executor)

    jobs = list(spark_event_log.events(tmp_path / "events", "JobStart"))
    lost = next(spark_event_log.events(tmp_path / "events", "ExecutorRemoved"))["Timestamp"]
    assert sum(job["Submission Time"] > lost for job in jobs) > 10
    names = {job["Properties"].get("spark.job.description", "") for job in jobs}
    assert "roamcast-audit: table claims" in names and all(name.startswith("roamcast-audit: ") for name in names), names
    assert not list((tmp_path / "staging").iterdir())


def test_spark_connect(serve: Serve, s3_server: S3Server, bucket: str, monkeypatch: pytest.MonkeyPatch) -> None:
    pytest.importorskip("grpc_status", reason="pyspark[connect] is not installed")
    binding = ("--conf=spark.connect.grpc.binding.address=127.0.0.1", "--conf=spark.connect.grpc.binding.port=0")
    server = ("--class", "org.apache.spark.sql.connect.service.SparkConnectServer", "spark-internal")
    submit = (BIN / "spark-submit", "--master", "local[2]", *SETTINGS, *binding, *server)
    port = serve("connect", r"Spark Connect server started at: \S*:(\d+)", *submit)
    monkeypatch.setenv("SPARK_REMOTE", f"sc://127.0.0.1:{port}")
    audit(s3_server, bucket, sys.executable, cli.__file__)
