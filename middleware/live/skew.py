"""The check that this station's clock is accurate enough for live messages, and the fastest clock of the group."""

from __future__ import annotations

from typing import NamedTuple

from roamcast.middleware.model.settings import MS, SECOND
from roamcast.middleware.model.writes import PutClockLag
from roamcast.middleware.peer_link.clocks import INTERVAL
from roamcast.middleware.state.station import StationState

SAMPLE_TIMEOUT = 4 * INTERVAL
"""The time within which a linked peer reports its clock again, even after the local clock has jumped."""
LAG_STEP = 10 * MS
"""The change of the lag behind the fastest clock from which it is stored again."""
LAG_MAX = 300 * SECOND
"""The largest lag that counts. It limits the harm of a wrong clock, and of a stored lag that is outdated."""
PEAK_KEPT = 3_600 * SECOND
"""The time for which agents may still follow a fast clock after it has been set back."""
PEAK_JITTER = SECOND
"""The most by which a clock can seem to fall between two measurements without having been set back."""


class _Sample(NamedTuple):
    """One measurement of a peer's clock. Times are in microseconds."""

    ahead: int
    """The peer's clock minus the local wall clock."""
    base: int
    """The local wall clock minus the monotonic clock at the time of the measurement."""
    at: int
    """The monotonic time of the measurement."""


class SkewCheck:
    """The comparison with the peers' clocks. The local clock is wrong if it is too far from a majority of them."""

    def __init__(self, station: StationState) -> None:
        self._station = station
        self._samples: dict[int, _Sample] = {}
        self._base = 0
        """The wall clock minus the monotonic clock at the last evaluation."""
        self._jumped = 0
        """The size of a forward jump of the local clock, until most peers have been measured again; otherwise 0."""
        self._off = 0
        """The median of the peers' clocks minus the local one, if the local clock is wrong; otherwise 0."""
        self._peak_base = self._peak_until = 0
        """The fastest recent clock minus the monotonic clock, and the monotonic time until which that counts."""

    def compare(self, peer: int, ahead: int) -> None:
        """Record that the clock of `peer` is `ahead` microseconds ahead of the local clock."""
        station = self._station
        self._samples[peer] = _Sample(ahead, station.wall + station.clock.lead - station.now, station.now)
        if (fastest := self.fastest_clock()) >= self.recent_clock() - PEAK_JITTER:
            self._peak_base, self._peak_until = fastest - station.now, station.now + PEAK_KEPT
        self._evaluate()
        if abs((lag := self._lag()) - station.clock_lag) >= LAG_STEP:
            station.clock_lag = lag
            station.persist(PutClockLag(lag))

    def _lag(self) -> int:
        """Return the lag behind the fastest clock. The stored value stands for the peers that were not measured."""
        station = self._station
        stored = 0 if self._samples.keys() >= set(station.fifo.peers) else station.clock_lag
        return min(max(self.fastest_clock() - station.wall, stored), LAG_MAX)

    def group_clock(self) -> int:
        """Return `fastest_clock` within `LAG_MAX`, including the peers that were last measured before a restart."""
        return self._station.wall + self._lag()

    def fastest_clock(self) -> int:
        """Return the latest UTC time that this station or a peer shows, going by each peer's last measurement."""
        station = self._station
        return max([station.wall, *(station.now + sample.base + sample.ahead for sample in self._samples.values())])

    def recent_clock(self) -> int:
        """Return `fastest_clock` as it would be if no clock had been set back within `PEAK_KEPT`."""
        now = self._station.now
        return max(self.fastest_clock(), now + self._peak_base if now < self._peak_until else 0)

    def _evaluate(self) -> None:
        """Decide whether the local clock is wrong, and report a change to the operator.

        If the wall clock has fallen behind the monotonic clock, it was set back, and the samples are corrected. If it
        has gained, the monotonic clock may have stopped during sleep. A sample then counts unchanged, unless the gain
        exceeds `live-skew`, in which case the peer must be measured again.
        """
        station = self._station
        before = self._off
        limit = station.settings.live_skew
        self._base = station.wall + station.clock.lead - station.now
        samples = [sample for slot, sample in self._samples.items() if slot in station.fifo.peers]
        jumps = [self._base - sample.base for sample in samples if station.now <= sample.at + SAMPLE_TIMEOUT]
        jumps = [jump for jump in jumps if jump > limit]
        known = sorted(
            sample.ahead - min(0, self._base - sample.base) for sample in samples if self._base - sample.base <= limit
        )
        self._jumped = max(jumps) if len(jumps) > len(known) else 0
        if self._jumped:
            return
        far = [sample for sample in known if abs(sample) > limit]
        self._off = known[len(known) // 2] if 2 * len(far) > len(known) else 0
        if bool(self._off) != bool(before):
            level, event = ("alarm", "live-refused") if self._off else ("info", "live-resumed")
            station.notice(level, event, clock_off_ms=-self._off // MS, limit_ms=limit // MS)

    def refusal(self) -> tuple[str, str] | None:
        """Return (code, text) if live messages must be refused, or None. A step of the local clock counts at once."""
        lead = self._station.clock.lead
        if self._samples and (self._jumped or abs(self._station.wall + lead - self._station.now - self._base) > MS):
            self._evaluate()
        if self._jumped:
            text = f"the clock of this station has jumped ahead by {self._jumped // MS} ms, or the machine has slept"
            return "clock", f"{text}; live messages resume once the clock has been compared with the peers' clocks"
        if not (off := self._off or -lead):  # the time that replaces a wrong clock is too coarse for live messages
            return None
        limit = self._station.settings.live_skew // MS
        side = "behind" if off > 0 else "ahead of"
        text = f"the clock of this station is {abs(off) // MS} ms {side} those of the others"
        return "clock", f"{text}; live messages allow at most {limit} ms"
