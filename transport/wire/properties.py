"""Codec of a message's properties on the host link: its headers, and the key of the message that it answers.

On the wire they are the last element of a frame or an item. In memory they are part of its `body`, the payload that
`middleware/model/payloads.py` describes.
"""

from __future__ import annotations

from collections.abc import Mapping
from itertools import chain
from typing import Any

from cbor2 import dumps

from roamcast.middleware.model import payloads
from roamcast.middleware.model.reports import ASKING_HEADER, tag_of
from roamcast.transport import limits
from roamcast.transport.wire.cbor import NULL, Reader
from roamcast.transport.wire.schema import NAME, NATURAL, Field, Layout, group, integer, optional

MessageKey = tuple[str, int, int]
"""The sender's name, the low 32 bits of its incarnation, and its sequence number for the message."""

_KEY = optional(group(NAME, integer(0, limits.UINT32_MAX), NATURAL))


def encode_properties(headers: Mapping[str, str], in_reply_to: MessageKey | None) -> bytes:
    """Return the encoding of valid properties; empty if there are none."""
    return dumps([list(chain.from_iterable(headers.items())), in_reply_to]) if headers or in_reply_to else b""


def decode_properties(encoded: bytes) -> tuple[dict[str, str], MessageKey | None]:
    """Reverse `encode_properties`. Of a repeated header the last value counts."""
    texts, in_reply_to = plain_properties(encoded) if encoded else ([], None)
    return dict(zip(texts[::2], texts[1::2], strict=True)), in_reply_to


def split_request(payload: bytes) -> tuple[bytes, int]:
    """Return a payload without the header that asks for an arrival report, and the request's tag; 0 if it has none."""
    properties, body = payloads.split(payload)
    if ASKING_HEADER.encode() not in properties:
        return payload, 0
    headers, in_reply_to = decode_properties(properties)
    if (value := headers.pop(ASKING_HEADER, None)) is None:
        return payload, 0
    return payloads.join(encode_properties(headers, in_reply_to), body), tag_of(value)


def plain_properties(encoded: bytes) -> list[Any]:
    """Return the plain form of encoded properties."""
    return _read_plain(Reader(encoded))


def read_properties(reader: Reader) -> bytes:
    """Validate the next element, and return its encoding; empty if it has no properties. Raises DecodeError."""
    start = reader.pos
    if reader.data[start] == NULL:
        reader.pos += 1
        return b""
    return reader.data[start : reader.pos] if any(_read_plain(reader)) else b""


def _read_plain(reader: Reader) -> list[Any]:
    if reader.count(2) != 2:
        raise reader.error("array of 2 expected")
    count = reader.count(2 * limits.HEADERS_MAX)
    if count & 1:
        raise reader.error("a header without a value")
    texts: list[str] = []
    for _ in range(count // 2):
        texts += reader.text(1, limits.HEADER_NAME_BYTES_MAX), reader.text(0, limits.HEADER_BYTES_MAX)
    if len("".join(texts).encode()) > limits.HEADER_BYTES_MAX:
        raise reader.error(f"headers of more than {limits.HEADER_BYTES_MAX} bytes")
    return [texts, _KEY.read(reader)]


class MessageLayout[F](Layout[F]):
    """A frame with a `body`. The message's properties are an element between the fields `added` and `later`."""

    def __init__(
        self, kind: int, frame: type[F], *parts: Field, added: tuple[Field, ...] = (), later: tuple[Field, ...] = ()
    ) -> None:
        super().__init__(kind, frame, *parts, added=added + later)
        self._body_at = self.names.index("body")
        at = self._properties_at = len(parts + added)
        self.names = [*self.names[:at], "properties", *self.names[at:]]
        self.parts = (*parts, *added, Field(read_properties), *later)

    def read(self, reader: Reader, count: int) -> F:
        """Read the frame's fields, and join its body and properties."""
        values = [part.read(reader) for part in self.parts[:count]]
        properties = values.pop(self._properties_at) if count > self._properties_at else b""
        if properties or values[self._body_at].startswith(payloads.MARKER):
            values[self._body_at] = payloads.join(properties, values[self._body_at])
        return self.frame(*values)

    def plain(self, frame: F) -> list[Any]:
        """Return the plain form of the frame, with its payload split."""
        plain = Layout.plain(self, frame)
        at = self._properties_at
        properties = b""
        if plain[1 + self._body_at].startswith(payloads.MARKER):
            properties, plain[1 + self._body_at] = payloads.split(plain[1 + self._body_at])
        if properties or len(plain) > 1 + at:
            plain += self._defaults[len(plain) - 1 : at]
            plain.insert(1 + at, plain_properties(properties) if properties else None)
        return plain
