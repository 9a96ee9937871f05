"""Split large frames between stations into fragments, and reassemble them.

ZeroMQ shows a message only when all of it has arrived. A frame of 1 MiB takes 33 s at 256 kbit/s, during which its
sender would look dead. Fragments make the progress visible.
"""

from __future__ import annotations

from collections.abc import Iterator
from itertools import pairwise
from typing import Final

from roamcast.middleware.station_frames import Fragment

FRAGMENT_BYTES: Final = 32 << 10
"""One second at 256 kbit/s. Frames up to this size travel whole."""
FIRST_FRAGMENT_BYTES: Final = 1 << 10
"""The first fragment is short, so that the receiver learns early that a frame is coming."""


def split(data: bytes) -> Iterator[Fragment]:
    """Yield the fragments of an encoded frame, in order."""
    cuts = (0, *range(FIRST_FRAGMENT_BYTES, len(data), FRAGMENT_BYTES), len(data))
    for start, end in pairwise(cuts):
        yield Fragment(len(data), start, data[start:end])


class Reassembly:
    """The frame that is arriving from one peer."""

    def __init__(self) -> None:
        self._connection: object = None
        self._size = 0
        self._data = bytearray()

    def add(self, connection: object, fragment: Fragment) -> bytes | None:
        """Return the encoded frame if `fragment` completes it.

        A fragment that does not continue the current frame on the same connection is dropped. Its frame is then lost,
        and the protocol that sent it retransmits.
        """
        if fragment.offset == 0:
            self._connection = connection
            self._size = fragment.size
            self._data.clear()
        expected = (self._connection, self._size, len(self._data))
        end = fragment.offset + len(fragment.data)
        if (connection, fragment.size, fragment.offset) != expected or end > self._size:
            return None
        self._data += fragment.data
        if end < self._size:
            return None
        data = bytes(self._data)
        self._data.clear()
        return data
