"""Parquet files that a task writes itself. Arrow does that several times faster than either engine."""

from __future__ import annotations

import os
import secrets
from collections import Counter, defaultdict
from collections.abc import Iterable
from contextlib import ExitStack
from pathlib import Path
from typing import Any

import pyarrow as pa
import pyarrow.parquet as pq

PARTITION = "event"
"""The column by which a relation is split into folders. It is constant within each batch."""

ROW_GROUP = 65_536


def write_part(folder: Path, part: int, batches: Iterable[pa.RecordBatch], *, as_deltas: bool = False) -> int:
    """Write batches as one part of the relation in `folder`, and count the rows. A repeated task replaces its part.

    With `as_deltas`, integers are stored as differences instead of being compressed. Most columns of a log are constant
    or rise slowly, so the files are smaller, and both Arrow and DuckDB need less time for them.
    """
    hidden = f".{part}-{secrets.token_hex(4)}"
    writers: dict[Path, pq.ParquetWriter] = {}
    waiting: dict[Path, list[pa.RecordBatch]] = defaultdict(list)
    rows: Counter[Path] = Counter()
    total = 0

    with ExitStack() as files:

        def flush(partition: Path) -> None:
            table = pa.Table.from_batches(waiting.pop(partition))
            if partition not in writers:
                partition.mkdir(parents=True, exist_ok=True)
                options = _delta_options(table.schema) if as_deltas else {"compression": "lz4"}
                writer = pq.ParquetWriter(partition / hidden, table.schema, use_dictionary=False, **options)
                writers[partition] = files.enter_context(writer)
            writers[partition].write_table(table)
            del rows[partition]

        for batch in filter(len, batches):
            partition = folder
            if PARTITION in batch.schema.names:
                partition = folder / f"{PARTITION}={batch.column(PARTITION)[0]}"
                batch = batch.select([name for name in batch.schema.names if name != PARTITION])
            waiting[partition].append(batch)
            rows[partition] += len(batch)
            total += len(batch)
            if rows[partition] >= ROW_GROUP:
                flush(partition)
        for partition in list(waiting):
            flush(partition)

    for partition in writers:
        os.replace(partition / hidden, partition / f"part-{part}.parquet")
    return total


def _delta_options(schema: pa.Schema) -> dict[str, Any]:
    """Return the options of a Parquet writer that stores integers, also those in lists, as differences."""
    columns = [field.name for field in schema if field.type == pa.int64()]
    columns += [f"{field.name}.list.element" for field in schema if field.type == pa.list_(pa.int64())]
    return {"compression": "none", "column_encoding": dict.fromkeys(columns, "DELTA_BINARY_PACKED")}
