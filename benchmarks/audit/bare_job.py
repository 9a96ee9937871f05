"""The least that a PySpark pipeline costs: a session with default settings, one Python task per core, and a shuffle."""

from __future__ import annotations

import os
import sys
import tempfile
from pathlib import Path

from pyspark.sql import SparkSession

from roamcast.analytics.engines.spark.java import java_home


def main(master: str) -> None:
    """Run the job on loopback."""
    os.environ.update(PYSPARK_PYTHON=sys.executable, SPARK_LOCAL_IP="127.0.0.1", SPARK_LOCAL_HOSTNAME="localhost")
    with tempfile.TemporaryDirectory() as folder:
        if home := java_home(os.environ, Path(folder)):
            os.environ["JAVA_HOME"] = home
        with SparkSession.builder.master(master).config("spark.ui.enabled", "false").getOrCreate() as session:
            numbers = session.range(1_000).mapInArrow(lambda batches: batches, "id long")
            print(numbers.selectExpr("id % 10 AS digit").groupBy("digit").count().collect())


if __name__ == "__main__":
    main(sys.argv[1])
