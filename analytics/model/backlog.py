"""The backlog: settled log entries that some host has yet to acknowledge. Nights pass it on as Parquet files."""

from __future__ import annotations

import hashlib
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass

import pyarrow as pa
import pyarrow.parquet as pq

FACTS = ("kind", "host", "incarnation", "number", "hlc", "taken_e", "taken_c", "addressee", "size", "message_count")
"""The columns on which stations must agree: those of `order`, and the `count` of its `packed` event or else 1."""

PENDING = pa.schema([(name, pa.int64()) for name in ("host", "incarnation", "id")])
"""Which host awaits which entry. Incarnations are signed, with the same bits as in the logs."""

ROW_GROUP = 131_072


def entries_schema(slots: Sequence[int]) -> pa.Schema:
    """Return the columns of an entry: its facts and expiry, its position and time at each station, and its stamp."""
    names = ("id", "wall", *FACTS, "expires", *(f"{vector}{slot}" for slot in slots for vector in "pwt"))
    return pa.schema([("has_origin", pa.bool_()), *((name, pa.int64()) for name in names)])


@dataclass(frozen=True, slots=True)
class PackedTable:
    """A table as the bytes of a Parquet file. The driver holds it in this form, and tasks unpack it."""

    data: bytes

    @classmethod
    def of(cls, batches: Iterable[pa.RecordBatch], schema: pa.Schema) -> PackedTable:
        """Pack rows. The bytes do not depend on how the rows are divided into batches."""
        sink = pa.BufferOutputStream()
        deltas = {field.name: "DELTA_BINARY_PACKED" for field in schema if field.type == pa.int64()}
        with pq.ParquetWriter(sink, schema, compression="zstd", use_dictionary=False, column_encoding=deltas) as writer:
            waiting = schema.empty_table()
            for batch in batches:
                waiting = pa.concat_tables([waiting, pa.Table.from_batches([batch])])
                while len(waiting) >= ROW_GROUP:
                    writer.write_table(waiting.slice(0, ROW_GROUP).combine_chunks())
                    waiting = waiting.slice(ROW_GROUP)
            if len(waiting):
                writer.write_table(waiting.combine_chunks())
        return cls(sink.getvalue().to_pybytes())

    @property
    def file(self) -> pq.ParquetFile:
        """A reader of the bytes."""
        return pq.ParquetFile(pa.BufferReader(self.data))

    @property
    def digest(self) -> str:
        """The SHA-256 of the bytes, in hexadecimal."""
        return hashlib.sha256(self.data).hexdigest()

    def row_group(self, index: int) -> Iterator[pa.RecordBatch]:
        """Yield the rows of one row group."""
        yield from self.file.read_row_group(index, use_threads=False).to_batches()


@dataclass(frozen=True, slots=True)
class Backlog:
    """The entries, and the hosts that await them."""

    entries: PackedTable
    """As `entries_schema`."""
    pending: PackedTable
    """As `PENDING`."""

    @classmethod
    def empty(cls) -> Backlog:
        """Return a backlog without rows."""
        return cls(PackedTable.of([], entries_schema([])), PackedTable.of([], PENDING))

    @property
    def slots(self) -> list[int]:
        """The stations for which `entries` has columns."""
        return [int(name[1:]) for name in self.entries.file.schema_arrow.names if name.startswith("p")]

    @property
    def has_counts(self) -> bool:
        """Whether `entries` has the column `message_count`, which releases up to 0.6.0 did not write."""
        return "message_count" in self.entries.file.schema_arrow.names
