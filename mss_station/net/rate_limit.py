"""Token buckets: how often someone may do something.

Channels whose frames are ignored: a ROUTER cannot close one peer (overview section 3).
"""

from __future__ import annotations

from collections.abc import Hashable
from typing import Final

CHANNELS_MAX: Final = 16_384


class DropList:
    """The newest `channels_max` channels that were closed. An older one that speaks again has no session any more."""

    def __init__(self, channels_max: int = CHANNELS_MAX) -> None:
        self._channels_max = channels_max
        self._channels: dict[bytes, bool] = {}

    def add(self, channel: bytes, *, answer: bool) -> None:
        """Ignore frames of `channel` from now on. answer: its next frame is to be answered, once."""
        self._channels.pop(channel, None)
        self._channels[channel] = answer
        if len(self._channels) > self._channels_max:
            del self._channels[next(iter(self._channels))]

    def take_answer(self, channel: bytes) -> bool:
        """Whether this frame of a dropped channel is the one to be answered."""
        answer = self._channels[channel]
        self._channels[channel] = False
        return answer

    def __contains__(self, channel: bytes) -> bool:
        return channel in self._channels

    def __len__(self) -> int:
        return len(self._channels)


class Buckets:
    """One bucket for each key; full at first."""

    def __init__(self) -> None:
        self._buckets: dict[Hashable, tuple[float, int]] = {}

    def take(self, key: Hashable, now: int, burst: int, interval: int) -> bool:
        """Take a token, if there is one. A bucket holds `burst` tokens and gets one every `interval` microseconds."""
        tokens, since = self._buckets.get(key, (float(burst), now))
        tokens = min(float(burst), tokens + (now - since) / interval)
        allowed = tokens >= 1
        self._buckets[key] = (tokens - 1 if allowed else tokens, now)
        return allowed

    def forget(self, key: Hashable) -> None:
        """The key is gone."""
        self._buckets.pop(key, None)
