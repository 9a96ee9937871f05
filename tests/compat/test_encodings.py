"""Recorded bytes keep their meaning: every fact of an agent's state, and every frame of the released host link."""

from __future__ import annotations

import json
import zlib
from contextlib import closing
from pathlib import Path
from typing import Any

import cbor2
import pytest

from roamcast.mh_agent.state.file import StateFile
from roamcast.mh_agent.state.log import StateLog
from roamcast.middleware.mobile_host.fingerprints import row_from
from roamcast.transport import codec
from tests.compat.plain_values import plain, without_additions
from tests.compat.releases import LATEST, V0_1, Release

pytestmark = pytest.mark.quick

RENAMED_FIELDS = {
    "e": "epoch",
    "le": "last_epoch",
    "c": "cursor",
    "una": "first_unacked",
    "tx": "highest_sent",
    "lastseq": "last_number",
}
"""Field name in 0.1.0 -> current name. Encodings are positional, so the names are not part of the bytes."""


def load_renamed(release: Release, name: str) -> Any:
    """Load a recording, with the current field names as keys."""
    renamed = RENAMED_FIELDS if release == V0_1 else {}

    def current_fields(fields: dict[str, Any]) -> dict[str, Any]:
        if "unstable" in fields:  # the releases kept these messages in a mapping
            fields["unstable"] = [plain(row_from(*message, *entry)) for message, entry in fields["unstable"]]
        return {renamed.get(key, key): value for key, value in fields.items()}

    return json.loads(json.dumps(release.load(name)), object_hook=current_fields)


VECTORS = {name: vector for name, vector in LATEST.load("frames").items() if name != "fates"}
"""The release could decode FATES, but only stations before it sent that frame."""


def test_agent_state_is_read_after_each_fact(release: Release, tmp_path: Path) -> None:
    path = tmp_path / "ada.state"
    content = b""
    for fact, step in load_renamed(release, "agent-state").items():
        content += bytes.fromhex(step["hex"])
        path.write_bytes(content)
        for form in ("as recorded", "compacted"):
            with closing(StateLog(StateFile(path), cbor2.dumps, cbor2.loads, zlib.crc32)) as log:
                assert without_additions(plain(log.initial_image), step["state"]) == step["state"], f"{fact}, {form}"


@pytest.mark.parametrize("name", VECTORS)
def test_frame(name: str) -> None:
    vector = VECTORS[name]
    link = getattr(codec, vector["direction"].upper())
    frame = link.decode(bytes.fromhex(vector["hex"]))
    assert type(frame).__name__ == vector["type"]
    assert without_additions(plain(frame), vector["fields"]) == vector["fields"]
    assert link.encode(frame).hex() == vector["hex"]
