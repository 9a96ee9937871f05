"""Undo a handler's `SET LOCAL`, which outlives its savepoint, before the next row of the transaction.

PostgreSQL does not list custom settings such as `app.user`, so only RESET ALL reaches every one. The session's own
settings must then be set again. Its custom ones are found by the names that the database's objects read.
Once a handler has changed the session itself, `leftovers.py` ends the batches, and nothing is reset.
"""

from __future__ import annotations

from typing import Final

from roamcast.mss_station.backend.bridge.workers.drivers import Driver

CUSTOM_NAMES: Final = """
SELECT DISTINCT found[1] FROM (
    SELECT concat(qual, with_check) FROM pg_policies
    UNION ALL SELECT concat(prosrc, pg_get_function_sqlbody(oid)) FROM pg_proc WHERE oid >= 16384
    UNION ALL SELECT pg_get_expr(adbin, adrelid) FROM pg_attrdef
    UNION ALL SELECT definition FROM pg_views WHERE schemaname NOT IN ('pg_catalog', 'information_schema')
) AS objects (code), regexp_matches(code, 'current_setting *[(] *''+([^'']+[.][^'']+)''', 'gi') AS found
"""
OWN: Final = """
SELECT 'SET LOCAL ROLE ' || quote_literal(current_setting('role')), 'RESET ALL', 'SELECT ' || string_agg(
    'pg_catalog.set_config(' || quote_literal(name) || ', ' || quote_literal(current_setting(name)) || ', false)', ', ')
FROM (
    SELECT name FROM pg_settings
    WHERE source = 'session'
        AND name NOT IN ('transaction_isolation', 'transaction_read_only', 'transaction_deferrable')
    UNION SELECT name FROM unnest(%s::text[]) AS name WHERE current_setting(name, true) <> ''
) AS own
"""


class SessionSettings:
    """The settings and the role that a session has outside its handlers."""

    def __init__(self, driver: Driver) -> None:
        self._driver = driver
        self._custom: list[str] | None = None
        self._script: tuple[str, str] | None = None

    async def restoration(self) -> tuple[str, str]:
        """Return the statements that restore the role, and the settings. Call it before a batch's first handler."""
        if self._custom is None:
            self._custom = [name for (name,) in await self._driver.fetch(CUSTOM_NAMES)]
        if self._script is None:
            [(role, *settings)] = await self._driver.fetch(OWN, self._custom)
            self._script = role, "; ".join(filter(None, settings))
        return self._script

    def forget(self) -> None:
        """Read them again when they are next needed. That costs as much as several rows."""
        self._script = None
