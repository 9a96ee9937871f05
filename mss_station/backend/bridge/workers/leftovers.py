"""Find what a row may leave for the next one and `settings.py` cannot undo, so that they share no transaction.

Only the end of a transaction tells a local custom setting from the session's, drops a temporary table, or resets the
constraints' modes. PostgreSQL reports none of this, so the worker reads the SQL. A false match costs only speed.
"""

from __future__ import annotations

import logging
import re
import time
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Final

from roamcast.mss_station.backend.bridge.workers.drivers import Driver
from roamcast.mss_station.backend.bridge.workers.errors import BROKEN

LASTING: Final = re.compile(
    r"""
      (?: ^ | [;$] | \*/ | --.{0,200}\n | (?: \( | \bexecute ) \s* ' | \b (?: begin | then | else | loop ) \b )
      \s* (?: re )? set \s+ (?! \s | transaction \s | local \s+ (?! \s | session ) )
    | \b set_config "? \s* \( (?! (?: [^()] | \( [^()]* \) )* , \s* true \s* \) )
    | \b temp (?: orary )? \s+ table \b | \b on \s+ commit \s+ (?: drop | delete ) \b
    """,
    re.VERBOSE,
)
"""In lower-case SQL: a SET or set_config that is not plainly local, SET CONSTRAINTS, or a temporary table."""
FUNCTIONS: Final = """
SELECT proname::text, code FROM pg_proc, lower(concat(prosrc, pg_get_function_sqlbody(oid))) AS code
WHERE oid >= 16384 AND code ~ 'set|temp'
    AND NOT EXISTS (SELECT FROM pg_depend WHERE classid = 'pg_proc'::regclass AND objid = oid AND deptype = 'e')
"""
DEFERRED_TRIGGERS: Final = "SELECT conname::text FROM pg_constraint WHERE contype = 't' AND condeferrable LIMIT 1"
CATALOG_S: Final = 60.0
CHECK_CONSTRAINTS: Final = "set constraints all immediate -- for a row that is alone"
"""The worker's own statement at the end of a suspect's handler."""

_log = logging.getLogger("roamcast.bridge.worker")


class Leftovers:
    """The known side effects of one connection's handlers, and of the functions that they might call."""

    def __init__(self, driver: Driver) -> None:
        self.forbids_batches = False
        self.may_erase = False
        """Whether a handler may have deleted another row of its batch."""
        self._is_watching = False
        self._driver = driver
        self._next_reading = float("-inf")

    @contextmanager
    def watching(self) -> Iterator[None]:
        """Take the block's statements for a handler's."""
        self._is_watching = True
        try:
            yield
        finally:
            self._is_watching = False

    def before_statement(self, statement: object = "") -> None:
        """Refuse a handler's statement that would commit by itself, and otherwise note it."""
        if self._is_watching and not self._driver.is_in_transaction():
            raise RuntimeError(BROKEN)
        self.note(statement)

    def note(self, statement: object) -> None:
        """Learn from a statement, if it is a handler's."""
        if not self._is_watching or self.forbids_batches or not statement:
            return
        code = (statement.decode(errors="replace") if isinstance(statement, bytes) else str(statement)).lower()
        self.may_erase |= "erase" in code
        if ("set" in code or "temp" in code) and code != CHECK_CONSTRAINTS and LASTING.search(code):
            self.forbid_batches("a handler changes the session, the constraints' modes or a temporary table")

    async def read_catalog(self) -> None:
        """Look at the code that runs inside the server, unless that was done recently."""
        if self.forbids_batches or time.monotonic() < self._next_reading:
            return
        self._next_reading = time.monotonic() + CATALOG_S
        for (name,) in await self._driver.fetch(DEFERRED_TRIGGERS):
            self.forbid_batches(f"the deferrable trigger {name!r} must see the settings of its own row")
        for name, code in await self._driver.fetch(FUNCTIONS):
            if LASTING.search(code):
                self.forbid_batches(f"{name!r} changes the session, the constraints' modes or a temporary table")

    def forbid_batches(self, reason: str) -> None:
        """Give each further row of this connection its own transaction."""
        if not self.forbids_batches:
            _log.info("batches_off: %s", reason)
        self.forbids_batches = True
