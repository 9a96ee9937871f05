"""Validate the body, headers and keys that an application passes, and convert them for the core."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Any, Final

from roamcast.mh_agent.events import Live, Message
from roamcast.middleware.mobile_host.errors import BadHeaders
from roamcast.middleware.mobile_host.key_table import DIGEST_BYTES
from roamcast.middleware.model.payloads import join
from roamcast.transport.limits import (
    HEADER_BYTES_MAX,
    HEADER_NAME_BYTES_MAX,
    HEADERS_MAX,
    INT64_MAX,
    NAME_BYTES_MAX,
    UINT32_MAX,
)
from roamcast.transport.wire.properties import MessageKey, encode_properties

IDEMPOTENCY_KEY_BYTES_MAX: Final = 1_024

Body = bytes | bytearray | memoryview | str
Headers = Mapping[str, str]


def payload_of(body: Body, headers: Headers | None, in_reply_to: MessageKey | None = None) -> bytes:
    """Return the payload of one message. Raises TypeError, BadHeaders."""
    if headers is None and in_reply_to is None:
        return join(b"", _body_bytes(body))
    return join(_properties(headers, in_reply_to), _body_bytes(body))


def payloads_of(bodies: Iterable[Body], headers: Headers | None) -> list[bytes]:
    """Return the payloads of a batch. Raises as `payload_of`, and whatever the iteration raises."""
    if isinstance(bodies, Body):
        raise TypeError(
            f"bodies must be an iterable of message bodies, not one {type(bodies).__name__}; put it in a list"
        )
    properties = _properties(headers, None)
    batch: list[bytes] = []
    for body in bodies:
        try:
            batch.append(join(properties, body if type(body) is bytes else _body_bytes(body)))
        except TypeError as error:
            raise TypeError(f"bodies[{len(batch)}]: {error}") from None
    return batch


def key_to_answer(message: Message | MessageKey) -> MessageKey:
    """Return the key of the message that a reply answers. Raises TypeError, ValueError."""
    if isinstance(message, Live):
        raise TypeError("a live message has no key that a reply could name; use send(event.sender, body)")
    if not isinstance(message, Message | tuple | list):
        raise TypeError(f"a reply answers a Message or its key, not {type(message).__name__}")
    return checked_key(message.key if isinstance(message, Message) else message)


def checked_key(key: Any) -> MessageKey:
    """Return a message's key as a tuple; JSON turns it into a list. Raises TypeError, ValueError."""
    if not isinstance(key, tuple | list) or list(map(type, key)) != [str, int, int]:
        raise TypeError("a key is (sender, incarnation, number), from Message.key or a durable message's Receipt.key")
    sender, incarnation32, number = key
    if not (
        0 < len(sender.encode()) <= NAME_BYTES_MAX and 0 <= incarnation32 <= UINT32_MAX and 0 <= number <= INT64_MAX
    ):
        raise ValueError("this is not the key of a message; pass Message.key or Receipt.key unchanged")
    return sender, incarnation32, number


def digest_of(idempotency_key: object) -> bytes:
    """Return the digest under which the state remembers a key. Raises TypeError, ValueError."""
    import hashlib  # lazily: it loads OpenSSL, which a program without keys does not need

    if not isinstance(idempotency_key, str):
        raise TypeError(
            f"idempotency_key must be a str, not {type(idempotency_key).__name__}; "
            "pass message.key_text in a handler, or a saved str(uuid.uuid4())"
        )
    try:
        encoded = idempotency_key.encode()
    except UnicodeEncodeError:
        raise ValueError("idempotency_key is not valid Unicode: it has a lone surrogate") from None
    if not 0 < len(encoded) <= IDEMPOTENCY_KEY_BYTES_MAX:
        raise ValueError(f"idempotency_key must have 1 to {IDEMPOTENCY_KEY_BYTES_MAX} bytes, not {len(encoded)}")
    return hashlib.sha256(encoded).digest()[:DIGEST_BYTES]


def _body_bytes(body: Body) -> bytes:
    if isinstance(body, bytes):
        return body
    if isinstance(body, str):
        return body.encode()
    try:
        return bytes(memoryview(body))
    except TypeError:
        raise TypeError(f"a message body must be bytes or str, not {type(body).__name__}") from None


def _properties(headers: Headers | None, in_reply_to: MessageKey | None) -> bytes:
    """Return the encoded properties. Errors never quote a header's value, which may be a token."""
    if headers is None:
        headers = {}
    if not isinstance(headers, Mapping):
        raise TypeError(f"headers must be a dict of str to str, not {type(headers).__name__}")
    if len(headers) > HEADERS_MAX:
        raise BadHeaders(f"a message has {len(headers)} headers; the limit is {HEADERS_MAX}")
    encoded = [_encoded_header(name, value) for name, value in headers.items()]
    if (size := sum(len(name) + len(value) for name, value in encoded)) > HEADER_BYTES_MAX:
        raise BadHeaders(
            f"the headers' names and values take {size} bytes; the limit is {HEADER_BYTES_MAX}: move data to the body"
        )
    # Decoding again reduces a subclass of str, such as a member of an enum, to its text.
    return encode_properties({name.decode(): value.decode() for name, value in encoded}, in_reply_to)


def _encoded_header(name: object, value: object) -> tuple[bytes, bytes]:
    if not isinstance(name, str):
        raise TypeError(f"the name of a header must be a str, not {type(name).__name__}")
    if not name or not name.isprintable() or len(name.encode()) > HEADER_NAME_BYTES_MAX:
        raise BadHeaders(
            f"a header's name must have 1 to {HEADER_NAME_BYTES_MAX} bytes of printable characters, not {name[:40]!r}"
        )
    if not isinstance(value, str):
        raise TypeError(f"the value of header {name!r} must be a str, not {type(value).__name__}; convert it to text")
    try:
        return name.encode(), value.encode()
    except UnicodeEncodeError:
        raise BadHeaders(f"the value of header {name!r} is not valid Unicode: it has a lone surrogate") from None
