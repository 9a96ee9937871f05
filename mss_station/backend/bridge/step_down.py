"""Pass the schema from an owner that reaches no station to a standby that reaches one.

The two signal by shared advisory locks, which end with their sessions. An owner that reaches no station holds
`OWNER_CUT_OFF`. The standbys then try the stations, and each that reaches one holds `OFFER`. On seeing an offer, the
owner steps down by ending its session.

Both sides apply the same test, a handshake. An owner that passes it stays, even if the station does not admit it,
because no other bridge would be admitted either. So the schema never goes back and forth.
"""

from __future__ import annotations

import math
import threading
import time
from collections.abc import Callable, Sequence
from typing import Any, Final

from roamcast.mh_agent.probe import reaches_station
from roamcast.mss_station.backend.bridge.ownership import LOCK_CLASS, lock_key
from roamcast.mss_station.backend.bridge.progress import Options

OWNER_CUT_OFF: Final = 0x524D4353
OFFER: Final = 0x524D434F
DETACHED_S: Final = 5.0
"""The time for which an owner may be detached before it tests whether it reaches any station."""
PROBE_S: Final = 3.0
"""The time for a handshake, and between two of them."""
PRECEDENCE_S: Final = 3.0
"""The time for which other bridges leave a free schema to one that has made an offer."""
HELD_BY_OTHERS: Final = """
SELECT classid::bigint FROM pg_locks
WHERE locktype = 'advisory' AND granted AND objid = %s::oid AND objsubid = 2 AND pid <> pg_backend_pid()
    AND database = (SELECT oid FROM pg_database WHERE datname = current_database())
"""

Run = Callable[[str, Sequence[Any]], list[tuple[Any, ...]]]
"""Runs a statement for the default schema in the bridge's session, and returns its rows."""


class _Side:
    """A bridge's test of whether it reaches a station, and the lock by which it shows the result."""

    def __init__(self, run: Run, options: Options, lock_class: int) -> None:
        self._run = run
        self._credential = options.credential
        self._key = [lock_class, lock_key(options.database)[1]]
        self._is_signalling = False
        self._results: list[bool] = []
        self._probe_at = 0.0

    def withdraw(self) -> None:
        """Release the lock, and forget the tests so far."""
        self._signal(False)
        self._results = []

    def _signal(self, is_on: bool) -> None:
        if is_on != self._is_signalling:
            self._run(f"SELECT pg_advisory_{'lock' if is_on else 'unlock'}_shared(%s::int, %s::int)", self._key)
            self._is_signalling = is_on

    def _held_by_others(self) -> set[int]:
        return {lock_class for (lock_class,) in self._run(HELD_BY_OTHERS, self._key[1:])}

    def _reaches_station(self) -> bool | None:
        """Return the result of the last test, if any. Tests run in a thread, because the session must not be silent."""
        results = self._results
        if time.monotonic() >= self._probe_at:
            self._probe_at = time.monotonic() + PROBE_S
            state = b"".join(data for (data,) in self._run("SELECT data FROM roamcast.state ORDER BY n", ()))

            def probe() -> None:
                results[:] = [reaches_station(self._credential, state, PROBE_S)]

            threading.Thread(target=probe, name="roamcast-bridge-probe", daemon=True).start()
        return results[0] if results else None


class OwnerSide(_Side):
    """The owner's side."""

    def __init__(self, run: Run, options: Options) -> None:
        super().__init__(run, options, OWNER_CUT_OFF)
        self._attached_at = time.monotonic()

    def must_step_down(self, is_attached: bool) -> bool:
        """Return whether to end the session in favour of a standby."""
        if is_attached:
            self._attached_at = time.monotonic()
            self.withdraw()
        elif time.monotonic() - self._attached_at >= DETACHED_S:
            self._signal(self._reaches_station() is False)
        return self._is_signalling and OFFER in self._held_by_others()


class StandbySide(_Side):
    """A standby's side."""

    def __init__(self, run: Run, options: Options) -> None:
        super().__init__(run, options, OFFER)
        self._free_since = math.inf

    def may_acquire(self) -> bool:
        """Make or withdraw an offer, and return whether to try for the schema."""
        held, now = self._held_by_others(), time.monotonic()
        if OWNER_CUT_OFF in held:
            self._signal(self._reaches_station() is True)
        elif LOCK_CLASS in held:
            self.withdraw()
        self._free_since = math.inf if LOCK_CLASS in held else min(self._free_since, now)
        return self._is_signalling or OFFER not in held or now - self._free_since > PRECEDENCE_S
