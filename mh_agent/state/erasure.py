"""Remove received content from an agent's state, for a sign-out that keeps the outbox."""

from __future__ import annotations

import os
import zlib
from contextlib import closing
from pathlib import Path

import cbor2

from roamcast.mh_agent.state.file import StateFile
from roamcast.mh_agent.state.log import StateLog
from roamcast.middleware.mobile_host.state import Unparked


def erase_received(state: str | os.PathLike[str]) -> None:
    """Erase the unfinished events that a closed agent has parked in its state file. They never come again.

    They are the only received content in that file. The outbox and the host's place in its stream stay.

    Args:
        state: The path of the state file. Nothing happens if there is none.

    Raises:
        StateError: The state is in use or damaged.
        OSError: The file cannot be read or written.
    """
    if not (path := Path(state)).exists():
        return
    with closing(
        StateLog(StateFile(path), cbor2.dumps, cbor2.loads, zlib.crc32, f"the agent's state in {path}")
    ) as log:
        if parked := log.initial_image.parked:
            log.save(tuple(map(Unparked, parked)))
