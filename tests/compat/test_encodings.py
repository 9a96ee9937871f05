"""Recorded bytes keep their meaning: every fact of the agent's state, and every frame that a release may send.

Stations of 0.1.0 and current ones understand each other's handshake well enough to refuse it.
"""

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
from roamcast.middleware.model.station_frames import LINK_VERSION
from roamcast.middleware.peer_link.core import UPGRADE_REMEDY, Links
from roamcast.middleware.peer_link.effects import Answer, Identity, Member
from roamcast.transport import codec
from tests.compat.conftest import only
from tests.compat.interpreters import python
from tests.compat.plain_values import plain, without_additions
from tests.compat.releases import RELEASES, V0_1, V0_3, Release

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
        if release == V0_3 and "own_floor" in fields:  # that release kept the encoded form in memory too
            fields["own_floor"] = [] if fields["own_floor"] == [0] else fields["own_floor"] or fields["floor"]
        return {renamed.get(key, key): value for key, value in fields.items()}

    return json.loads(json.dumps(release.load(name)), object_hook=current_fields)


VECTORS = {f"{one} {name}": vector for one in RELEASES for name, vector in load_renamed(one, "frames").items()}


def test_agent_state_is_read_after_each_fact(release: Release, tmp_path: Path) -> None:
    path = tmp_path / "ada.state"
    content = b""
    for fact, step in load_renamed(release, "agent-state").items():
        content += bytes.fromhex(step["hex"])
        path.write_bytes(content)
        for form in ("as recorded", "compacted"):
            with closing(StateLog(StateFile(path), encode, cbor2.loads, zlib.crc32)) as log:
                assert without_additions(plain(log.initial_image), step["state"]) == step["state"], f"{fact}, {form}"


@pytest.mark.parametrize("name", VECTORS)
def test_frame(name: str) -> None:
    vector = VECTORS[name]
    link = getattr(codec, vector["direction"].upper())
    frame = link.decode(bytes.fromhex(vector["hex"]))
    assert type(frame).__name__ == vector["type"]
    assert without_additions(plain(frame), vector["fields"]) == vector["fields"]
    assert link.encode(frame).hex() == vector["hex"]


RELEASED_STATION = """
import sys
from roamcast.middleware.link_effects import Identity, Member
from roamcast.middleware.links import Links
from roamcast.transport.codec import decode_peer, encode_peer

links = Links(Identity("g", "old", 2, 102, 7, 1), [Member(1, "new", 101)], {}, lambda slot: 0, False)
frames = [decode_peer(bytes.fromhex(text)) for text in sys.argv[1:]]
print(encode_peer(links.expire(0, 0)[0].frame).hex())
print(encode_peer(links.introduced("x", 1, frames[0], 0, 0)[-1].frame).hex())
for refusal in frames[1:]:
    links.answered(1, refusal, 0, 0)
    print(links.status(0)[0]["refusal"])
"""


@pytest.mark.full
@only(V0_1)
def test_a_released_and_a_current_station_refuse_each_other_with_the_remedy(released_code: Path) -> None:
    links = Links(Identity("g", "new", 1, 101, 7, 1), [Member(2, "old", 102)], {}, lambda slot: 0, False)
    link = codec.encode_peer(links.run_timers(0, 0)[0].frame).hex()
    answers = python(RELEASED_STATION, link, code=released_code).split()
    old_link, old_refusal = (codec.decode_peer(bytes.fromhex(text)) for text in answers)
    expected = f"version: 'old' uses station link 1.1 and 'new' uses 2.{LINK_VERSION[1]}; {UPGRADE_REMEDY}"

    links.answered(2, old_refusal, 0, 0)
    assert links.status(0)[0]["refusal"] == expected and not links.is_linked(2)

    (refusal,) = [effect.frame for effect in links.introduced("x", 2, old_link, 0, 0) if isinstance(effect, Answer)]
    assert links.slot_of("x") is None
    shown = python(RELEASED_STATION, link, codec.encode_peer(refusal).hex(), code=released_code)
    assert shown.splitlines()[-1] == expected
