"""The state file survives a torn end and a full disk, and is locked against a second process."""

from __future__ import annotations

import os
import shutil
import stat
import zlib

import cbor2
import pytest

from roamcast.mh_agent import StateWriteError
from roamcast.mh_agent.state.file import MAGIC, StateFile
from roamcast.mh_agent.state.log import StateLog
from roamcast.middleware.mobile_host.errors import StateError
from roamcast.middleware.mobile_host.state import Acked, NewIncarnation, Queued

FACTS = (NewIncarnation(7, 1, False), Queued(1, None, b"a"))


@pytest.fixture
def path(tmp_path):
    return tmp_path / "ada.state"


def open_log(path) -> StateLog:
    return StateLog(StateFile(path), cbor2.dumps, cbor2.loads, zlib.crc32)


def test_what_was_saved_is_there_after_a_restart(path):
    log = open_log(path)
    log.save(FACTS)
    log.save((Queued(2, "bob", b"b"),))
    log.close()
    assert open_log(path).initial_image.outbox == {1: (None, b"a", 0), 2: ("bob", b"b", 0)}


def test_a_save_is_visible_in_the_file_at_once(path):
    log = open_log(path)
    log.save((Queued(1, None, b"a body of its own"),))
    assert b"a body of its own" in path.read_bytes()
    log.close()


@pytest.mark.parametrize("bytes_lost", range(1, 12))
def test_a_torn_record_is_cut_and_the_file_goes_on(path, bytes_lost):
    log = open_log(path)
    log.save(FACTS)
    log.save((Queued(2, None, b""),))
    log.close()
    os.truncate(path, path.stat().st_size - bytes_lost)
    log = open_log(path)
    assert log.truncated_bytes > 0
    assert list(log.initial_image.outbox) == [1]
    log.save((Queued(2, None, b"again"),))
    log.close()
    log = open_log(path)
    assert (log.truncated_bytes, log.initial_image.outbox[2]) == (0, (None, b"again", 0))
    log.close()


def test_a_second_process_is_kept_out(path):
    log = open_log(path)
    with pytest.raises(StateError, match="in use"):
        StateFile(path)
    log.close()
    open_log(path).close()


def test_the_lock_holds_over_a_compaction(path):
    log = open_log(path)
    log.save((NewIncarnation(7, 1, False), Queued(1, None, b"x" * (1 << 20)), Acked(0, 0)))
    with pytest.raises(StateError, match="in use"):
        StateFile(path)
    log.close()


def test_another_file_is_left_alone(path):
    path.write_text("something else")
    with pytest.raises(StateError, match="not an agent's state file"):
        open_log(path)
    assert path.read_text() == "something else"


def test_a_state_of_another_release_is_left_alone(path):
    content = MAGIC.replace(b"1", b"2") + b"whatever"
    path.write_bytes(content)
    with pytest.raises(StateError):
        open_log(path)
    assert path.read_bytes() == content


def test_only_the_owner_may_read_it(path):
    open_log(path).close()
    assert stat.S_IMODE(path.stat().st_mode) == 0o600


def test_a_failed_replacement_leaves_the_old_content(path, monkeypatch):
    log = open_log(path)
    log.save(FACTS)
    log.close()
    before = path.read_bytes()
    file = StateFile(path)
    monkeypatch.setattr(os, "fsync", lambda number: (_ for _ in ()).throw(OSError(28, "No space left on device")))
    with pytest.raises(OSError, match="No space"):
        file.replace(b"new")
    assert path.read_bytes() == before
    file.close()


def test_a_send_to_a_deleted_state_fails(make_agent, path):
    agent = make_agent(state=path, suspended=True)
    path.unlink()
    with pytest.raises(StateWriteError, match="while in use; close the agent"):
        agent.send("bob", b"not durable")


@pytest.mark.parametrize("is_compacted", [False, True])
def test_a_sync_fails_once_another_file_has_taken_the_name(path, is_compacted):
    log = open_log(path)
    log.save(FACTS)
    log.sync()
    other = path.with_name("other")
    if is_compacted:  # the other file is the one that the log had open before
        os.link(path, other)
        log.compact()
    else:
        shutil.copy(path, other)
    os.replace(other, path)
    log.save((Queued(2, None, b"b"),))
    with pytest.raises(StateError, match="while in use"):
        log.sync()
    log.close()


@pytest.mark.parametrize("is_suspended", [False, True])
def test_closing_neither_fails_on_a_deleted_state_nor_restores_it(loaded, path, is_suspended):
    agent = loaded(state=path)
    agent.receive(0)
    if is_suspended:
        agent.suspend()
    path.unlink()
    agent.close()
    assert not path.exists()


def test_a_log_whose_folder_was_deleted_leaves_the_next_state_alone(tmp_path):
    path = tmp_path / "user" / "state"
    path.parent.mkdir()
    log = open_log(path)
    log.save(FACTS)
    shutil.rmtree(path.parent)
    path.parent.mkdir()
    open_log(path).close()
    content = path.read_bytes()
    with pytest.raises(StateError, match="while in use"):
        log.compact()
    log.close()
    assert path.read_bytes() == content
