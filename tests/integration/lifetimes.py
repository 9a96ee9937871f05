"""Short and long lifetimes of messages and hosts."""

from __future__ import annotations

import time

BRIEF_S = 0.05
LONG_S = 3_600
ROUND_TRIP_S = 1.0
"""More than the time by which a lifetime may exceed its `ttl`."""


def outlive(ttl_s=BRIEF_S):
    time.sleep(ttl_s + ROUND_TRIP_S)


SHORT_ABSENCE = {"ephemeral-away-max": "1s", "away-max": "1s", "clock-settle": "1s"}
