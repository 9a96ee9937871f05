"""The entries `holds/<host number>`, each of which makes one host's messages wait for some seconds.

A hold has a length and no end time, so that no two clocks must agree. Its field `at` makes a renewal a new value.
"""

from __future__ import annotations

import re
from dataclasses import dataclass
from typing import Final

from roamcast.mss_station.config.schema import HOLDS, read_map
from roamcast.mss_station.errors import SchemaError
from roamcast.transport.wire.config_value import encode_map

SECONDS_MAX: Final = 300


@dataclass(frozen=True, slots=True)
class HoldChanged:
    """The hold on the host `number` was set, renewed or deleted."""

    number: int


def hold_key(number: int) -> str:
    """Return the key of the hold on a host."""
    return f"{HOLDS}{number}"


def held_number(key: str) -> int:
    """Return the host number in the key of a hold. Raises SchemaError."""
    if not re.fullmatch(r"[1-9][0-9]{0,18}", number := key.removeprefix(HOLDS)):
        raise SchemaError(f"{key!r} must be {HOLDS}<host number>")
    return int(number)


def hold_value(seconds: int, wall: int) -> bytes:
    """Encode a hold that is written at the UTC time `wall`. Raises SchemaError."""
    return encode_map({"seconds": _checked("a hold", seconds), "at": wall})


def read_hold(key: str, value: bytes) -> int:
    """Return the length of a hold in seconds. Raises SchemaError."""
    return _checked(key, read_map(key, value).get("seconds"))


def _checked(subject: str, seconds: object) -> int:
    if type(seconds) is not int or not 1 <= seconds <= SECONDS_MAX:
        raise SchemaError(f"{subject}: seconds must be an integer from 1 to {SECONDS_MAX}")
    return seconds
