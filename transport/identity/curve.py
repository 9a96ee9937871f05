"""CURVE key pairs: X25519 keys, written as 40 characters of Z85.

pyzmq is imported on first use, because importing the agent does not load it.
"""

from __future__ import annotations

import struct
from dataclasses import dataclass, field

from roamcast.transport.limits import KEY_BYTES

_DIGITS = "0123456789abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ.-:+=^!/*?&<>()[]{}@%$#"
_VALUES = bytes(_DIGITS.find(chr(code)) % 256 for code in range(256))
"""For `bytes.translate`: the value of each Z85 digit, and 255 for any other byte."""
_WORD_MAX = b"%nSc0".translate(_VALUES)
"""The five digits of 2^32 - 1."""


@dataclass(frozen=True, slots=True)
class CurveKeys:
    """A key pair. Its `repr` omits the secret key."""

    public: str
    secret: str = field(repr=False)

    def __post_init__(self) -> None:
        import zmq

        if zmq.curve_public(self.secret.encode()) != self.public.encode():
            raise ValueError("the public key does not match the secret key")


def generate() -> CurveKeys:
    """Return a new random key pair."""
    import zmq

    public, secret = zmq.curve_keypair()
    return CurveKeys(public.decode(), secret.decode())


def is_key(text: str) -> bool:
    """Return whether `text` is the Z85 encoding of 32 bytes."""
    if len(text) != KEY_BYTES or not text.isascii():
        return False
    digits = text.encode().translate(_VALUES)
    return 255 not in digits and max(struct.unpack("5s" * 8, digits)) <= _WORD_MAX
