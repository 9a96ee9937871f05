"""The settings that make the audit cheaper on a Spark session that it starts itself."""

from __future__ import annotations

import re

EVERYWHERE = {
    "spark.sql.maxConcurrentOutputFileWriters": "32",  # events are split by kind without a sort
    "spark.sql.constraintPropagation.enabled": "false",  # its planning time grows steeply with the columns per station
    "spark.sql.adaptive.maxShuffledHashJoinLocalMapThreshold": "64m",  # small partitions are joined without a sort
    "spark.sql.limit.initialNumPartitions": "1000",  # a check usually finds nothing, so it reads everything anyway
    "spark.sql.windowExec.buffer.in.memory.threshold": str(1 << 17),  # one block of the macro `scan`
}

COMPILER_OPTIONS = (
    "-XX:+IgnoreUnrecognizedVMOptions -XX:MaxInlineLevel=4 -XX:FreqInlineSize=100 -XX:Tier4InvocationThreshold=200000 "
    "-XX:Tier4MinInvocationThreshold=20000 -XX:Tier4CompileThreshold=200000 -XX:Tier4BackEdgeThreshold=200000"
)
"""Each step generates new code, on which Java's optimising compiler spends a third of the CPU time by default."""

EVENTS_PER_PARTITION = 625_000
PARTITION_BYTES = "16m"
"""The size to which Spark merges shuffled partitions. Two of them, as hash tables, must fit a heap of 1 GiB."""

FEW_EVENTS = 100_000
"""Below this number, planning and generating code take longer than running it."""


def on_one_machine(configured: str) -> dict[str, str]:
    """Return the settings for a local master. `configured` is the user's configuration as text."""
    collector = "" if re.search(r"-XX:\+Use\w+GC", configured) else " -XX:+UseParallelGC"  # Java refuses a second one
    return {
        "spark.driver.defaultJavaOptions": COMPILER_OPTIONS + collector,
        "spark.sql.adaptive.advisoryPartitionSizeInBytes": PARTITION_BYTES,
    }


def for_size(events: int, cores: int) -> dict[str, str]:
    """Return the settings of a local master for a run with so many events."""
    is_large = str(events >= FEW_EVENTS).lower()
    partitions = max(cores, -(-events // EVENTS_PER_PARTITION)) if events >= FEW_EVENTS else 1
    return {
        "spark.sql.shuffle.partitions": str(partitions),
        "spark.sql.adaptive.enabled": is_large,
        "spark.sql.codegen.wholeStage": is_large,
    }
