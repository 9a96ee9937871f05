"""A PySpark query on the audit's tables. The example prints its source and its result."""

from __future__ import annotations

from pyspark.sql import DataFrame, SparkSession
from pyspark.sql import functions as F


def deliveries_by_day(spark: SparkSession, out: str) -> DataFrame:
    """Return the volume, the latency while online, and the longest wait for an absent host."""
    deliveries = spark.read.parquet(f"{out}/warehouse/deliveries")
    by_day = deliveries.groupBy("day", "station").agg(
        F.count("*").alias("deliveries"),
        F.round(F.median(F.col("latency_us") - F.col("offline_us")) / 1e3).alias("median_ms"),
        F.round(F.max("offline_us") / 3.6e9).alias("max_offline_h"),
    )
    return by_day.orderBy("day", "station")
