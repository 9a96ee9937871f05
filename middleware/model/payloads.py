"""A message's body and properties as one byte string, the *payload*.

*Properties* are a message's headers and the key of the message that it answers. The protocol cores queue, count and
forward a payload in their `body` fields without looking into it. The codecs split it wherever it leaves for a host, a
station's store or an agent's state, so its form is part of none of these formats.

A payload is normally the body itself. With properties it is `MARKER`, their length in two bytes, their encoding, and
the body. A body that starts with `MARKER` gets the same prefix with the length 0, so no body is misread. Only
this module and the codec know the prefix.
"""

from __future__ import annotations

from typing import Final

MARKER: Final = bytes.fromhex("c1 9e 52 43 f7 68 0b d4")
_PREFIX_BYTES: Final = len(MARKER) + 2
_ESCAPE: Final = MARKER + bytes(2)


def join(properties: bytes, body: bytes) -> bytes:
    """Return the payload of a body and its encoded properties, which are empty if it has none."""
    if not properties and not body.startswith(MARKER):
        return body
    return b"".join((MARKER, len(properties).to_bytes(2), properties, body))


def split(payload: bytes) -> tuple[bytes, bytes]:
    """Reverse `join`: return the encoded properties and the body."""
    if not payload.startswith(MARKER):
        return b"", payload
    end = _PREFIX_BYTES + int.from_bytes(payload[len(MARKER) : _PREFIX_BYTES])
    return payload[_PREFIX_BYTES:end], payload[end:]


def has_properties(payload: bytes) -> bool:
    """Return whether the message has headers or is a reply."""
    return payload.startswith(MARKER) and not payload.startswith(_ESCAPE)


def is_bare(payload: bytes) -> bool:
    """Return whether the payload equals its body, so that it needs no `split`."""
    return not payload.startswith(MARKER)


def counted_size(payload: bytes) -> int:
    """Return the size that limits apply to. Without properties it is that of the body, whatever its first bytes."""
    return len(payload) - _PREFIX_BYTES if payload.startswith(_ESCAPE) else len(payload)


def body_of(payload: bytes) -> bytes:
    """Return the body alone."""
    return split(payload)[1]
