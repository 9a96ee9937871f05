"""Trials of `roamcast-audit` on real Spark deployments, with logs and reports in an S3-compatible bucket.

They take minutes, so pytest does not collect this file. Name it to run them, with any installed version of pyspark:

    pytest tests/integration/analytics/clusters.py

The trial of Spark Connect needs `pip install 'pyspark[connect]'`, version 4 or later. All servers listen on loopback.
"""

from __future__ import annotations

import json
import os
import re
import signal
import subprocess
import sys
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from pathlib import Path

import fsspec
import pyarrow.parquet as pq
import pyspark
import pytest

from benchmarks.audit import synthetic_logs
from roamcast.analytics import cli
from roamcast.analytics.engines.spark.java import java_home
from tests.integration.analytics.jvm import FAST_JAVA
from tests.integration.analytics.s3_server import S3Server
from tests.support.waiting import until

BIN = Path(pyspark.__file__).with_name("bin")
SETTINGS = [
    f"--driver-java-options={FAST_JAVA}",
    f"--conf=spark.executor.extraJavaOptions={FAST_JAVA}",
    "--conf=spark.sql.shuffle.partitions=2",
    "--conf=spark.sql.adaptive.coalescePartitions.enabled=false",  # so that tables have several parts
    "--conf=spark.ui.enabled=false",
]
LIFETIME_S = 900
DAY = synthetic_logs.FIRST_DAY

Serve = Callable[..., str]


@pytest.fixture
def serve(bucket: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Serve]:
    """Upload logs to the bucket. The function starts a server, and returns what a pattern captures in its output."""
    synthetic_logs.write(
        synthetic_logs.Shape(300, stations=3, hosts=10, moves=2, direct=0.5, days=1), tmp_path / "logs"
    )
    fsspec.filesystem("s3").put(f"{tmp_path}/logs/", f"{bucket}/logs/", recursive=True)
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("SPARK_HOME", str(BIN.parent))
    monkeypatch.setenv("SPARK_LOCAL_IP", "127.0.0.1")
    monkeypatch.setenv("SPARK_DAEMON_JAVA_OPTS", f"{FAST_JAVA} -Dspark.master.rest.enabled=false")
    monkeypatch.setenv("PYSPARK_PYTHON", sys.executable)
    if home := java_home(os.environ, tmp_path):
        monkeypatch.setenv("JAVA_HOME", home)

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


def audit(server: S3Server, bucket: str, *command: object) -> None:
    options = ["--logs", f"{bucket}/logs", "--out", f"{bucket}/audit", "--date", DAY]
    done = subprocess.run([*map(str, command), *options], capture_output=True, text=True, timeout=LIFETIME_S)
    assert done.returncode == 0, done.stdout + "".join(re.findall(r"(?m)^(?!.* INFO ).*\n", done.stderr))
    report = json.loads(fsspec.filesystem("s3").cat_file(f"{bucket}/audit/{DAY}/report.json"))
    assert server.has_seen(bucket, r"PUT .*/\.[-0-9]+\..*/\.tasks/\w"), "no task has written a table"
    assert fsspec.filesystem("s3").exists(f"{bucket}/audit/{DAY}/tables/orders.parquet/part-00001.parquet")
    assert report["run"]["engine"] == f"spark {pyspark.__version__}"
    assert sum(report["counts"]["messages"].values()) == 300 < report["counts"]["deliveries"]
    warehouse = f"{bucket}/audit/warehouse/deliveries".removeprefix("s3://")
    assert len(pq.read_table(warehouse, filesystem=fsspec.filesystem("s3"))) == report["counts"]["deliveries"]


def test_spark_submit_on_a_standalone_master_with_two_workers(
    serve: Serve, s3_server: S3Server, bucket: str, tmp_path: Path
) -> None:
    addresses = ("--host", "127.0.0.1", "--port", 0, "--webui-port", 0)
    daemon = (BIN / "spark-class", "org.apache.spark.deploy.master.Master", *addresses)
    master = serve("master", r"Starting Spark master at (\S+)", *daemon)
    for name in ("one", "two"):
        daemon = (BIN / "spark-class", "org.apache.spark.deploy.worker.Worker", *addresses)
        serve(name, r"(Successfully registered)", *daemon, "-c", 1, "-m", "1g", "-d", tmp_path / name, master)
    audit(s3_server, bucket, BIN / "spark-submit", "--master", master, *SETTINGS, cli.__file__)
    assert all("Finished task" in next((tmp_path / name).rglob("stderr")).read_text() for name in ("one", "two"))


def test_spark_connect(serve: Serve, s3_server: S3Server, bucket: str, monkeypatch: pytest.MonkeyPatch) -> None:
    binding = ("--conf=spark.connect.grpc.binding.address=127.0.0.1", "--conf=spark.connect.grpc.binding.port=0")
    server = ("--class", "org.apache.spark.sql.connect.service.SparkConnectServer", "spark-internal")
    submit = (BIN / "spark-submit", "--master", "local[2]", *SETTINGS, *binding, *server)
    port = serve("connect", r"Spark Connect server started at: \S*:(\d+)", *submit)
    monkeypatch.setenv("SPARK_REMOTE", f"sc://127.0.0.1:{port}")
    audit(s3_server, bucket, sys.executable, cli.__file__)
