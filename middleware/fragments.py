"""Split large host-link frames and reassemble them.

ZeroMQ reports a frame only when its last byte has arrived, so a large frame on a slow link looks like a dead link.
Fragments make the progress visible. Their size is fixed: a link can slow down while a whole window is in flight, and
a station can send the same fragments to all receivers of a message.
"""

from __future__ import annotations

from typing import Final

from roamcast.middleware.host_frames import Fragment

FRAGMENT_BYTES: Final = 4_096
"""3.3 s of line time at 10 kbit/s. Framing and encryption add 1.3 %."""


def split(encoded: bytes) -> list[Fragment]:
    """Return the fragments of an encoded frame, in order."""
    total = len(encoded)
    return [Fragment(at, total, encoded[at : at + FRAGMENT_BYTES]) for at in range(0, total, FRAGMENT_BYTES)]


class Reassembly:
    """The partly received frame of one connection."""

    __slots__ = ("_received", "_total")

    def __init__(self) -> None:
        self._received = bytearray()
        self._total = 0

    def add(self, fragment: Fragment) -> bytes | None:
        """Append a fragment. Return the encoded frame once it is complete.

        Raises:
            ValueError: the fragment does not continue the frame. The partial frame is discarded.
        """
        received = self._received
        if not received:
            self._total = fragment.total
        end = fragment.offset + len(fragment.data)
        if fragment.offset != len(received) or fragment.total != self._total or end > self._total:
            expected = f"offset {len(received)} of {self._total}"
            received.clear()
            raise ValueError(f"fragment {fragment.offset}..{end} of {fragment.total} bytes; expected {expected}")
        received += fragment.data
        if end < self._total:
            return None
        encoded = bytes(received)
        received.clear()
        return encoded
