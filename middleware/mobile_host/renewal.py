"""Decide when an agent asks its application for a new pass: rule 5 of "Logins that expire" in the host link.

A call is due at half of the pass's lifetime, and while the stations refuse the pass. The agent cannot verify a pass, so
a call that returns one may still have been useless. Every call is therefore followed by a pause, which doubles until a
pass with a later end has lasted to its middle, or a host that had a session lapses.
"""

from __future__ import annotations

import random
from typing import Final

from roamcast.middleware.mobile_host.liveness import NEVER
from roamcast.middleware.model.settings import MS, SECOND

PAUSE_FIRST: Final = 500 * MS
PAUSE_MAX: Final = 60 * SECOND
PAUSE_SIGNED_OUT: Final = 600 * SECOND
"""The pause after the application has asked for a sign-in. Each pause is between half of its constant and all of it."""


class RenewalSchedule:
    """The time of the next call. `now` is in monotonic microseconds, and the times of a pass are in Unix seconds."""

    def __init__(self, rng: random.Random) -> None:
        self.is_sign_in_required = False
        self._rng = rng
        self._middle = NEVER
        self._until = 0
        self._pause_end = 0
        self._calls = 0
        """The calls since the back-off was last reset."""
        self._is_extended = False
        """Whether the current pass ends later than its predecessor, and no call has followed it."""
        self._was_admitted = False
        """Whether the host has had a session since it last lapsed."""

    def saved_pass(self, issued: int, until: int, now: int, wall: int) -> None:
        """Start with the credential's pass, whose age only the device's clock `wall`, in Unix microseconds, tells."""
        half = _half_lifetime(issued, until)
        self._middle = now + max(0, min(half, issued * SECOND + half - wall))
        self._until = until

    def new_pass(self, issued: int, until: int, now: int) -> None:
        """Adopt a pass that has just arrived."""
        self._middle = now + _half_lifetime(issued, until)
        # A backend with a cached token returns the same end each time, so each lifetime is half of the last one. If
        # that counted as progress, the calls would become ever more frequent.
        self._is_extended = until > max(self._until, issued)
        self._until = until
        if self.is_sign_in_required:  # the long pause would outlast a short pass
            self.is_sign_in_required = False
            self._pause_end = min(self._pause_end, now + PAUSE_FIRST)

    def no_pass(self) -> None:
        """Stop renewing ahead of time, because the backend issues no passes any more."""
        self._middle = NEVER

    def observe(self, is_open: bool, is_lapsed: bool) -> None:
        """Follow the attachment."""
        if is_open:
            self._was_admitted = True
        elif is_lapsed and self._was_admitted:
            # The cached token has now expired, so the backend will fetch another. The host would otherwise stay shut
            # out for the long pause that its useless calls have caused.
            self._was_admitted = False
            if not self.is_sign_in_required:
                self.end_pause()

    def due_at(self, is_lapsed: bool) -> int:
        """Return the time from which the host needs a new pass."""
        return 0 if is_lapsed or self.is_sign_in_required else self._middle

    def next_call(self, is_lapsed: bool) -> int:
        """Return the time of the next call, which may have passed; NEVER if none is planned."""
        return min(NEVER, max(self._pause_end, self.due_at(is_lapsed)))

    def call_started(self, is_lapsed: bool) -> None:
        """Count a call."""
        self._calls = 1 if self._is_extended and not is_lapsed else self._calls + 1
        self._is_extended = False

    def call_ended(self, now: int, needs_sign_in: bool = False) -> None:
        """Begin the pause after a call, whatever its result."""
        self.is_sign_in_required |= needs_sign_in
        doubled = PAUSE_FIRST << min(max(0, self._calls - 1), 16)
        longest = PAUSE_SIGNED_OUT if needs_sign_in else min(doubled, PAUSE_MAX)
        self._pause_end = now + self._rng.randint(longest // 2, longest)

    def end_pause(self) -> None:
        """Reset the back-off, because the cause of the failures may have gone."""
        self._pause_end = self._calls = 0


def _half_lifetime(issued: int, until: int) -> int:
    return max(0, until - issued) * SECOND // 2
