"""The history `story` as signed uploads with their key files."""

from __future__ import annotations

from pathlib import Path
from typing import Any

from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey

from roamcast.analytics.ingest import keys
from roamcast.analytics.ingest.folders import LogFolder
from roamcast.analytics.nightly.nights import Night
from roamcast.transport.segment.format import SegmentHeader, key_id
from roamcast.transport.segment.keys import KeysFile, StationKeys, keys_text
from tests.unit.analytics.audit_world import story
from tests.unit.analytics.auditing import engine, run_whole
from tests.unit.analytics.midnight import MIDNIGHT
from tests.unit.analytics.segment_files import encode

SECRETS = {slot: Ed25519PrivateKey.from_private_bytes(bytes([slot]) * 32) for slot in (1, 2, 3)}
PUBLICS = {slot: secret.public_key().public_bytes_raw().hex() for slot, secret in SECRETS.items()}


def folder(logs: Path, slot: int) -> Path:
    return logs / "g" / f"s{slot}-{slot:016x}"


def upload_keys(logs: Path, slot: int, **lists: tuple[str, ...]) -> None:
    """Station `slot` uploads these keys: s1=(...), s2=(...)."""
    stations = tuple(StationKeys(id, int(id[1:]), known) for id, known in lists.items())
    (folder(logs, slot) / "keys.json").write_text(keys_text(KeysFile("g", f"s{slot}", 5, stations)))


def upload(root: Path) -> Path:
    """Write the story of two stations, signed and as `logs upload` lays it out."""
    for slot, log in story().logs.items():
        folder(root, slot).mkdir(parents=True)
        header = SegmentHeader(
            writer="station", group="g", id=f"s{slot}", seq=1, prev=b"", opened=log[0][0], slot=slot, generation=slot,
            key=key_id(bytes.fromhex(PUBLICS[slot])),
        )  # fmt: skip
        data = encode(log, header, MIDNIGHT, SECRETS[slot].sign)
        (folder(root, slot) / "00000001.rclog").write_bytes(data)
    for slot in (1, 2):
        upload_keys(root, slot, s1=(PUBLICS[1],), s2=(PUBLICS[2],))
    return root


def load(logs: Path, pinned: Path | None = None) -> tuple[keys.Keys, list[dict[str, Any]]]:
    return keys.load(LogFolder(engine(), str(logs)), pinned)


def audited(logs: Path, pinned: Path | None = None) -> Night:
    known, found = load(logs, pinned)
    return run_whole(logs, keys=known, key_findings=found)
