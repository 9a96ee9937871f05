"""A strict, single-pass reader for the subset of CBOR that Roamcast uses.

It accepts 64-bit integers in their shortest form, byte strings, UTF-8 text, definite-length arrays and maps, true,
false and null. Everything else raises DecodeError with its offset: tags, floats, indefinite lengths, non-minimal
encodings, a type other than the one requested, and a length beyond the field's limit or the end of the input. Lengths
are checked before anything is allocated. The caller's layout determines the nesting, so input cannot force recursion.

cbor2 is used for encoding only. Its decoder accepts tags, trailing bytes, duplicate keys and non-minimal encodings,
versions 5.9 and 6.x reject different inputs, and validating its result costs as much as this reader. This reader is
faster than the pure-Python `loads` of cbor2 5.9.
"""

from __future__ import annotations

from collections.abc import Callable
from struct import Struct
from struct import error as StructError
from typing import Final

from cbor2 import dumps

from roamcast.transport.errors import DecodeError
from roamcast.transport.limits import EXTRA_BYTES_MAX, EXTRA_ELEMENTS_MAX, NESTING_MAX

UINT, NINT, BYTES, TEXT, ARRAY, MAP, TAG, SIMPLE = range(8)
MAJOR_NAMES: Final = ("unsigned", "negative", "bytes", "text", "array", "map", "tag", "simple")
FALSE, TRUE, NULL = 0xF4, 0xF5, 0xF6

_U16 = Struct(">H").unpack_from
_U32 = Struct(">I").unpack_from
_U64 = Struct(">Q").unpack_from
TRUNCATED: Final = (IndexError, StructError)
"""The exceptions that a Reader raises when its input ends inside a value. `read_whole` converts them."""

_SHORTEST: Final = (24, 1 << 8, 1 << 16, 1 << 32)
"""The smallest argument that needs 1, 2, 4 and 8 additional bytes."""
_SHORT_ARRAY_HEADS: Final = [bytes((ARRAY << 5 | count,)) for count in range(24)]


def key_order(key: str) -> tuple[int, bytes]:
    """Return the sort key of a map key in deterministic CBOR (RFC 8949, section 4.2.1)."""
    return len(key.encode()), key.encode()


def array_head(count: int) -> bytes:
    """Return the head of an array of `count` elements."""
    if count < 24:
        return _SHORT_ARRAY_HEADS[count]
    head = dumps(count)
    return bytes((head[0] | ARRAY << 5,)) + head[1:]


class Reader:
    """A cursor over one frame. Each method consumes the next value, or raises DecodeError or one of TRUNCATED."""

    __slots__ = ("data", "pos")

    def __init__(self, data: bytes, pos: int = 0) -> None:
        self.data = data
        self.pos = pos

    def error(self, reason: str) -> DecodeError:
        """Return a DecodeError at the current offset, for the caller to raise."""
        return DecodeError(self.pos, reason)

    def head(self, major: int) -> int:
        """Read the head of a value of major type `major`. Return its argument: a value, a length or a count."""
        data, pos = self.data, self.pos
        first = data[pos]
        if first >> 5 != major:
            raise self.error(f"{MAJOR_NAMES[major]} expected, {MAJOR_NAMES[first >> 5]} found")
        low = first & 31
        pos += 1
        if low >= 24:
            if low > 27:
                raise self.error("indefinite or reserved length")
            end = pos + (1 << (low - 24))
            if end > len(data):
                raise IndexError
            shortest = _SHORTEST[low - 24]
            low = int.from_bytes(data[pos:end])
            if low < shortest:
                raise self.error("integer not in its shortest form")
            pos = end
        self.pos = pos
        return low

    def integers(self, count: int) -> list[int]:
        """Read `count` integers from -2^64 to 2^64-1. This is the decoder's hot loop, so `head` is inlined."""
        data, pos = self.data, self.pos
        values = []
        while count:
            count -= 1
            low = data[pos]
            pos += 1
            if low >= 24:
                major, low = low >> 5, low & 31
                if major > NINT:
                    self.pos = pos - 1
                    raise self.error(f"integer expected, {MAJOR_NAMES[major]} found")
                if low >= 24:
                    shortest = 24
                    if low == 24:
                        low = data[pos]
                        pos += 1
                    elif low == 25:
                        (low,) = _U16(data, pos)
                        shortest = 1 << 8
                        pos += 2
                    elif low == 26:
                        (low,) = _U32(data, pos)
                        shortest = 1 << 16
                        pos += 4
                    elif low == 27:
                        (low,) = _U64(data, pos)
                        shortest = 1 << 32
                        pos += 8
                    else:
                        shortest = 32  # 28 to 31 are reserved or indefinite, and fail the check below
                    if low < shortest:
                        self.pos = pos - 1
                        raise self.error("integer not in its shortest form, or of indefinite length")
                if major:
                    low = -1 - low
            values.append(low)
        self.pos = pos
        return values

    def integer(self, minimum: int, maximum: int) -> int:
        """Read an integer in the inclusive range."""
        value = self.data[self.pos]
        if value < 24:  # encoded in its first byte
            self.pos += 1
        else:
            (value,) = self.integers(1)
        if not minimum <= value <= maximum:
            raise self.error(f"{value} is not within {minimum}..{maximum}")
        return value

    def count(self, maximum: int, major: int = ARRAY) -> int:
        """Read the head of an array or map. Return its length, which exceeds neither the limit nor the bytes left."""
        count = self.data[self.pos] - (major << 5)
        if 0 <= count < 24:  # encoded in its first byte
            self.pos += 1
        else:
            count = self.head(major)
        if count > maximum:
            raise self.error(f"{count} elements, at most {maximum} allowed")
        if count > len(self.data) - self.pos:
            raise IndexError
        return count

    def octets(self, minimum: int, maximum: int, major: int = BYTES) -> bytes:
        """Read a byte string, or the bytes of a text, whose length is in the inclusive range."""
        data, pos = self.data, self.pos
        length = data[pos] - (major << 5)
        if 0 <= length < 24:  # the two shortest heads are inlined
            pos += 1
        elif length == 24 and (length := data[pos + 1]) >= 24:
            pos += 2
        else:
            length = self.head(major)
            pos = self.pos
        if not minimum <= length <= maximum:
            raise DecodeError(pos, f"length {length} is not within {minimum}..{maximum}")
        self.pos = end = pos + length
        if end > len(data):
            raise IndexError
        return data[pos:end]

    def text(self, minimum: int, maximum: int) -> str:
        """Read UTF-8 text whose length in bytes is in the inclusive range."""
        value = self.octets(minimum, maximum, TEXT)
        try:
            return value.decode()
        except UnicodeDecodeError as error:
            raise self.error("text is not UTF-8") from error

    def simple(self, allowed: tuple[int, ...]) -> int:
        """Read one of the `allowed` simple values: FALSE, TRUE or NULL."""
        value = self.data[self.pos]
        if value not in allowed:
            raise self.error("true, false or null expected")
        self.pos += 1
        return value

    def extras(self, count: int) -> None:
        """Skip `count` trailing elements added by a newer minor version, limiting their size and depth."""
        if count > EXTRA_ELEMENTS_MAX:
            raise self.error(f"{count} unknown elements, at most {EXTRA_ELEMENTS_MAX} allowed")
        limit = self.pos + EXTRA_BYTES_MAX
        for _ in range(count):
            self._skip(NESTING_MAX, limit)

    def _skip(self, nesting: int, limit: int) -> None:
        if self.pos >= limit:
            raise self.error(f"unknown elements of more than {EXTRA_BYTES_MAX} bytes")
        major = self.data[self.pos] >> 5
        if major <= NINT:
            self.head(major)
        elif major == BYTES:
            self.octets(0, EXTRA_BYTES_MAX)
        elif major == TEXT:
            self.text(0, EXTRA_BYTES_MAX)
        elif major == ARRAY and nesting:
            for _ in range(self.count(EXTRA_BYTES_MAX)):
                self._skip(nesting - 1, limit)
        else:
            self.simple((FALSE, TRUE, NULL))


def read_whole[T](data: bytes, bytes_max: int, read: Callable[[Reader], T]) -> T:
    """Apply `read` to `data` and return its result.

    Raises:
        DecodeError: `data` is longer than `bytes_max`, or is not exactly one value that `read` accepts.
    """
    if len(data) > bytes_max:
        raise DecodeError(bytes_max, f"frame of {len(data)} bytes, at most {bytes_max} allowed")
    reader = Reader(data)
    try:
        value = read(reader)
    except TRUNCATED as error:
        raise DecodeError(len(data), "frame ends too early") from error
    if reader.pos != len(data):
        raise DecodeError(reader.pos, "bytes after the frame")
    return value
