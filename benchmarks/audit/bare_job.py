"""The least that a PySpark pipeline costs: a session with default settings, one Python task per core, and a shuffle."""

from __future__ import annotations

import os
import sys

from pyspark.sql import SparkSession

from roamcast.analytics.engines.spark.java import find_java


def main(master: str) -> None:
    """Run the job on loopback."""
    os.environ.update(PYSPARK_PYTHON=sys.executable, SPARK_LOCAL_IP="127.0.0.1", SPARK_LOCAL_HOSTNAME="localhost")
    os.environ.update(find_java(os.environ).variables())
    with SparkSession.builder.master(master).config("spark.ui.enabled", "false").getOrCreate() as session:
        numbers = session.range(1_000).mapInArrow(lambda batches: batches, "id long")
        print(numbers.selectExpr("id % 10 AS digit").groupBy("digit").count().collect())


if __name__ == "__main__":
    main(sys.argv[1])
