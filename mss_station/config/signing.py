"""Ed25519 signatures (RFC 8032) of configuration entries, made by the writing station and bound to the group.

The signed bytes are defined as `lan-signed` in the CDDL under `transport/`. The same key signs log segments and
passes; domain prefixes keep these uses apart.
"""

from __future__ import annotations

from collections.abc import Sequence

from cryptography.exceptions import InvalidSignature
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey, Ed25519PublicKey

from roamcast.middleware.model.config_records import Entry
from roamcast.transport.wire.config import signed_bytes


class Signer:
    """The holder of this station's signing key. Its text form does not show the key."""

    def __init__(self, secret: Ed25519PrivateKey, group: str) -> None:
        """Sign with `secret`, as returned by `read_signing_key`, for the group named `group`."""
        self._secret = secret
        self.group = group

    def renew(self, secret: Ed25519PrivateKey) -> None:
        """Replace the signing key."""
        self._secret = secret

    @property
    def public(self) -> bytes:
        """The public key, 32 bytes."""
        return self._secret.public_key().public_bytes_raw()

    def sign_bytes(self, message: bytes) -> bytes:
        """Return the 64-byte signature of a segment's trailer or of a pass. `message` begins with its domain prefix."""
        return self._secret.sign(message)

    def sign(self, entry: Entry) -> bytes:
        """Return the 64-byte signature of an entry. Its fields `signature` and `holders` are not covered."""
        return self._secret.sign(signed_bytes(self.group, entry))


def verify(entry: Entry, group: str, public_keys: Sequence[bytes]) -> bool:
    """Return whether one of `public_keys` (32 bytes each) signed the entry. Malformed keys are skipped."""
    return is_signed(signed_bytes(group, entry), entry.signature, public_keys)


def is_signed(message: bytes, signature: bytes, public_keys: Sequence[bytes]) -> bool:
    """Return whether one of `public_keys` has made the signature of `message`, as for `verify`."""
    for public in public_keys:
        try:
            Ed25519PublicKey.from_public_bytes(public).verify(signature, message)
        except InvalidSignature, ValueError:
            continue
        return True
    return False
