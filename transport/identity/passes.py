"""The format of a pass: a station's signed statement that a host's key may attach until a certain time."""

from __future__ import annotations

import struct
from typing import Final, NamedTuple

HEAD: Final = struct.Struct(">HQQ")


class Terms(NamedTuple):
    """The head of a pass. The times are Unix seconds on the clock of the stations."""

    slot: int
    """The slot of the station that has signed it."""
    issued: int
    until: int


def terms_of(login: bytes) -> Terms:
    """Return what a pass of `PASS_BYTES` says. Its signature is not checked."""
    return Terms(*HEAD.unpack_from(login))
