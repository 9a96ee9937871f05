"""A full volume refuses new messages only."""

from __future__ import annotations

import errno
import os
import zlib
from contextlib import closing, suppress
from pathlib import Path

import cbor2
import pytest

from roamcast.mh_agent import StateWriteError
from roamcast.mh_agent.state.file import StateFile
from roamcast.mh_agent.state.log import StateLog
from roamcast.middleware.mobile_host.key_table import ROW
from roamcast.middleware.mobile_host.optional_facts import Keyed
from roamcast.middleware.model.host_frames import Data, Uack

pytestmark = pytest.mark.full


class Volume:
    """A folder whose files take at most `size` bytes."""

    def __init__(self, folder: Path) -> None:
        self.size = 600_000
        self._folder = folder
        self._write = os.write

    @property
    def used(self) -> int:
        return sum(file.stat().st_size for file in self._folder.iterdir())

    def _holds(self, descriptor: int) -> bool:
        written = os.fstat(descriptor)
        for file in self._folder.iterdir():
            with suppress(FileNotFoundError):  # another thread has renamed it
                if os.path.samestat(written, file.stat()):
                    return True
        return False

    def write(self, descriptor: int, data: bytes) -> int:
        if self._holds(descriptor):
            data = data[: max(0, self.size - self.used)]
            if not data:
                raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))
        return self._write(descriptor, data)


@pytest.fixture
def volume(credential, monkeypatch):
    volume = Volume(credential.parent.resolve())
    monkeypatch.setattr(os, "write", volume.write)
    return volume


def fill(agent) -> list[bytes]:
    bodies = []
    with pytest.raises(StateWriteError, match="space"):
        while True:
            body = str(len(bodies)).encode().ljust(10_000)
            agent.send("bob", body)
            bodies.append(body)
    with pytest.raises(StateWriteError, match="space"):
        agent.send("bob", bytes(10_000))
    return bodies


@pytest.mark.parametrize("sync", ["always", "deferred"])
@pytest.mark.parametrize("restart", [None, b"", b"\0\0\1\0torn"], ids=["same run", "next run", "after a crash"])
def test_an_agent_receives_and_empties_its_outbox(make_agent, station, volume, credential, saved_state, sync, restart):
    agent = make_agent(suspended=True, sync=sync, acknowledge="manual")
    bodies = fill(agent)
    if restart is not None:
        agent.close()
        with credential.with_suffix(".state").open("ab") as file:
            file.write(restart)
    volume.size = volume.used  # another app takes the rest
    if restart is not None:
        agent = make_agent(suspended=True, sync=sync, acknowledge="manual")
    agent.resume()
    epoch = station.welcome().epoch
    assert [station.expect(Data).body for _ in bodies] == bodies
    station.deliver(0, b"1")
    agent.receive(10).ack()
    state = saved_state()
    assert (state.cursor, [body for _, body, _ in state.outbox.values()]) == (1, bodies)

    station.send(Uack(epoch, len(bodies), 1, len(bodies)))
    assert agent.flush(10) and volume.used < volume.size / 3
    assert agent.send("bob", bytes(10_000)).number == len(bodies) + 1


def test_an_agent_with_a_small_state_goes_on_receiving_without_free_space(make_agent, station, volume, saved_state):
    agent = make_agent(acknowledge="manual")
    station.welcome()
    assert agent.wait_for(lambda: agent.status["state"] == "open", 10)
    for position in range(5):
        with agent._driver.lock:
            volume.size = volume.used
        station.deliver(position, b"x")
        agent.receive(10).ack()
        assert saved_state().cursor == position + 1
    assert agent.status["epoch"] == 1


def test_a_new_state_without_room_is_a_write_error(make_agent, volume):
    volume.size = volume.used
    with pytest.raises(StateWriteError, match="space") as raised:
        make_agent()
    assert isinstance(raised.value, OSError) and raised.value.errno == errno.ENOSPC


def test_a_message_without_room_leaves_no_key(make_agent, volume, saved_state):
    agent = make_agent(suspended=True)
    agent.send("bob", bytes(200_000), idempotency_key="saved")  # too large for the reserve, so the repair appends
    volume.size = volume.used
    with pytest.raises(StateWriteError, match="space"):
        agent.send("bob", b"", idempotency_key="failed")
    assert agent.send("bob", bytes(200_000), idempotency_key="saved").repeated
    assert len(saved_state().keys) == 1


def test_all_remembered_keys_fit_into_the_reserve(make_agent, station, volume, credential):
    volume.size = 1_300_000
    make_agent(suspended=True).close()
    with closing(StateLog(StateFile(credential.with_suffix(".state")), cbor2.dumps, cbor2.loads, zlib.crc32)) as log:
        log.save((Keyed(b"".join(ROW.pack(n.to_bytes(16), 7, n, 1) for n in range(10_000))),))
    agent = make_agent(suspended=True)
    count = len(fill(agent))
    agent.resume()
    station.send(Uack(station.welcome().epoch, count, 1, count))
    assert agent.flush(10)
    assert agent.send("bob", bytes(100_000)).state == "pending"
