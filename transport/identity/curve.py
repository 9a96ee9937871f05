"""CURVE key pairs: X25519 keys, written as 40 characters of Z85.

pyzmq is imported on first use, because importing the agent does not load it.
"""

from __future__ import annotations

import struct
from dataclasses import dataclass, field

from roamcast.transport.limits import KEY_BYTES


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
    from zmq.utils import z85

    try:
        return len(text) == KEY_BYTES and len(z85.decode(text.encode("ascii"))) == 32
    except (KeyError, ValueError, struct.error):
        return False
