"""A signature is valid for one entry, one group and one key."""

from __future__ import annotations

from dataclasses import fields, replace
from pathlib import Path
from typing import Any

import pytest
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey

from roamcast.middleware.model.config_records import Entry, Version
from roamcast.mss_station.config.signing import Signer, verify
from roamcast.mss_station.system.files import create_station, read_signing_key
from roamcast.transport.errors import KeyFileError

SECRET = Ed25519PrivateKey.from_private_bytes(bytes(range(32)))
PUBLIC = SECRET.public_key().public_bytes_raw()
OTHER = Ed25519PrivateKey.from_private_bytes(bytes(32)).public_key().public_bytes_raw()
OLD, NEW = Version(1_795_000_000_000_000, 0, "hill", 7), Version(1_795_000_000_000_000, 1, "dale", 8)
UNSIGNED = Entry("topics/7", NEW, None, OLD, holders=frozenset(("dale", "hill")))
SIGNED = replace(UNSIGNED, signature=Signer(SECRET, "fleet").sign(UNSIGNED))


def test_a_signature_verifies_only_with_its_key() -> None:
    assert verify(SIGNED, "fleet", [PUBLIC])
    assert verify(SIGNED, "fleet", [OTHER, PUBLIC]), "while keys are renewed several are valid"
    assert not verify(SIGNED, "fleet", [OTHER])
    assert not verify(SIGNED, "fleet", [])


def test_the_signed_bytes_are_stable() -> None:
    """Signatures are stored at all stations, so the signed bytes must not change between releases."""
    assert SIGNED.signature.hex() == (
        "501e5642e9bc794f25f96e884b45d7bea1db8b1b39705a00b4aac00c778a3af7"
        "fd02bfa70d3328eaf085397ebb889613bd4407f3bd4991b762e84e97503f8e04"
    )
    assert Signer(SECRET, "fleet").sign(SIGNED) == SIGNED.signature


def test_changing_any_signed_field_invalidates_the_signature() -> None:
    changes: dict[str, Any] = {
        "key": "topics/8",
        "version": OLD,
        "value": b"",
        "after": None,
        "signature": bytes(64),
    }
    assert {*changes, "holders"} == {field.name for field in fields(Entry)}
    for name, value in changes.items():
        assert not verify(replace(SIGNED, **{name: value}), "fleet", [PUBLIC]), name
    for place in range(4):
        version = list(NEW)
        version[place] = "hill" if place == 2 else version[place] + 1  # type: ignore[operator]
        assert not verify(replace(SIGNED, version=Version(*version)), "fleet", [PUBLIC]), place  # type: ignore[arg-type]
    assert not verify(SIGNED, "float", [PUBLIC]), "an entry of another group with the same station"


def test_holders_are_not_signed_because_they_grow() -> None:
    assert verify(replace(SIGNED, holders=frozenset(("dale", "hill", "moor"))), "fleet", [PUBLIC])


@pytest.mark.parametrize("bit", range(0, 512, 7))
def test_a_flipped_bit_of_a_signature(bit: int) -> None:
    damaged = bytearray(SIGNED.signature)
    damaged[bit // 8] ^= 1 << bit % 8
    assert not verify(replace(SIGNED, signature=bytes(damaged)), "fleet", [PUBLIC])


@pytest.mark.parametrize("size", [0, 63, 65, 10_000])
def test_a_malformed_signature_or_key_is_invalid(size: int) -> None:
    assert not verify(replace(SIGNED, signature=bytes(size)), "fleet", [PUBLIC])
    assert not verify(SIGNED, "fleet", [bytes(size)])
    assert verify(SIGNED, "fleet", [bytes(size), PUBLIC]), "the others still count"


def test_an_empty_value_differs_from_a_deletion() -> None:
    live = replace(UNSIGNED, value=b"")
    assert Signer(SECRET, "fleet").sign(live) != SIGNED.signature


def test_the_station_key_signs_and_its_public_key_verifies(tmp_path: Path) -> None:
    config = create_station(
        tmp_path, id="hill", slot=3, group="fleet", hosts="tcp://10.0.0.3:1", stations="tcp://10.0.0.3:2"
    )
    signer = Signer(read_signing_key(tmp_path), "fleet")
    entry = replace(UNSIGNED, signature=signer.sign(UNSIGNED))
    assert verify(entry, "fleet", [bytes.fromhex(config.info.signing_key)])
    secret = read_signing_key(tmp_path).private_bytes_raw()
    assert secret.hex() not in repr(vars(signer)) and repr(secret) not in repr(vars(signer))


def test_a_signing_key_that_others_can_read_is_refused(tmp_path: Path) -> None:
    create_station(tmp_path, id="hill", slot=3, group="fleet", hosts="tcp://10.0.0.3:1", stations="tcp://10.0.0.3:2")
    for mode in (0o640, 0o604, 0o620):
        (tmp_path / "signing.key").chmod(mode)
        with pytest.raises(KeyFileError, match="chmod 600"):
            read_signing_key(tmp_path)
