"""The settings that make the audit cheaper on Spark. None of them affects its result.

Unless the user sets its size, a local Spark's heap is `HEAP_MIB_PER_CORE` for each core and at least 1 GiB, but at most
half of the memory.
"""

from __future__ import annotations

import heapq
import re
from collections.abc import Sequence

CONSTRAINTS = "spark.sql.constraintPropagation.enabled"
"""Off while the audit runs, because its planning time grows steeply with the columns per station."""

HASH_JOIN_BYTES = "spark.sql.adaptive.maxShuffledHashJoinLocalMapThreshold"
"""Partitions up to this size are joined without a sort. Spark goes by their compressed size, but the hash table of a
partition of ids is many times as large, and cannot spill to disk. From `MANY_EVENTS` on, every such join sorts."""

AT_START = {
    "spark.sql.artifact.isolation.enabled": "false",  # with it, the driver and the tasks each compile the same code
}

EVERYWHERE = {
    "spark.sql.maxConcurrentOutputFileWriters": "32",  # events are split by kind without a sort
    CONSTRAINTS: "false",
    "spark.sql.limit.initialNumPartitions": "1000",  # a check usually finds nothing, so it reads everything anyway
    "spark.sql.windowExec.buffer.in.memory.threshold": str(1 << 17),  # one block of the macro `scan`
}

WITHOUT_UI = {
    "spark.ui.enabled": "false",
    "spark.sql.ui.explainMode": "simple",
    "spark.sql.maxPlanStringLength": "1024",
    "spark.sql.ui.retainedExecutions": "20",
}

JAVA_OPTIONS = (
    "-XX:+IgnoreUnrecognizedVMOptions -XX:ReservedCodeCacheSize=256m -XX:NewSize=300m -XX:MetaspaceSize=400m "
    "-XX:+UseTransparentHugePages -XX:-DontCompileHugeMethods -XX:+ExitOnOutOfMemoryError"
)
"""With the default sizes, Java discards compiled code, and often collects the whole heap while it loads classes. It
also interprets large methods, such as those that Spark generates for a column per station. If one of Spark's own
threads runs out of memory and Java continues, the jobs can wait for that thread for ever."""

QUICK_COMPILER = "-XX:TieredStopAtLevel=1"
"""For a short run, much of which goes into loading and compiling Spark's own classes."""

OPTIMISING_COMPILER = (
    "-XX:MaxInlineLevel=4 -XX:FreqInlineSize=100 -XX:Tier4InvocationThreshold=200000 "
    "-XX:Tier4MinInvocationThreshold=20000 -XX:Tier4CompileThreshold=200000 -XX:Tier4BackEdgeThreshold=200000"
)
"""Each step generates new code, on which Java's optimising compiler spends a third of the CPU time by default."""

MANY_EVENTS = 3_000_000
"""From this number on, the optimising compiler pays, and one machine stores its tables as Parquet, not in the heap."""

SERIAL_CORES_MAX = 4
"""With so few cores, a parallel garbage collector costs more CPU time than it saves."""

HEAP_MIB_PER_CORE = 512
"""Spark also refuses to start with much less."""

DRIVER_MIB = 768
"""The memory that the JVM needs beside its heap, together with the audit's own process."""

WORKER_MIB = 256
"""The memory that the Python worker of one task needs."""

EVENTS_PER_PARTITION = 625_000
PARTITION_BYTES = "16m"
"""The size to which Spark merges shuffled partitions. One should fit a core's share of the heap."""

FEW_EVENTS = 100_000
"""Below this number, planning and generating code take longer than running it."""

SMALL_ROWS = 10_000
"""A night with fewer events is small: Spark interprets its queries, and the driver fetches results of up to so many
rows without a Python task. On any night, the driver passes so many rows of its own to the JVM directly."""

TASK_BYTES = (1 << 20, 32 << 20)
"""The least and the most that a task decodes, where the files allow."""

OPEN_BYTES = 4 << 10
"""Opening a file costs as much as decoding so many bytes."""

CLUSTER_CORES_MIN = 16
"""The number of cores to plan for if executors may still be starting, or the platform does not tell."""


def on_one_machine(configured: str, cores: int, memory_mib: int, events: int | None = None) -> dict[str, str]:
    """Return the settings for a local master, except those that `configured`, the user's configuration, mentions."""
    is_short = events is not None and events < MANY_EVENTS
    settings = {
        "spark.driver.defaultJavaOptions": f"{JAVA_OPTIONS} {QUICK_COMPILER if is_short else OPTIMISING_COMPILER}",
        "spark.sql.adaptive.advisoryPartitionSizeInBytes": PARTITION_BYTES,
    }
    if is_short and "spark.buffer.pageSize" not in configured:
        settings["spark.buffer.pageSize"] = "1m"  # every sort and aggregation begins by clearing a page
    if "spark.ui.enabled" not in configured:
        settings |= WITHOUT_UI
    heap_mib = max(HEAP_MIB_PER_CORE, min(max(2, cores) * HEAP_MIB_PER_CORE, memory_mib // 2))
    workers = max(1, (memory_mib - heap_mib - DRIVER_MIB) // WORKER_MIB)
    if workers < cores and "ActiveProcessorCount" not in configured:
        cores = workers  # a container often limits the memory, but shows all cores of a large machine
        settings["spark.driver.defaultJavaOptions"] += f" -XX:ActiveProcessorCount={cores}"
    if not re.search(r"-XX:\+Use\w+GC", configured):  # Java refuses a second collector
        collector = "Serial" if cores <= SERIAL_CORES_MAX else "Parallel"
        settings["spark.driver.defaultJavaOptions"] += f" -XX:+Use{collector}GC"
    if not re.search(r"(?i)driver[-._]memory", configured):
        settings["spark.driver.memory"] = f"{heap_mib}m"
    return settings


def partitions(events: int, cores: int) -> dict[str, str]:
    """Return the only setting for a run with so many events that is harmless to other users of a session."""
    count = max(cores, -(-events // EVENTS_PER_PARTITION)) if events >= FEW_EVENTS else 1
    return {"spark.sql.shuffle.partitions": str(count)}


def for_size(events: int, cores: int) -> dict[str, str]:
    """Return the settings of a private session for a run with so many events."""
    is_large, is_small = str(events >= FEW_EVENTS).lower(), events < SMALL_ROWS
    return partitions(events, cores) | {
        "spark.sql.adaptive.enabled": is_large,
        "spark.sql.codegen.wholeStage": is_large,
        "spark.sql.codegen.factoryMode": "NO_CODEGEN" if is_small else "FALLBACK",  # it breaks `catalog.listTables`
        "spark.sql.autoBroadcastJoinThreshold": "-1" if is_small else "10m",  # each broadcast is a job
        HASH_JOIN_BYTES: "64m" if events < MANY_EVENTS else "0",
        "spark.sql.leafNodeDefaultParallelism": "1",  # of the tables from `put`
        "spark.sql.files.minPartitionNum": str(1 if is_small else cores),
        "spark.sql.execution.arrow.maxBytesPerBatch": str((1 << 31) - 1),  # any other limit is checked for each row
    }


def files_per_task(sizes: Sequence[int], cores: int) -> list[list[int]]:
    """Divide files among tasks with about equal bytes, and return the indices of each task's files."""
    least, most = TASK_BYTES
    total = sum(sizes) + OPEN_BYTES * len(sizes)
    rounds = -(-total // (most * cores))
    tasks: list[list[int]] = [[] for _ in range(max(1, min(len(sizes), total // least, rounds * cores)))]
    loads = [(0, task) for task in range(len(tasks))]
    for index in sorted(range(len(sizes)), key=lambda index: -sizes[index]):
        load, task = loads[0]
        tasks[task].append(index)
        heapq.heapreplace(loads, (load + sizes[index] + OPEN_BYTES, task))
    return [sorted(files) for files in tasks]
