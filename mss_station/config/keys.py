"""Key rotation for a station that peers and hosts know by its current keys.

A station has a CURVE pair for links between stations (curve.key), an Ed25519 pair (signing.key), and a CURVE pair for
hosts (hosts.key). Until the first rotation there is no hosts.key, and curve.key serves both purposes.

**Link and signing keys.** A listening socket has one key, and peers connect to a key that they know, so every peer must
learn the new key before it is used. Each step is durable before the next:

1. `begin` saves the pair that hosts know in hosts.key, and the new pairs in next.key. The old signing key endorses
   the new one, so that the audit trusts it even if no peer is left to vouch for it.
2. The station publishes its record with the keys [new, old], signed with the old key (see `announced`). A peer that has
   this record accepts connections and signatures under both.
3. The station waits until every active member accepts the new CURVE key, which it tests by connecting with that key
   (`mss_station/services/key_rotation.py`). After a restart it tests again. It waits for a member that is down until
   that member returns or is retired; the old keys stay in use meanwhile.
4. `switch` moves next.key into curve.key and signing.key, which destroys the old secrets. After a crash halfway,
   `recover` completes the step. The sockets then use the new key, and the record is published with only the new CURVE
   key, signed with the new signing key. Old signing keys stay in the record so that old signatures remain valid. A peer
   that was connected under the old key reconnects with the other key in its copy of the record.

Invitation tokens issued before step 4 contain the old key and stop working.

**The key for hosts** is in every credential, and a host that knows only this station cannot learn a new one. It
therefore changes only on request (`keys rotate --hosts`, `rotate_hosts`), with immediate effect. A host whose
credential has the old key then needs a new credential to attach here. A host that attaches to another station learns
the new key there and keeps it while it runs.
"""

from __future__ import annotations

from dataclasses import dataclass, replace
from pathlib import Path
from typing import Final

from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey

from roamcast.mss_station.config.schema import KEYS_MAX, StationRecord
from roamcast.mss_station.system.files import (
    CURVE_FILE,
    HEX32,
    SIGNING_FILE,
    StationInfo,
    dump_toml,
    pair_text,
    read_signing_key,
    replace_file,
    signing_text,
    write_new,
)
from roamcast.transport.durable_files import sync_folder
from roamcast.transport.errors import KeyFileError
from roamcast.transport.identity.credential import read_keys
from roamcast.transport.identity.curve import CurveKeys, generate
from roamcast.transport.identity.toml_files import Table, read_table
from roamcast.transport.segment.keys import endorsed_bytes

HOSTS_FILE: Final = "hosts.key"
NEXT_FILE: Final = "next.key"
ENDORSEMENTS_FILE: Final = "endorsements"


@dataclass(frozen=True, slots=True)
class NextKeys:
    """The key pairs that replace the current ones at the end of a rotation."""

    curve: CurveKeys
    signing: Ed25519PrivateKey

    @property
    def signing_key(self) -> str:
        """Ed25519 public key, hexadecimal."""
        return self.signing.public_key().public_bytes_raw().hex()


# ---- link and signing keys ----


def begin(directory: Path, record: StationRecord) -> NextKeys:
    """Start a rotation by creating next.key.

    Args:
        directory: The station's directory.
        record: This station's record in the group.

    Raises:
        KeyFileError: A rotation is in progress, or the record cannot hold another signing key.
    """
    if pending(directory) is not None:
        raise KeyFileError(
            f"{directory / NEXT_FILE} exists: a rotation is in progress; mss-station status shows what it waits for"
        )
    if len(record.signing) >= KEYS_MAX:
        raise KeyFileError(
            f"{record.id} has had {KEYS_MAX} signing keys, which is the limit; add a station with a new id, then "
            "retire this one"
        )
    keep_host_keys(directory)
    curve = generate()
    signing = Ed25519PrivateKey.generate()
    upcoming = NextKeys(curve, signing)
    _endorse(directory, upcoming.signing_key)
    secrets = {"secret": curve.secret, "signing": signing.private_bytes_raw().hex()}
    write_new(directory / NEXT_FILE, dump_toml({"public": curve.public, **secrets}), 0o600)
    return upcoming


def _endorse(directory: Path, key: str) -> None:
    signed = endorsements(directory) | {key: read_signing_key(directory).sign(endorsed_bytes(key)).hex()}
    replace_file(directory / ENDORSEMENTS_FILE, "".join(f"{key} {signature}\n" for key, signature in signed.items()))


def endorsements(directory: Path) -> dict[str, str]:
    """Return the signature of each rotated signing key by its predecessor. Unreadable ones stop no upload."""
    try:
        text = (directory / ENDORSEMENTS_FILE).read_text("ascii", "replace")
    except OSError:
        return {}
    return {key: signature for key, _, signature in (line.partition(" ") for line in text.splitlines())}


def pending(directory: Path) -> NextKeys | None:
    """Return the next key pairs, or None if no rotation is in progress. Raises KeyFileError."""
    if not (directory / NEXT_FILE).exists():
        return None
    table = read_table(directory / NEXT_FILE, private=True)
    secret = table.text("signing", HEX32, "64 hexadecimal digits")
    return NextKeys(read_keys(table), Ed25519PrivateKey.from_private_bytes(bytes.fromhex(secret)))


def announced(record: StationRecord, info: StationInfo, upcoming: NextKeys | None) -> StationRecord:
    """Return `record` with the keys that the station must publish at the current step of a rotation.

    Args:
        record: This station's record in the group.
        info: This station, with the keys that are in use.
        upcoming: The next key pairs, if a rotation is in progress.
    """
    keys = [info.key]
    signing = [info.signing_key, *record.signing]
    if upcoming is not None:
        keys.insert(0, upcoming.curve.public)
        signing.insert(0, upcoming.signing_key)
    return replace(record, keys=tuple(keys), signing=tuple(dict.fromkeys(signing)))


def switch(directory: Path) -> None:
    """Replace the key files with the next key pairs, if there are any. Raises KeyFileError."""
    upcoming = pending(directory)
    if upcoming is None:
        return
    replace_file(directory / CURVE_FILE, pair_text(upcoming.curve), 0o600)
    replace_file(directory / SIGNING_FILE, signing_text(upcoming.signing), 0o600)
    (directory / NEXT_FILE).unlink()
    sync_folder(directory)


def recover(directory: Path) -> None:
    """Complete an interrupted `switch`. Call this at every start, before reading the keys. Raises KeyFileError."""
    upcoming = pending(directory)
    if upcoming is not None and _read_pair(directory / CURVE_FILE) == upcoming.curve:
        switch(directory)


# ---- the key for hosts ----


def read_host_keys(directory: Path) -> CurveKeys:
    """Return the key pair that this station presents to hosts. Raises KeyFileError."""
    path = directory / HOSTS_FILE
    return _read_pair(path if path.exists() else directory / CURVE_FILE)


def keep_host_keys(directory: Path) -> None:
    """Save the pair that hosts know in hosts.key, so that curve.key can change. Raises KeyFileError."""
    if not (directory / HOSTS_FILE).exists():
        write_new(directory / HOSTS_FILE, pair_text(read_host_keys(directory)), 0o600)


def rotate_hosts(directory: Path) -> CurveKeys:
    """Create and return a new key pair for hosts. Raises KeyFileError."""
    keys = generate()
    replace_file(directory / HOSTS_FILE, pair_text(keys), 0o600)
    return keys


def _read_pair(path: Path) -> CurveKeys:
    table: Table = read_table(path, private=True)
    return read_keys(table)
