"""Arrival reports as a sender sees them: how it asks, and what it gets back (docs/internals/arrival-reports.md)."""

from __future__ import annotations

import json
from enum import StrEnum
from typing import Final, NamedTuple
from zlib import crc32

ASKING_HEADER: Final = "roamcast-arrival"
"""A direct message with this header asks for a report. Its recipient does not get the header."""
REPORTER: Final = "$arrival"
"""A report is a direct message from this name, which no host can have."""


def tag_of(value: str) -> int:
    """Return the `Report.tag` of the messages whose `ASKING_HEADER` has this value. It is never 0."""
    return crc32(value.encode()) + 1


class Outcome(StrEnum):
    """A reported outcome. Only `DELIVERED` is proof: after any other, the app may still have seen the message.

    The delivery log has the index of a member, so append new ones at the end.
    """

    DELIVERED = "delivered"  # the recipient has acknowledged the message before its expiry
    DISCARDED = "discarded"  # the recipient has expired
    GONE = "gone"  # the recipient has left, or was revoked or erased
    UNKNOWN = "unknown"  # a loss or a restore has destroyed the evidence


class Report(NamedTuple):
    """The outcome of some messages of one sender. Two reports may name the same message, and then the first counts."""

    outcome: Outcome
    incarnation32: int
    """As in the keys of the messages."""
    numbers: tuple[int, ...]
    """Their sequence numbers."""
    tag: int
    """A sender whose state may be restored varies this, to tell its messages from others that had the same numbers."""

    def pack(self) -> bytes:
        """Return the body of the direct message."""
        return json.dumps(self, separators=(",", ":")).encode()

    @classmethod
    def unpack(cls, body: bytes) -> Report:
        """Decode the body of a direct message from `REPORTER`."""
        outcome, incarnation32, numbers, tag = json.loads(body)
        return cls(Outcome(outcome), incarnation32, tuple(numbers), tag)
