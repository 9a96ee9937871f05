"""A delivery log without a station: a manual clock, and a list in place of the store."""

from __future__ import annotations

from collections.abc import Sequence
from pathlib import Path
from typing import Any

from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey

from roamcast.middleware.model.delivery_log import CLOSED, Logged
from roamcast.middleware.model.settings import DAY
from roamcast.mss_station.config.schema import LogHead
from roamcast.mss_station.config.signing import Signer
from roamcast.mss_station.log.files import segment_path, segments
from roamcast.mss_station.log.writer import DeliveryLog
from roamcast.mss_station.store import DropTail, PutTail, TailWrite
from roamcast.mss_station.system.files import StationInfo
from roamcast.mss_station.system.metrics import Metrics
from roamcast.transport.segment.keys import SignedBy
from roamcast.transport.segment.reader import read_segment

SECRET = Ed25519PrivateKey.from_private_bytes(bytes(range(32)))
CARD = StationInfo("north", 3, "g", 77, "tcp://n:1", "tcp://n:2", "k" * 40, "00" * 32)
WALL = 1_800_000_000_000_000
MIDNIGHT = DAY - WALL % DAY


class LogRig:
    """One station's log across restarts, with its clock and the tail that the store would hold."""

    def __init__(self, directory: Path) -> None:
        self.directory = directory
        self.time = 0
        self.tail: list[PutTail] = []
        self.heads: dict[int, LogHead] = {}
        self.metrics = Metrics()
        self.start()

    def now(self) -> int:
        return self.time

    def wall(self) -> int:
        return WALL + self.time

    def start(self) -> None:
        clock: Any = self
        self.log = DeliveryLog(
            self.directory,
            CARD,
            Signer(SECRET, "g"),
            self.tail,
            lambda: self.heads,
            clock,
            self.metrics,
            keep=lambda: 40 * 366 * DAY,  # the files carry this machine's real time
        )

    def tick(self, *numbers: int, commits: bool = True, committed: bool = True) -> None:
        """Run a tick that logs these numbers."""
        writes = self.log.stage([Logged(CLOSED, (number, 0, 0)) for number in numbers], commits)
        if committed:
            self.commit(writes)
        self.log.end_tick(committed, commits)

    def commit(self, writes: Sequence[TailWrite]) -> None:
        for write in writes:
            match write:
                case DropTail(upto):
                    self.tail = [each for each in self.tail if each.id > upto]
                case PutTail():
                    assert all(each.id < write.id for each in self.tail)
                    self.tail.append(write)

    def logged(self) -> list[int]:
        """Return the numbers in all segments, checking their signatures, chain and numbering."""
        found: list[int] = []
        prev = b""
        for seq in segments(self.directory):
            segment = read_segment(segment_path(self.directory, seq).read_bytes(), verify)
            assert segment.status in ("closed", "open"), (segment.status, segment.reason)
            assert (segment.header.seq, segment.header.prev) == (seq, prev)
            columns = segment.columns(CLOSED)
            assert list(columns.get("seq", ())) == list(range(segment.events))
            found += list(columns.get("slot", ()))
            prev = segment.end
        return found


verify = SignedBy([SECRET.public_key().public_bytes_raw()])
