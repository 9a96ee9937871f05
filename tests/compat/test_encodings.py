"""Recorded bytes keep their meaning: every fact of the agent's state, and every frame of host link 1.1."""

from __future__ import annotations

import zlib
from contextlib import closing
from pathlib import Path

import cbor2
import pytest

from roamcast.mh_agent.state_file import StateFile, encode
from roamcast.mh_agent.state_log import StateLog
from roamcast.transport import codec
from tests.compat.archives import load
from tests.compat.plain_values import plain, without_additions

VECTORS = load("host-link")


def test_agent_state_is_read_after_each_fact(tmp_path: Path) -> None:
    path = tmp_path / "ada.state"
    content = b""
    for fact, step in load("agent-state").items():
        content += bytes.fromhex(step["hex"])
        path.write_bytes(content)
        for form in ("as recorded", "compacted"):
            with closing(StateLog(StateFile(path), encode, cbor2.loads, zlib.crc32)) as log:
                assert without_additions(plain(log.image), step["state"]) == step["state"], f"{fact}, {form}"


@pytest.mark.parametrize("name", VECTORS)
def test_host_link_frame(name: str) -> None:
    vector = VECTORS[name]
    frame = getattr(codec, f"decode_{vector['direction']}")(bytes.fromhex(vector["hex"]))
    assert type(frame).__name__ == vector["type"]
    assert without_additions(plain(frame), vector["fields"]) == vector["fields"]
    assert getattr(codec, f"encode_{vector['direction']}")(frame).hex() == vector["hex"]
