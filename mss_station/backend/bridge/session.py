"""The owner's connection: the agent's store, and the transaction that the tables share with it.

Every call is made under the agent's lock. A statement joins the open transaction, and `sync` commits it together with
the agent's new records. After any failure nothing more is written, so the agent can report nothing more to a station.

Each commit numbers its records after the last one that this session has seen. It therefore fails if another bridge has
written since, or the tables were restored, even if the advisory lock has failed to prevent that.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from typing import Any, Final, cast

import psycopg
from psycopg.errors import Diagnostic
from psycopg.pq import DiagnosticField, ExecStatus, TransactionStatus
from psycopg.pq.abc import PGresult

from roamcast.mss_station.backend.bridge.database import Connection, Database
from roamcast.mss_station.backend.bridge.hang_probe import ReportingConnection

ERASED: Final = "erased"
APPEND: Final = """
INSERT INTO roamcast.state SELECT %(last)s::bigint + 1, %(data)b
WHERE (SELECT coalesce(max(n), 0) FROM roamcast.state) = %(last)s::bigint RETURNING n
"""


class SessionOver(Exception):
    """The session has failed, and the bridge must become the owner anew. The message has no secret."""


class DatabaseSession:
    """A `StateStore` on the connection that holds the lock. `wake` is called after a notification."""

    def __init__(self, connection: Connection, database: Database, wake: Callable[[], None]) -> None:
        self.database = database
        self.failure: str | None = None
        self.is_notified = False
        """Whether a notification has arrived since the last poll."""
        self.has_erased = False
        """Whether `erase` has run since the state was last rewritten."""
        self.descriptor = connection.fileno()
        self._connection = connection
        self._wake = wake
        self._records: list[bytes] = []
        self._last = 0
        self._cursors: dict[str, tuple[psycopg.Cursor[tuple[Any, ...]], str]] = {}
        """A cursor and the text for each query. A cursor keeps its converters while it repeats one statement."""
        self._prepared: dict[str, bytes] = {}
        """The names of the queries of `peek`."""
        self._is_unreplicated = False
        connection.add_notify_handler(self._notified)
        connection.add_notice_handler(self._noticed)
        connection.execute(f'LISTEN "{database.outbox_channel}"')
        connection.autocommit = False

    def _notified(self, notification: psycopg.Notify) -> None:
        self.has_erased |= notification.payload == ERASED
        self.is_notified = True
        self._wake()

    def _noticed(self, notice: Diagnostic) -> None:
        """Note a cancelled wait for a synchronous replica, after which the server only warns and reports success."""
        self._is_unreplicated |= notice.source_function == "SyncRepWaitForLSN"

    @contextmanager
    def guard(self) -> Iterator[None]:
        """Run a block whose failure ends the session. Raises SessionOver in place of a database's errors."""
        if self.failure is not None:
            raise SessionOver(self.failure)
        try:
            yield
        except BaseException as error:
            self.failure = self.failure or self.database.explain(error)
            if isinstance(error, psycopg.Error):
                raise SessionOver(self.failure) from None
            raise

    def run(self, query: str, values: Sequence[Any] | Mapping[str, Any] = ()) -> list[tuple[Any, ...]]:
        """Run a statement in the open transaction, and return its rows. Raises SessionOver."""
        with self.guard():
            if query not in self._cursors:
                self._cursors[query] = self._connection.cursor(binary=True), self.database.sql(query)
            cursor, statement = self._cursors[query]
            cursor.execute(statement, values)
            return cursor.fetchall() if cursor.rownumber is not None else []

    def peek(self, query: str) -> list[bool]:
        """Return which columns of a query's only row are true. It opens no transaction. Raises SessionOver.

        This can run hundreds of times a second, so it calls libpq directly, at a third of a cursor's CPU time.
        """
        pgconn = self._connection.pgconn
        with self.guard(), cast(ReportingConnection, self._connection).expecting_answer():
            if (name := self._prepared.get(query)) is None:
                name = self._prepared[query] = b"roamcast_%d" % len(self._prepared)
                checked(pgconn.prepare(name, self.database.sql(query).encode()))
            result = checked(pgconn.exec_prepared(name, None))
        self._take_notifications()
        return true_columns(result)

    def read_notifications(self) -> None:
        """Read what the server has sent unasked. Raises SessionOver if it has closed the connection."""
        with self.guard():
            self._connection.pgconn.consume_input()
        self._take_notifications()

    def _take_notifications(self) -> None:
        while (notification := self._connection.pgconn.notifies()) is not None:
            self.has_erased |= notification.extra == ERASED.encode()
            self.is_notified = True

    def load(self) -> bytes:
        """Return the agent's state."""
        rows = self.run("SELECT n, data FROM roamcast.state ORDER BY n")
        self._last = rows[-1][0] if rows else 0
        return b"".join(data for _, data in rows)

    def append(self, data: bytes, /) -> None:
        """Keep a record for the next commit."""
        if self.failure is not None:
            raise SessionOver(self.failure)
        self._records.append(data)

    def replace(self, data: bytes, /) -> None:
        """Replace the state, and commit."""
        self._records = [data]
        self._write_records()
        self.run("DELETE FROM roamcast.state WHERE n < %s::bigint", [self._last])
        self.sync()

    def sync(self) -> None:
        """Commit the agent's records and the open transaction, if there are any."""
        with self.guard():
            if self._records:
                self._write_records()
            if self._connection.pgconn.transaction_status != TransactionStatus.IDLE:
                self._connection.commit()
            if self._is_unreplicated:
                raise SessionOver("a commit's wait for the synchronous replica was cancelled")

    def _write_records(self) -> None:
        with self.guard():
            if not self.run(APPEND, {"last": self._last, "data": b"".join(self._records)}):
                raise SessionOver("the state was changed by another bridge, or restored")
        self._last += 1
        self._records = []


def array_text(numbers: Iterable[float | None]) -> str:
    """Return the text of an array. The driver's own conversion is several times slower."""
    return f"{{{','.join(map(str, numbers))}}}".replace("None", "NULL")


def checked(result: PGresult) -> PGresult:
    """Return a result of libpq, or raise its error as psycopg.OperationalError."""
    if result.status not in (ExecStatus.COMMAND_OK, ExecStatus.TUPLES_OK):
        message = result.error_field(DiagnosticField.MESSAGE_PRIMARY) or result.error_message
        raise psycopg.OperationalError(message.decode(errors="replace"))
    return result


def true_columns(result: PGresult) -> list[bool]:
    """Return which columns of a result's first row are true."""
    return [result.get_value(0, column) == b"t" for column in range(result.nfields)]
