"""Stores that show what survives a loss of power, and whose syncs can fail or block."""

from __future__ import annotations

import threading
import zlib

import cbor2

from roamcast.mh_agent.state.log import StateLog


class Store:
    """A store that cannot be repaired. `durable` is what survives a power loss."""

    def __init__(self) -> None:
        self.written = self.durable = b""
        self.fails = False

    def load(self) -> bytes:
        return self.durable

    def append(self, data: bytes) -> None:
        self.written += data

    def sync(self) -> None:
        if self.fails:
            raise OSError("no space")
        self.durable = self.written

    def image(self):
        copy = Store()
        copy.durable = self.durable
        return StateLog(copy, cbor2.dumps, cbor2.loads, zlib.crc32).initial_image


class RepairableStore(Store):
    def replace(self, data: bytes) -> None:
        if self.fails:
            raise OSError("no space")
        self.written = self.durable = data


class Gate:
    """Counts the calls of `cross`, and blocks them while it is shut."""

    def __init__(self) -> None:
        self.crossings = 0
        self._reached = threading.Event()
        self._open = threading.Event()
        self._open.set()

    def shut(self) -> None:
        self.crossings = 0
        self._reached.clear()
        self._open.clear()

    def open(self) -> None:
        self._open.set()

    def await_caller(self) -> None:
        assert self._reached.wait(30)

    def cross(self) -> None:
        self.crossings += 1
        self._reached.set()
        assert self._open.wait(30)


class GatedStore(RepairableStore):
    """A store whose syncs cross a gate. `overlaps` counts the writes that came during a sync."""

    def __init__(self) -> None:
        super().__init__()
        self.gate = Gate()
        self.appends = self.overlaps = 0
        self._is_syncing = False

    def append(self, data: bytes) -> None:
        self.appends += 1
        self.overlaps += self._is_syncing
        super().append(data)

    def sync(self) -> None:
        self.overlaps += self._is_syncing
        self._is_syncing = True
        try:
            self.gate.cross()
            super().sync()
        finally:
            self._is_syncing = False

    def bodies(self) -> list[bytes]:
        return [body for _, body, _ in self.image().outbox.values()]


class MinimalStore:
    """A store with only the required methods."""

    def __init__(self, content: bytes = b"") -> None:
        self.content = content

    def load(self) -> bytes:
        return self.content

    def append(self, data: bytes) -> None:
        self.content += data
