"""The settings that make the audit cheaper on a Spark session that it starts itself."""

from __future__ import annotations

import re

CONSTRAINTS = "spark.sql.constraintPropagation.enabled"
"""Off in every session while the audit runs. Its planning time grows steeply with the columns per station, and it makes
Spark's optimiser fail on one step."""

EVERYWHERE = {
    "spark.sql.maxConcurrentOutputFileWriters": "32",  # events are split by kind without a sort
    CONSTRAINTS: "false",
    "spark.sql.adaptive.maxShuffledHashJoinLocalMapThreshold": "64m",  # small partitions are joined without a sort
    "spark.sql.limit.initialNumPartitions": "1000",  # a check usually finds nothing, so it reads everything anyway
    "spark.sql.windowExec.buffer.in.memory.threshold": str(1 << 17),  # one block of the macro `scan`
}

COMPILER_OPTIONS = (
    "-XX:+IgnoreUnrecognizedVMOptions -XX:MaxInlineLevel=4 -XX:FreqInlineSize=100 -XX:Tier4InvocationThreshold=200000 "
    "-XX:Tier4MinInvocationThreshold=20000 -XX:Tier4CompileThreshold=200000 -XX:Tier4BackEdgeThreshold=200000"
)
"""Each step generates new code, on which Java's optimising compiler spends a third of the CPU time by default."""

SERIAL_CORES_MAX = 4
"""With so few cores, a parallel garbage collector costs more CPU time than it saves."""

HEAP_MIB_PER_CORE = 512

EVENTS_PER_PARTITION = 625_000
PARTITION_BYTES = "16m"
"""The size to which Spark merges shuffled partitions. As a hash table, one must fit a core's share of the heap."""

FEW_EVENTS = 100_000
"""Below this number, planning and generating code take longer than running it."""

SMALL_ROWS = 10_000
"""A run with fewer events keeps its tables in the driver, unless they have more rows."""


def on_one_machine(configured: str, cores: int, memory_mib: int) -> dict[str, str]:
    """Return the settings for a local master, except those that `configured`, the user's configuration, mentions."""
    settings = {
        "spark.driver.defaultJavaOptions": COMPILER_OPTIONS,
        "spark.sql.adaptive.advisoryPartitionSizeInBytes": PARTITION_BYTES,
    }
    if not re.search(r"-XX:\+Use\w+GC", configured):  # Java refuses a second collector
        collector = "Serial" if cores <= SERIAL_CORES_MAX else "Parallel"
        settings["spark.driver.defaultJavaOptions"] += f" -XX:+Use{collector}GC"
    if not re.search(r"(?i)driver[-._]memory", configured):
        heap_mib = max(2 * HEAP_MIB_PER_CORE, min(cores * HEAP_MIB_PER_CORE, memory_mib // 2))
        settings["spark.driver.memory"] = f"{heap_mib}m"
    return settings


def for_size(events: int, cores: int) -> dict[str, str]:
    """Return the settings of a local master for a run with so many events."""
    is_large = str(events >= FEW_EVENTS).lower()
    partitions = max(cores, -(-events // EVENTS_PER_PARTITION)) if events >= FEW_EVENTS else 1
    return {
        "spark.sql.shuffle.partitions": str(partitions),
        "spark.sql.adaptive.enabled": is_large,
        "spark.sql.codegen.wholeStage": is_large,
        "spark.sql.autoBroadcastJoinThreshold": "-1" if events < SMALL_ROWS else "10m",  # each broadcast is a job
        "spark.sql.leafNodeDefaultParallelism": "1" if events < SMALL_ROWS else str(cores),
    }
