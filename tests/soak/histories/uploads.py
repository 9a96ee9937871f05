"""A history's segments as signed files, as the stations and the operators of journals would upload them."""

from __future__ import annotations

from pathlib import Path

from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey

from roamcast.analytics.ingest.reading import decode
from roamcast.transport.segment.format import SegmentHeader, key_id
from roamcast.transport.segment.keys import KeysFile, StationKeys, keys_text
from tests.soak.histories.truth import Truth
from tests.unit.analytics.segment_files import encoded


def upload(truth: Truth, logs: Path) -> None:
    slots = sorted(truth.stations)
    secrets = {slot: Ed25519PrivateKey.from_private_bytes(bytes([slot]) * 32) for slot in slots}
    publics = {slot: secret.public_key().public_bytes_raw() for slot, secret in secrets.items()}
    keys = tuple(StationKeys(f"s{slot}", slot, (public.hex(),)) for slot, public in publics.items())
    ends: dict[Path, bytes] = {}
    for segment, file in zip(truth.segments, truth.files, strict=True):
        fields = {name: value for name, value in segment.header.items() if name not in ("schema", "prev")}
        if slot := segment.station:
            folder = logs / "g" / f"s{slot}-{fields['generation']:016x}"
            fields["key"] = key_id(publics[slot])
        else:
            folder = logs / "g" / "journals" / f"{fields['id']}-{fields['incarnation']}"
            del fields["generation"]
        header = SegmentHeader(prev=ends.get(folder, b""), **fields)
        data = encoded(segment, header, secrets[slot].sign if slot else None)
        ends[folder] = decode(data, "").end
        folder.mkdir(parents=True, exist_ok=True)
        if slot:
            (folder / "keys.json").write_text(keys_text(KeysFile("g", f"s{slot}", 5, keys, {})))
        if not file.is_missing:
            (folder / f"{header.seq:08}.rclog").write_bytes(data)
