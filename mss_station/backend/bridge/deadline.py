"""A connection that gives up a server that hangs.

TCP's timers miss such a server, because its kernel still acknowledges. A plain deadline would also end a handler's slow
statement. So whenever a statement has had no answer for `SILENCE_S`, further connections find out which it is.
"""

from __future__ import annotations

import selectors
import time
from collections.abc import Callable, Sequence
from contextlib import closing, suppress
from typing import Any, Final, TypeVar

import psycopg
from psycopg.abc import PQGen
from psycopg.errors import ConnectionTimeout
from psycopg.pq import TransactionStatus

SILENCE_S: Final = 5.0
RESUMED_S: Final = 0.1
"""psycopg resumes an exchange this often, even if the socket is not ready."""
POOLED_SILENCE_S: Final = 120.0
"""A pooler whose sessions are all busy looks like a server that hangs. PgBouncer lets a client wait this long."""
IDENTITY: Final = "SELECT pg_backend_pid(), extract(epoch FROM pg_postmaster_start_time())"
IS_WORKING: Final = "SELECT FROM pg_stat_activity WHERE pid = %s AND wait_event_type IS DISTINCT FROM 'Client'"
TIMELINE: Final = "SELECT left(pg_walfile_name(pg_current_wal_lsn()), 8)"

Address = dict[str, Any]
"""The parameters of libpq for one server."""
_Result = TypeVar("_Result")


class NoAnswer(psycopg.OperationalError):
    """The connection was given up and is closed. The outcome of its last statement is unknown."""


class WatchedConnection(psycopg.Connection[tuple[Any, ...]]):
    """A connection whose statements raise NoAnswer: after `SILENCE_S`, or after `watch` only if the server hangs."""

    _is_hung: Callable[[float], bool] | None = None

    def watch(self, address: Address, others: Sequence[Address], on_hung: Callable[[], None]) -> None:
        """Allow statements of any length while the server at `address` works on them. Raises psycopg.Error."""
        [(pid, started)] = self.execute(IDENTITY)
        session = pid if pid == self.info.backend_pid else None  # a pooler makes up the one in the handshake

        def is_hung(silent_s: float) -> bool:
            try:
                with _open(address) as probe:
                    [(_, started_now)] = probe.execute(IDENTITY)
                    if started_now == started and not _is_superseded(probe, others):
                        return session is not None and not probe.execute(IS_WORKING, [session]).rowcount
            except (ConnectionTimeout, NoAnswer):
                if session is None and silent_s < POOLED_SILENCE_S:
                    return False
            except psycopg.Error:  # a refusal is an answer, for example at max_connections
                return False
            on_hung()
            return True

        self._is_hung = is_hung

    def wait(self, gen: PQGen[_Result], *arguments: Any, **options: Any) -> _Result:
        """Run one of psycopg's exchanges with the server."""
        try:
            return super().wait(self._watched(gen), *arguments, **options)
        except NoAnswer:
            self.pgconn.finish()
            raise

    def _watched(self, exchange: PQGen[_Result]) -> PQGen[_Result]:
        """Pass on the steps of an exchange. Raises NoAnswer."""
        heard_at = checked_at = time.monotonic()
        is_hung = False
        try:
            wanted = next(exchange)
            while True:
                ready = yield wanted
                now = time.monotonic()
                is_heard = ready and (now - heard_at < RESUMED_S / 2 or self._is_ready(wanted))
                if is_heard or self.pgconn.transaction_status != TransactionStatus.ACTIVE:
                    heard_at, checked_at, is_hung = now, now, False
                elif is_hung and now - checked_at > SILENCE_S / 10:  # the answer may have been on its way
                    raise NoAnswer(f"the server has not answered for {now - heard_at:.0f} s")
                elif now - checked_at > SILENCE_S:
                    is_hung = self._is_hung is None or self._is_hung(now - heard_at)
                    checked_at = time.monotonic()
                wanted = exchange.send(ready)
        except StopIteration as end:
            result: _Result = end.value
            return result

    def _is_ready(self, events: int) -> bool:
        """Ask the system, because the binary package of psycopg 3.2 reports readiness after every interval."""
        with selectors.DefaultSelector() as selector:
            selector.register(self.pgconn.socket, events)
            return bool(selector.select(0))


def _open(address: Address) -> closing[WatchedConnection]:
    return closing(WatchedConnection.connect(autocommit=True, **address))


def _is_superseded(probe: WatchedConnection, others: Sequence[Address]) -> bool:
    """Return whether another server was promoted. Its former primary may answer, and yet never finish a commit."""
    for address in others:
        with suppress(psycopg.Error), _open(address) as other:
            if other.execute(TIMELINE).fetchall() > probe.execute(TIMELINE).fetchall():
                return True
    return False
