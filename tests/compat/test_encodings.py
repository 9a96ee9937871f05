"""Recorded bytes keep their meaning: every fact of the agent's state, and every frame of host link 1.1."""

from __future__ import annotations

import json
import zlib
from contextlib import closing
from pathlib import Path
from typing import Any

import cbor2
import pytest

from roamcast.mh_agent.state_file import StateFile, encode
from roamcast.mh_agent.state_log import StateLog
from roamcast.transport import codec
from tests.compat.archives import load
from tests.compat.plain_values import plain, without_additions

RENAMED_FIELDS = {
    "e": "epoch",
    "le": "last_epoch",
    "c": "cursor",
    "una": "first_unacked",
    "tx": "highest_sent",
    "lastseq": "last_number",
}
"""Recorded field name -> current name. Encodings are positional, so the names are not part of the bytes."""


def load_renamed(name: str) -> Any:
    """Load a recording, with the current field names as keys."""
    return json.loads(
        json.dumps(load(name)),
        object_hook=lambda fields: {RENAMED_FIELDS.get(key, key): value for key, value in fields.items()},
    )


VECTORS = load_renamed("host-link")


def test_agent_state_is_read_after_each_fact(tmp_path: Path) -> None:
    path = tmp_path / "ada.state"
    content = b""
    for fact, step in load_renamed("agent-state").items():
        content += bytes.fromhex(step["hex"])
        path.write_bytes(content)
        for form in ("as recorded", "compacted"):
            with closing(StateLog(StateFile(path), encode, cbor2.loads, zlib.crc32)) as log:
                assert without_additions(plain(log.initial_image), step["state"]) == step["state"], f"{fact}, {form}"


@pytest.mark.parametrize("name", VECTORS)
def test_host_link_frame(name: str) -> None:
    vector = VECTORS[name]
    frame = getattr(codec, f"decode_{vector['direction']}")(bytes.fromhex(vector["hex"]))
    assert type(frame).__name__ == vector["type"]
    assert without_additions(plain(frame), vector["fields"]) == vector["fields"]
    assert getattr(codec, f"encode_{vector['direction']}")(frame).hex() == vector["hex"]
