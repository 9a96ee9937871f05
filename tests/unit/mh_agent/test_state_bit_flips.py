"""No flipped bit before the last complete record of a state file passes for a torn write."""

from __future__ import annotations

import os
import zlib
from contextlib import closing

import cbor2
import pytest

from roamcast.mh_agent.state.file import StateFile
from roamcast.mh_agent.state.log import StateLog
from roamcast.middleware.mobile_host.errors import StateError
from roamcast.middleware.mobile_host.state import Acked, Given, NewIncarnation, Queued, Welcomed

ENDINGS = {"message": Queued(4, "bob", b"last"), "acknowledgement": Acked(1, 3)}


def open_log(path) -> StateLog:
    return StateLog(StateFile(path), cbor2.dumps, cbor2.loads, zlib.crc32)


def write_records(path):
    """Write a snapshot and records of all forms, and return the open log."""
    log = open_log(path)
    log.save((NewIncarnation(7, 1, False), Welcomed(1, 1, 0, False, 0), Queued(1, None, b"in the snapshot")))
    log.compact()
    start = path.stat().st_size
    log.save((Acked(1, 1),))
    record = path.read_bytes()[start:]
    log.save((Queued(2, "bob", record), Queued(3, None, bytes(12))))  # bodies that look like a record and a hole
    log.save((Given(((1, 2),), "boot"),))
    log.save((Given(((1, 3),), "boot"), Acked(1, 2, (), ((1, 2),))))
    return log


def unnoticed_flips(path, size):
    """Flip each bit of the first `size` bytes in turn, and return those with which the file opens."""
    intact = path.read_bytes()
    unnoticed = []
    for bit in range(8 * size):
        damaged = bytearray(intact)
        damaged[bit // 8] ^= 1 << bit % 8
        path.write_bytes(damaged)
        try:
            open_log(path).close()
        except StateError:
            assert path.read_bytes() == damaged
        else:
            unnoticed.append(bit)
    path.write_bytes(intact)
    return unnoticed


@pytest.mark.long
@pytest.mark.full("message-complete")
@pytest.mark.parametrize("is_torn", [False, True], ids=["complete", "torn"])
@pytest.mark.parametrize("ending", ENDINGS)
def test_every_flip_before_the_last_complete_record_is_damage(tmp_path, ending, is_torn):
    path = tmp_path / "ada.state"
    with closing(write_records(path)) as log:
        size = path.stat().st_size
        log.save((ENDINGS[ending],))
        if is_torn:
            log.save((Acked(1, 4),))
            os.truncate(path, path.stat().st_size - 3)
    assert unnoticed_flips(path, size) == []
    with closing(open_log(path)) as log:
        assert log.initial_image.incarnation == 7
