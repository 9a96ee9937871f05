"""The whole command on Spark, with logs and reports in a bucket."""

from __future__ import annotations

import json
import os
import subprocess
import sys
from pathlib import Path

import fsspec
import pyarrow.parquet as pq
import pytest

from roamcast.analytics import cli
from tests.integration.analytics.jvm import FAST_JAVA
from tests.integration.analytics.s3_server import S3Server
from tests.support import synthetic_logs
from tests.support.release import ROOT

NIGHT = synthetic_logs.Shape(400, stations=3, hosts=10, moves=2, direct=0.7, topical=0.1, days=2, sleepers=1)
FIRST_DAY, SECOND_DAY = synthetic_logs.FIRST_DAY, "2023-11-15"


@pytest.mark.long
@pytest.mark.spark
def test_a_night_of_200_messages_has_the_tables_of_the_local_engine(
    s3_server: S3Server, bucket: str, tmp_path: Path
) -> None:
    """Hadoop lacks the scheme, so the tasks read through fsspec."""
    s3 = fsspec.filesystem("s3", use_listings_cache=False)
    synthetic_logs.write(NIGHT, tmp_path / "logs")
    s3.put(f"{tmp_path}/logs/", f"{bucket}/logs/", recursive=True)
    local = [f"--logs={tmp_path}/logs", f"--out={tmp_path}/out", "--engine=local"]
    assert cli.main([*local, f"--date={FIRST_DAY}..{SECOND_DAY}"]) == 0
    s3.pipe(
        {
            f"{bucket}/out/{FIRST_DAY}/{path.name}": path.read_bytes()
            for path in tmp_path.glob(f"out/{FIRST_DAY}/state*")
        }
    )

    url = bucket.replace("s3:", "s3a:")
    options = [f"--logs={url}/logs", f"--out={url}/out", f"--date={SECOND_DAY}", "--master=local[2]"]
    variables = os.environ | {"PYSPARK_SUBMIT_ARGS": f"--driver-java-options '{FAST_JAVA}' pyspark-shell"}
    command = [sys.executable, "-m", "roamcast.analytics.cli", *options]
    done = subprocess.run(command, cwd=ROOT, env=variables, capture_output=True, text=True)
    assert done.returncode == 0, done.stdout + done.stderr
    report = json.loads(s3.cat(f"{bucket}/out/{SECOND_DAY}/report.json"))
    assert report["run"]["engine"].startswith("spark"), "Spark is the default engine"
    for folder in (SECOND_DAY, "warehouse.messages", "warehouse.deliveries"):
        assert s3_server.has_seen(bucket, rf"PUT .*/\.{folder}\..*/\.tasks/\w"), folder

    for name in (f"{SECOND_DAY}/tables/orders.parquet", f"warehouse/deliveries/day={SECOND_DAY}"):
        ours = pq.read_table(f"{bucket}/out/{name}".removeprefix("s3://"), filesystem=s3, partitioning=None)
        theirs = pq.read_table(tmp_path / "out" / name, partitioning=None)
        assert ours.schema == theirs.schema and len(ours) > 200
        assert sorted(ours.to_pylist(), key=repr) == sorted(theirs.to_pylist(), key=repr)
