"""Declarative frame layouts, from which both encoder and decoder follow.

A frame is a CBOR array: its kind number, the fields of its dataclass in order, then up to eight elements of a newer
minor version, which are skipped. Fields that a minor version has added are omitted while they and all later ones have
their default values, so the frame is then the same as in the older version.

- A `Field` describes one value: its type and limits.
- A `Layout` describes one frame.
- A `LinkSchema` is the table of all frames that may travel in one direction on a connection.

A *plain* value consists only of types that cbor2 encodes directly: integers, strings, bytes, lists and the like.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass, fields
from typing import Any, cast

from cbor2 import dumps

from roamcast.middleware.errors import InvariantError, ensure
from roamcast.middleware.model.host_frames import PROTOCOL_VERSION
from roamcast.transport import limits
from roamcast.transport.errors import DecodeError, OtherVersion, UnknownKind
from roamcast.transport.wire.cbor import FALSE, NULL, TRUE, TRUNCATED, Reader, read_whole


def _identity(value: Any) -> Any:
    return value


@dataclass(frozen=True, slots=True)
class Field:
    """The codec of one value."""

    read: Callable[[Reader], Any]
    """Reads and validates the value."""
    plain: Callable[[Any], Any] = _identity
    """Converts the value to its plain form, for the encoder."""


def integer(minimum: int, maximum: int) -> Field:
    """Return a field for an integer in the inclusive range."""
    return Field(lambda reader: reader.integer(minimum, maximum))


def text(minimum: int, maximum: int) -> Field:
    """Return a field for UTF-8 text whose length in bytes is in the inclusive range."""
    return Field(lambda reader: reader.text(minimum, maximum))


def sentence(maximum: int) -> Field:
    """Return a field for human-readable text, which the encoder truncates to the limit in bytes."""
    return Field(lambda reader: reader.text(0, maximum), lambda value: value.encode()[:maximum].decode(errors="ignore"))


def octets(minimum: int, maximum: int) -> Field:
    """Return a field for a byte string whose length is in the inclusive range."""
    return Field(lambda reader: reader.octets(minimum, maximum))


def group(*parts: Field) -> Field:
    """Return a field for a tuple, encoded as an array of exactly these parts."""

    def read(reader: Reader) -> tuple[Any, ...]:
        if reader.count(len(parts)) != len(parts):
            raise reader.error(f"array of {len(parts)} expected")
        return tuple([part.read(reader) for part in parts])

    if all(part.plain is _identity for part in parts):
        return Field(read, list)
    return Field(read, lambda values: [part.plain(value) for part, value in zip(parts, values, strict=True)])


def record(kind: type, *parts: Field) -> Field:
    """Return a field for a dataclass, encoded as an array of exactly its fields in order."""
    whole = group(*parts)
    names = [one.name for one in fields(kind)]
    return Field(
        lambda reader: kind(*whole.read(reader)),
        lambda value: whole.plain([getattr(value, name) for name in names]),
    )


def array(element: Field, maximum: int) -> Field:
    """Return a field for a tuple of limited length, encoded as an array."""
    return Field(
        lambda reader: tuple([element.read(reader) for _ in range(reader.count(maximum))]),
        lambda values: [element.plain(value) for value in values],
    )


def optional(field: Field) -> Field:
    """Return a field that also allows None, encoded as null."""

    def read(reader: Reader) -> Any:
        if reader.data[reader.pos] == NULL:
            reader.pos += 1
            return None
        return field.read(reader)

    if field.plain is _identity:
        return Field(read)
    return Field(read, lambda value: None if value is None else field.plain(value))


def _read_pairs(reader: Reader) -> tuple[tuple[int, int], ...]:
    """Read the flat array [slot, n, slot, n, ...] as pairs. Slots must be strictly ascending."""
    count = reader.count(2 * limits.STATIONS_MAX)
    if not count:
        return ()
    if count & 1:
        raise reader.error("slot without a number")
    values = reader.integers(count)
    pairs = tuple(zip(values[::2], values[1::2], strict=True))
    before = -1
    for slot, n in pairs:
        if slot <= before or not 0 <= n <= limits.COUNTER_MAX:
            raise reader.error("slots not ascending, or a number out of range")
        before = slot
    if before > limits.SLOT_MAX:
        raise reader.error(f"slot {before} is not within 0..{limits.SLOT_MAX}")
    return pairs


def read_vector(reader: Reader) -> tuple[int, ...]:
    """Read a vector with one counter per slot. Raises DecodeError."""
    vector = tuple(reader.integers(reader.count(limits.STATIONS_MAX)))
    if vector and not (min(vector) >= 0 and max(vector) <= limits.COUNTER_MAX):
        raise reader.error("vector entry out of range")
    return vector


SLOT = integer(0, limits.SLOT_MAX)
COUNTER = integer(0, limits.COUNTER_MAX)
NATURAL = integer(0, limits.INT64_MAX)
POSITION = integer(limits.INT64_MIN, limits.INT64_MAX)
UINT64 = integer(0, limits.UINT64_MAX)
NAME = text(1, limits.NAME_BYTES_MAX)
PAIRS = Field(_read_pairs, lambda pairs: [number for pair in sorted(pairs) for number in pair] if pairs else [])
VECTOR = Field(read_vector)
FLAG = Field(lambda reader: reader.simple((FALSE, TRUE)) == TRUE)
VERSION = group(integer(0, limits.VERSION_MAX), integer(0, limits.VERSION_MAX))


class Layout[F]:
    """The encoding of one frame: its kind number, its dataclass, and one `Field` per dataclass field, in order.

    Args:
        added: the trailing fields that a minor version has added, which may be absent.
    """

    def __init__(self, kind: int, frame: type[F], *parts: Field, added: tuple[Field, ...] = ()) -> None:
        declared = {one.name: one.default for one in fields(cast(Any, frame))}
        self.kind = kind
        self.frame = frame
        self.parts = parts + added
        self.required = len(parts)
        self.names = self._names = list(declared)
        """The names of the elements after the kind number."""
        self._defaults = list(declared.values())
        self._converted = [(i, part.plain) for i, part in enumerate(self.parts) if part.plain is not _identity]
        ensure(len(self._names) == len(self.parts), f"{frame.__name__}: one layout part for each field")

    def read(self, reader: Reader, count: int) -> F:
        """Read the frame's fields. The cursor is just past the kind number, which `count` elements follow."""
        return self.frame(*[part.read(reader) for part in self.parts[:count]])

    def plain(self, frame: F) -> list[Any]:
        """Return the plain form of the frame."""
        values = [getattr(frame, name) for name in self._names]
        while len(values) > self.required and values[-1] == self._defaults[len(values) - 1]:
            values.pop()
        for i, plain in self._converted:
            if i < len(values):
                values[i] = plain(values[i])
        return [self.kind, *values]


class LinkSchema[F]:
    """The codec of all frames that may travel in one direction on a connection.

    Args:
        version: this side's version, with which an unreadable handshake is compared.
    """

    def __init__(self, bytes_max: int, *layouts: Layout[Any], version: tuple[int, int] = PROTOCOL_VERSION) -> None:
        self._version = version
        self.layouts = layouts
        self._bytes_max = bytes_max
        self._by_kind = {layout.kind: layout for layout in layouts}
        self._by_frame = {layout.frame: layout for layout in layouts}
        self._elements_max = 1 + max(len(layout.parts) for layout in layouts) + limits.EXTRA_ELEMENTS_MAX

    def mark(self, frame: type[F]) -> bytes:
        """Return the encoded kind number, which follows the first byte of every frame of this type."""
        return dumps(self._by_frame[frame].kind)

    def encode(self, frame: F) -> bytes:
        """Return the encoded frame. Raises InvariantError if it exceeds the link's size limit."""
        data = dumps(self._by_frame[type(frame)].plain(frame))
        if len(data) > self._bytes_max:
            raise InvariantError(f"outgoing {type(frame).__name__} of {len(data)} bytes is too large")
        return data

    def decode(self, data: bytes) -> F:
        """Return the frame that `data` encodes.

        Raises:
            DecodeError: `data` is not a frame of this link. `UnknownKind` and `OtherVersion` are special cases.
        """
        return read_whole(data, self._bytes_max, self._read)

    def _read(self, reader: Reader) -> F:
        count = reader.count(self._elements_max)
        kind = reader.integer(0, limits.UINT64_MAX)
        layout = self._by_kind.get(kind)
        if layout is None:
            raise UnknownKind(reader.pos, f"frame of unknown kind {kind}")
        start = reader.pos
        try:
            if count <= layout.required:
                raise reader.error(f"{count} elements, {1 + layout.required} expected")
            frame: F = layout.read(reader, count - 1)
        except (DecodeError, *TRUNCATED):
            if VERSION in layout.parts:
                _refuse_other_major(Reader(reader.data, start), self._version)
            raise
        if count - 1 > len(layout.parts):
            reader.extras(count - 1 - len(layout.parts))
        return frame


def _refuse_other_major(reader: Reader, own: tuple[int, int]) -> None:
    """Raise OtherVersion if an unreadable handshake is of another major version. Every handshake starts with that."""
    version = VERSION.read(reader)
    if version[0] != own[0]:
        ours, theirs = (".".join(map(str, numbers)) for numbers in (own, version))
        raise OtherVersion(reader.pos, f"unsupported protocol version {theirs}; this side speaks {ours}")
