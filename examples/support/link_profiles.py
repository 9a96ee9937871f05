"""Network conditions that the fault proxy can impose on a link, and named profiles for common networks."""

from __future__ import annotations

from dataclasses import asdict, dataclass

from examples.support.shaper import Shaper


@dataclass(frozen=True, kw_only=True)
class LinkProfile:
    """The delay, rates and stalls of a link. Zero turns a property off."""

    round_trip_s: float = 0.0
    """Propagation delay, half in each direction."""
    up_bits_per_s: float = 0
    """Rate of TCP payload from the client to the target."""
    down_bits_per_s: float = 0
    """Rate of TCP payload from the target to the client."""
    jitter_s: float = 0.0
    """Each packet is delayed by a further random time up to this. Packets stay in order."""
    stall_every_s: float = 0.0
    """How long the link works between two stalls."""
    stall_s: float = 0.0
    """How long a stall lasts. Neither direction transmits during a stall."""

    def __post_init__(self) -> None:
        for name, value in asdict(self).items():
            if not value >= 0:
                raise ValueError(f"{name} is {value}; use a positive number, or 0 to turn it off")
        if bool(self.stall_every_s) != bool(self.stall_s):
            raise ValueError("only one of stall_every_s and stall_s is set; set both or neither")

    def lines(self, now: float, seed: int) -> tuple[Shaper, Shaper]:
        """Return the timing models of both directions, for `Proxy.shape`."""
        up = Shaper(self, self.up_bits_per_s, now, f"up {seed}")
        return up, Shaper(self, self.down_bits_per_s, now, f"down {seed}")

    def __str__(self) -> str:
        parts = [
            f"{self.round_trip_s * 1000:g} ms round trip",
            f"{_rate(self.up_bits_per_s)} up",
            f"{_rate(self.down_bits_per_s)} down",
        ]
        if self.jitter_s:
            parts.append(f"{self.jitter_s * 1000:g} ms jitter")
        if self.stall_s:
            parts.append(f"a {self.stall_s:g} s stall after every {self.stall_every_s:g} s")
        return ", ".join(parts)


def _rate(bits_per_s: float) -> str:
    if not bits_per_s:
        return "unlimited"
    return f"{bits_per_s / 1e6:g} Mbit/s" if bits_per_s >= 1e6 else f"{bits_per_s / 1e3:g} kbit/s"


PROFILES = {
    "lan": LinkProfile(round_trip_s=0.002, up_bits_per_s=100_000_000, down_bits_per_s=100_000_000),
    "lte": LinkProfile(round_trip_s=0.07, up_bits_per_s=5_000_000, down_bits_per_s=12_000_000, jitter_s=0.01),
    "3g": LinkProfile(round_trip_s=0.3, up_bits_per_s=384_000, down_bits_per_s=1_600_000, jitter_s=0.04),
    "edge": LinkProfile(
        round_trip_s=0.8,
        up_bits_per_s=60_000,
        down_bits_per_s=120_000,
        jitter_s=0.1,
        stall_every_s=20,
        stall_s=3,
    ),
    "satellite": LinkProfile(round_trip_s=1.2, up_bits_per_s=240_000, down_bits_per_s=384_000, jitter_s=0.1),
}
"""Typical conditions of each network. `satellite` is a portable terminal on a geostationary service."""

WORST_CASE = LinkProfile(round_trip_s=3, up_bits_per_s=10_000, down_bits_per_s=10_000)
"""The slowest link that Roamcast supports with default settings."""
