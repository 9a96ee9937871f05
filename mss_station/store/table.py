"""Verified access to one table. Every row has a checksum, and the table `row_count` reveals a row that has vanished.

`Table` verifies a row when it reads it, and also before it replaces or deletes it. Otherwise a write could destroy
the evidence: a flipped bit turns the key of host 4 into 5, the row of host 5 is written over it, and host 4 is gone.
"""

from __future__ import annotations

import struct
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import closing, suppress
from operator import concat, itemgetter, lt
from typing import Any, Final

from roamcast.middleware.errors import InvariantError
from roamcast.mss_station.store import older_checksums
from roamcast.mss_station.store.checksums import INTEGER, Corrupt, RowChecksum, Values
from roamcast.mss_station.store.columns import message_id
from roamcast.mss_station.store.locks import Connection
from roamcast.mss_station.store.schema import column_types, primary_key

ITEM_LENGTH: Final = "length(item)"
"""Stands for a payload in its row, so that a header is verified without reading the payload."""
ROWS_PER_FETCH: Final = 64


class Table:
    """A table of schema.sql. A *row* is a tuple with the values of `columns`, which begin with the primary key.

    Methods that write run inside the caller's transaction. A `clause` is a WHERE clause, or empty.

    Raises:
        sqlite3.Error: A statement failed.
        ValueError: The table is corrupt.
    """

    def __init__(
        self,
        name: str,
        columns: str = "",
        *,
        is_counted: bool = True,
        has_older_rows: bool = False,
        checksum: str = "checksum",
        excerpt: Table | None = None,
    ) -> None:
        """Describe the table `name`.

        Args:
            name: The name in schema.sql.
            columns: All columns but `checksum`, if their order differs from the schema's or one is a payload.
            is_counted: Whether `row_count` has the number of rows.
            has_older_rows: Whether the rows from before format 9 remain without a checksum.
            checksum: The column with the checksum.
            excerpt: Some of the same columns with a checksum of their own, which this table writes too.
        """
        types = column_types(name)
        del types["checksum"]
        self.name = name
        self.columns = columns.split(", ") if columns else list(types)
        self.key = primary_key(name)
        self.key_of = itemgetter(slice(len(self.key)))
        self.is_counted = is_counted
        self.has_older_rows = has_older_rows
        self.has_payload = ITEM_LENGTH in self.columns
        self.width = len(self.columns)
        self.selection = ", ".join([*self.columns, checksum])
        self.by_key = "WHERE " + " AND ".join(f"{column} = ?" for column in self.key)
        self._checksum = RowChecksum([types.get(column, INTEGER) for column in self.columns])
        self.checksums = self._checksum.of
        self._stored_checksum = itemgetter(self.width)
        self._get = f"SELECT {self.selection} FROM {name} {self.by_key}"
        self.checksum_columns: list[str] = [checksum, *(excerpt.checksum_columns if excerpt else ())]
        self._excerpt = excerpt and (excerpt, itemgetter(*map(self.columns.index, excerpt.columns)))

        written = [*self.checksum_columns, *self.columns, *["item"] * self.has_payload]
        places = {column: f"?{number}" for number, column in enumerate(written, 1) if column != ITEM_LENGTH}
        self._insert = f"INSERT INTO {name} ({', '.join(places)}) VALUES ({', '.join(places.values())})"
        condition = " AND ".join(f"{column} = {places.pop(column)}" for column in self.key)
        if has_older_rows:  # these stay without a checksum, because they are not in the inventory
            places |= {one: f"CASE WHEN {one} IS NOT NULL THEN {places[one]} END" for one in self.checksum_columns}
        self._update = f"UPDATE {name} SET ({', '.join(places)}) = ({', '.join(places.values())}) WHERE {condition}"

    def verify(self, connection: Connection, found: Sequence[Values]) -> None:
        """Verify results that begin with the columns of `selection`."""
        try:
            if self.checksums(found) == list(map(self._stored_checksum, found)):
                return
        except TypeError, struct.error:
            pass  # the loop finds the row
        for values in found:
            if not self.is_intact(connection, values[: self.width], values[self.width]):
                raise Corrupt(f"{self._describe(values)} of {self.name} is corrupt: its checksum is wrong")

    def _describe(self, row: Values) -> str:
        if self.has_payload and type(key := row[self.columns.index("id")]) is int:
            return f"message {message_id(key)}"
        return f"row {row[0]!r:.200}"

    def is_intact(self, connection: Connection, row: Values, checksum: Any) -> bool:
        """Return whether a row matches its stored checksum."""
        if checksum is None and self.has_older_rows:
            return True
        with suppress(TypeError, struct.error):
            if connection.has_older_format:
                return older_checksums.is_intact(connection, self.name, row, checksum)
            return self.checksums([row]) == [checksum]
        return False

    def pages(self, connection: Connection, query: str, parameters: Values = ()) -> Iterator[list[Values]]:
        """Yield the verified results of a query that begins with the columns of `selection`, a few at a time.

        The query must sort by the primary key. That reveals a row which appears twice, in the place of another.
        """
        keys: list[Values] = []
        with closing(connection.execute(query, parameters)) as cursor:
            while found := cursor.fetchmany(ROWS_PER_FETCH):
                self.verify(connection, found)
                keys = [*keys[-1:], *map(self.key_of, found)]
                if not all(map(lt, keys, keys[1:], strict=False)):
                    raise Corrupt(f"the rows of {self.name} are out of order")
                yield found

    def select(
        self, connection: Connection, clause: str = "", parameters: Values = (), limit: int = -1
    ) -> Iterator[Values]:
        """Yield the rows that `clause` selects, in the order of their keys, from a store of any format."""
        selection = self.selection
        if connection.has_older_format:
            selection = older_checksums.selection(connection, self.name, [*self.columns, "checksum"])
        query = f"SELECT {selection} FROM {self.name} {clause} ORDER BY {', '.join(self.key)} LIMIT {limit:d}"
        for found in self.pages(connection, query, parameters):
            yield from [values[:-1] for values in found]

    def all(self, connection: Connection) -> Iterator[Values]:
        """Yield all rows in the order of their keys, after checking that none is missing."""
        self.check_count(connection)
        return self.select(connection)

    def get(self, connection: Connection, *key: Any) -> Values | None:
        """Return the row with the primary key `key`, or None."""
        found: list[Values] = connection.execute(self._get, key).fetchall()
        if not found:
            return None
        self.verify(connection, found)
        return found[0][:-1]

    def insert(self, connection: Connection, rows: Sequence[Values]) -> None:
        """Add rows with new keys. Here and in the other writes, the payload follows a row that has one."""
        self._add_to_count(connection, self._write(connection, self._insert, rows))

    def update(self, connection: Connection, rows: Sequence[Values]) -> None:
        """Replace rows that the caller has read in this transaction."""
        self._write(connection, self._update, rows)

    def put(self, connection: Connection, rows: Iterable[Values]) -> None:
        """Add or replace rows, whose keys differ from each other."""
        new: list[Values] = []
        known: list[Values] = []
        replaced: list[Values] = []
        for row in rows:
            found = connection.execute(self._get, self.key_of(row)).fetchall()
            (known if found else new).append(row)
            replaced += found
        self.verify(connection, replaced)
        self.update(connection, known)
        self.insert(connection, new)

    def delete(self, connection: Connection, clause: str, parameters: Iterable[Values]) -> int:
        """Delete the rows that `clause` selects with each tuple of `parameters`, and return their number."""
        deleted = 0
        for values in parameters:
            if count := sum(1 for _ in self.select(connection, clause, values)):
                connection.execute(f"DELETE FROM {self.name} {clause}", values)
                deleted += count
        self._add_to_count(connection, -deleted)
        return deleted

    def change(self, connection: Connection, rows: Mapping[Any, Values | None]) -> None:
        """Store the row of each primary key, or delete it if it is None."""
        if deleted := [key for key, row in rows.items() if row is None]:
            self.delete(connection, self.by_key, deleted)
        if len(deleted) < len(rows):
            self.put(connection, filter(None, rows.values()))

    def clear(self, connection: Connection) -> None:
        """Delete all rows."""
        connection.execute(f"DELETE FROM {self.name}")
        self.start_count(connection)

    def start_count(self, connection: Connection) -> None:
        """Take the present number of rows to be the right one."""
        if self.is_counted:
            connection.execute(f"INSERT OR REPLACE INTO row_count SELECT ?, count(*) FROM {self.name}", (self.name,))

    def check_count(self, connection: Connection) -> None:
        """Check that the table has as many rows as were stored."""
        if self.is_counted and not connection.has_older_format:
            query = f"SELECT (SELECT count(*) FROM {self.name}), (SELECT count FROM row_count WHERE name = ?)"
            found, stored = connection.execute(query, (self.name,)).fetchone()
            if found != stored:
                raise Corrupt(f"{self.name} has {found} rows instead of {stored!r}")

    def _write(self, connection: Connection, statement: str, rows: Sequence[Values]) -> int:
        if not rows:
            return 0
        try:
            checksums = [self.checksums(self._checksum.as_stored(rows))]
            if self._excerpt:
                excerpt, extract = self._excerpt
                checksums.append(excerpt.checksums(list(map(extract, rows))))
        except (TypeError, struct.error) as error:  # the caller would take these for damage
            raise InvariantError(f"a value does not fit its column in {self.name}: {error}") from error
        return connection.executemany(statement, map(concat, zip(*checksums, strict=True), rows, strict=True)).rowcount

    def _add_to_count(self, connection: Connection, rows: int) -> None:
        if rows and self.is_counted:
            connection.execute("UPDATE row_count SET count = count + ? WHERE name = ?", (rows, self.name))
