"""The state file survives a power failure after `sync` and `replace`. Killing a process cannot show that."""

import os
import sys
from contextlib import closing

import pytest

from roamcast.mh_agent.state.file import MAGIC, StateFile


@pytest.mark.skipif(sys.platform != "linux", reason="other systems sync with other calls")
def test_a_power_failure_keeps_what_was_synced_or_replaced(tmp_path, monkeypatch):
    """A folder keeps the names that it had at its last sync, and a file the content that it had at its own."""
    names, contents = {}, {}

    def fsync(descriptor):
        inode, files = os.fstat(descriptor).st_ino, {file.stat().st_ino: file for file in tmp_path.iterdir()}
        if inode == tmp_path.stat().st_ino:
            names.update({file.name: number for number, file in files.items()})
        else:
            contents[inode] = files[inode].read_bytes()

    monkeypatch.setattr(os, "fsync", fsync)
    with closing(StateFile(tmp_path / "state")) as state:
        for snapshot in (b"first", b"compacted"):
            state.replace(snapshot)
            assert contents.get(names.get("state")) == MAGIC + snapshot
            state.append(b" and more")
            state.sync()
            assert contents.get(names.get("state")) == MAGIC + snapshot + b" and more"
