"""Put a connection of psycopg under a watchdog, with a probe that logs in to the server.

A plain deadline would also end a slow statement. The probe asks the server whether it still works on the statement.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from contextlib import closing, contextmanager, nullcontext, suppress
from typing import Any, Final, Self, cast

import psycopg
from psycopg.errors import ConnectionTimeout
from psycopg.pq import TransactionStatus

from roamcast.mss_station.backend.bridge.watchdog import SILENCE_S, Silence, Watchdog

POOLED_SILENCE_S: Final = 120.0
"""A pooler whose sessions are all busy looks like a server that hangs. PgBouncer lets a client wait this long."""
IDENTITY: Final = "SELECT pg_backend_pid(), extract(epoch FROM pg_postmaster_start_time())"
IS_WORKING: Final = "SELECT FROM pg_stat_activity WHERE pid = %s AND wait_event_type IS DISTINCT FROM 'Client'"
WAS_ACTIVE: Final = """
SELECT FROM pg_stat_activity WHERE pid = %s AND (state = 'active' OR state_change > now() - make_interval(secs => %s))
"""
TIMELINE: Final = "SELECT left(pg_walfile_name(pg_current_wal_lsn()), 8)"

Address = dict[str, Any]
"""The parameters of libpq for one server."""


class NoAnswer(psycopg.OperationalError):
    """The connection was given up and is closed. The outcome of its last statement is unknown."""


class ReportingConnection(psycopg.Connection[tuple[Any, ...]]):
    """A connection that tells its watchdog when it expects an answer, and raises NoAnswer if the server hangs."""

    watchdog: Watchdog

    @classmethod
    def open(cls, address: Address) -> Self:
        """Connect in autocommit mode, with `SILENCE_S` as the limit for each answer. Raises psycopg.Error."""
        connection = cls.connect(autocommit=True, cursor_factory=_ReportingCursor, **address)
        try:
            connection.watchdog = Watchdog(connection.fileno(), SILENCE_S)
        except (OSError, RuntimeError) as error:  # no descriptor or thread is left
            psycopg.Connection.close(connection)
            raise psycopg.OperationalError(f"the connection cannot be watched: {error}") from None
        return connection

    @contextmanager
    def expecting_answer(self) -> Iterator[None]:
        """Run a block that waits for the server. Raises NoAnswer."""
        try:
            with self.watchdog.phase(expects_answer=True):
                yield
        except psycopg.OperationalError:
            if self.watchdog.hang_reason is None:
                raise
            self.close()
            raise NoAnswer(self.watchdog.hang_reason) from None

    @contextmanager
    def transaction(self, *arguments: Any, **options: Any) -> Iterator[psycopg.Transaction]:
        """Run a transaction block, whose start and end expect an answer."""
        block = super().transaction(*arguments, **options)
        with self.expecting_answer(), block as transaction, self.watchdog.phase(expects_answer=False):
            yield transaction

    def commit(self) -> None:
        """Commit the open transaction."""
        with self.expecting_answer():
            super().commit()

    def close(self) -> None:
        """End the connection and its watchdog."""
        self.watchdog.close()
        super().close()

    def __exit__(self, *error: Any) -> None:
        with closing(self), self.expecting_answer():  # psycopg does not call `close` on a broken connection
            super().__exit__(*error)


class _ReportingCursor(psycopg.Cursor[Any]):
    def execute(self, *arguments: Any, **options: Any) -> Self:
        with cast(ReportingConnection, self.connection).expecting_answer():
            return super().execute(*arguments, **options)

    def executemany(self, query: Any, params_seq: Any, **options: Any) -> None:
        is_complete = isinstance(params_seq, list | tuple)  # the server may have to wait for an iterator
        with cast(ReportingConnection, self.connection).expecting_answer() if is_complete else nullcontext():
            super().executemany(query, params_seq, **options)


def session_probe(
    connection: ReportingConnection, address: Address, others: Sequence[Address], on_hung: Callable[[], None]
) -> Callable[[Silence], bool]:
    """Return a probe that allows a statement any time while the server works on it. Raises psycopg.Error.

    `on_hung` is called if the whole server at `address` is at fault, and not just this session.
    """
    [(pid, started)] = connection.execute(IDENTITY)
    is_pooled = pid != connection.info.backend_pid  # a pooler makes up the one in the handshake

    def is_hung(silence: Silence) -> bool:
        if connection.info.transaction_status != TransactionStatus.ACTIVE:
            return False
        try:
            with ReportingConnection.open(address) as probe:
                [(_, started_now)] = probe.execute(IDENTITY)
                if started_now == started and not _is_superseded(probe, others):
                    return not is_pooled and _is_statement_lost(probe, pid, silence)
        except ConnectionTimeout, NoAnswer:
            if is_pooled and silence.seconds < POOLED_SILENCE_S:
                return False
        except psycopg.Error:  # a refusal is an answer, for example at max_connections
            return False
        on_hung()
        return True

    return is_hung


def _is_statement_lost(probe: ReportingConnection, pid: int, silence: Silence) -> bool:
    """Return whether the client waits for a session that has ended, or that itself waits for the client."""
    if not silence.expects_answer or probe.execute(IS_WORKING, [pid]).rowcount:
        return False
    return not (silence.may_be_transfer and probe.execute(WAS_ACTIVE, [pid, silence.seconds]).rowcount)


def _is_superseded(probe: ReportingConnection, others: Sequence[Address]) -> bool:
    """Return whether another server was promoted. Its former primary may answer, and yet never finish a commit."""
    for address in others:
        with suppress(psycopg.Error), ReportingConnection.open(address) as other:
            if other.execute(TIMELINE).fetchall() > probe.execute(TIMELINE).fetchall():
                return True
    return False
