"""The Parquet files of published tables, which Spark's tasks write if they can, and otherwise the driver."""

from __future__ import annotations

import secrets
from collections.abc import Callable, Iterable, Iterator
from functools import partial
from itertools import chain
from pathlib import Path

import pyarrow as pa
import pyarrow.parquet as pq

from roamcast.analytics.engines.interface import Cluster
from roamcast.analytics.engines.workspace import Workspace
from roamcast.analytics.storage.directory import SharedDirectory
from roamcast.analytics.storage.interface import Create, Output, Remote, SharedFolder

ROW_GROUP = 131_072

_UNREACHED = "unreached"


def part_name(index: int) -> str:
    """Return the name of a file in a folder of parts."""
    return f"part-{index:05}.parquet"


def file_or_parts(path: str, parts: int) -> list[str]:
    """Return the names of a table's files. One part is the file `path`, and several are a folder of that name."""
    return [path] if parts == 1 else [f"{path}/{part_name(index)}" for index in range(parts)]


def read_table(output: Output, path: str) -> Iterator[pq.ParquetFile]:
    """Yield the files that `file_or_parts` has named, each open until the next. Raises as `Output.open` does."""
    for name in [f"{path}/{part}" for part in output.files_in(path)] or [path]:
        with output.open(name) as file:
            yield pq.ParquetFile(file)


def row_groups(batches: Iterable[pa.RecordBatch]) -> Iterator[pa.Table]:
    """Collect batches into tables of about `ROW_GROUP` rows."""
    waiting: list[pa.RecordBatch] = []
    for batch in filter(len, batches):
        waiting.append(batch)
        if sum(map(len, waiting)) >= ROW_GROUP:
            yield pa.Table.from_batches(waiting)
            waiting = []
    if waiting:
        yield pa.Table.from_batches(waiting)


def write_table(create: Create, path: str, groups: Iterable[pa.Table], schema: pa.Schema) -> None:
    """Write row groups as one file."""
    with create(path) as file, pq.ParquetWriter(file, schema, compression="zstd", use_dictionary=False) as writer:
        for table in groups:
            writer.write_table(table)


def written_by_tasks(
    create: Create, workspace: Workspace, step: str, schema: pa.Schema, names: Callable[[int], list[str]] | str
) -> bool:
    """Let each task write its rows of a `query` step.

    `names` returns the paths for a number of parts, or it is the `path` of `file_or_parts`. In a directory, readers
    expect that path to be one file, so the driver joins the parts.

    Returns:
        False if the driver must write the table, because the engine has no tasks or they cannot write to the output.
    """
    if not (isinstance(workspace.engine, Cluster) and isinstance(create, SharedFolder) and create.is_reachable):
        return False
    parts = workspace.in_tasks(step, schema, partial(_write_part, create.remote(), schema))
    if _UNREACHED in parts:
        workspace.progress("Spark's workers cannot write to the output, so the driver does")
        create.is_reachable = False
        return False
    if isinstance(names, str):
        if isinstance(create, SharedDirectory) and len(parts) > 1:
            write_table(create, names, _row_groups_of(create.incoming / part for part in parts), schema)
            return True
        names = partial(file_or_parts, names)
    if parts:
        create.adopt(dict(zip(parts, names(len(parts)), strict=True)))
    else:
        write_table(create, names(1)[0], [], schema)
    return True


def _row_groups_of(paths: Iterable[Path]) -> Iterator[pa.Table]:
    for path in paths:
        with pq.ParquetFile(path) as file:
            yield from map(file.read_row_group, range(file.num_row_groups))


def _write_part(remote: Remote, schema: pa.Schema, batches: Iterable[pa.RecordBatch]) -> str | None:
    """Write a task's rows, if it has any, under a name that no other attempt has."""
    groups = row_groups(batches)
    if (first := next(groups, None)) is None:
        return None
    name = secrets.token_hex(8)
    if not remote.can_create(name):
        return _UNREACHED
    write_table(remote.create, name, chain([first], groups), schema)
    return name
