"""Codec of the values in the replicated configuration. A value is one CBOR map, decoded as strictly as a frame.

Keys are text, in deterministic order (RFC 8949, section 4.2.1), so each value has exactly one encoding. Validating the
content is left to the caller.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, Final

from cbor2 import dumps

from roamcast.middleware.errors import ensure
from roamcast.transport.limits import INT64_MAX, INT64_MIN, LAN_VALUE_BYTES_MAX, NESTING_MAX
from roamcast.transport.wire.cbor import ARRAY, BYTES, FALSE, MAP, NINT, NULL, TEXT, TRUE, Reader, key_order, read_whole

_SIMPLE: Final = {FALSE: False, TRUE: True, NULL: None}


def encode_map(values: Mapping[str, Any]) -> bytes:
    """Encode a map of integers, text, bytes, booleans, None, and lists and maps of these."""
    data = dumps(_plain(values))
    ensure(len(data) <= LAN_VALUE_BYTES_MAX, f"configuration value of {len(data)} bytes is too large")
    return data


def _plain(value: Any) -> Any:
    """Return `value` with its map keys in deterministic order and its tuples as lists."""
    if isinstance(value, Mapping):
        return {key: _plain(value[key]) for key in sorted(value, key=key_order)}
    return [_plain(each) for each in value] if isinstance(value, list | tuple) else value


def decode_map(data: bytes) -> dict[str, Any]:
    """Decode the result of `encode_map`; arrays become lists. Raises DecodeError."""
    return read_whole(data, LAN_VALUE_BYTES_MAX, lambda reader: _read_map(reader, NESTING_MAX))


def _read_map(reader: Reader, nesting: int) -> dict[str, Any]:
    values: dict[str, Any] = {}
    previous_order = (-1, b"")
    for _ in range(reader.count(LAN_VALUE_BYTES_MAX, MAP)):
        key = reader.text(0, LAN_VALUE_BYTES_MAX)
        if (order := key_order(key)) <= previous_order:
            raise reader.error("map keys duplicated or out of order")
        previous_order = order
        values[key] = _read_value(reader, nesting)
    return values


def _read_value(reader: Reader, nesting: int) -> Any:
    major = reader.data[reader.pos] >> 5
    if major <= NINT:
        return reader.integer(INT64_MIN, INT64_MAX)
    if major == BYTES:
        return reader.octets(0, LAN_VALUE_BYTES_MAX)
    if major == TEXT:
        return reader.text(0, LAN_VALUE_BYTES_MAX)
    if major == ARRAY and nesting:
        return [_read_value(reader, nesting - 1) for _ in range(reader.count(LAN_VALUE_BYTES_MAX))]
    if major == MAP and nesting:
        return _read_map(reader, nesting - 1)
    return _SIMPLE[reader.simple((FALSE, TRUE, NULL))]
