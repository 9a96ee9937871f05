"""Bounds on misbehaving clients: token buckets, and a list of channels to ignore."""

from __future__ import annotations

from collections import OrderedDict
from collections.abc import Hashable
from typing import Final

CHANNELS_MAX: Final = 16_384


class DropList:
    """The most recently closed channels, whose frames are ignored because a ROUTER cannot close one connection.

    An older channel is forgotten. If it sends again, it has no session.
    """

    def __init__(self, channels_max: int = CHANNELS_MAX) -> None:
        self._channels_max = channels_max
        self._channels: dict[bytes, bool] = {}

    def add(self, channel: bytes, *, answer: bool) -> None:
        """Ignore `channel` from now on. With `answer`, its next frame is due one reply."""
        self._channels.pop(channel, None)
        self._channels[channel] = answer
        if len(self._channels) > self._channels_max:
            del self._channels[next(iter(self._channels))]

    def take_answer(self, channel: bytes) -> bool:
        """Return whether a dropped channel is due a reply, and mark that reply as sent."""
        answer = self._channels[channel]
        self._channels[channel] = False
        return answer

    def __contains__(self, channel: bytes) -> bool:
        return channel in self._channels

    def __len__(self) -> int:
        return len(self._channels)


class TokenBuckets:
    """Token buckets by key. Each starts full, so one that is full again need not be kept."""

    def __init__(self) -> None:
        self._buckets: OrderedDict[Hashable, tuple[float, int]] = OrderedDict()
        """(tokens, time of the last use), the oldest first."""

    def __len__(self) -> int:
        return len(self._buckets)

    def take(self, key: Hashable, now: int, burst: int, interval: int) -> bool:
        """Consume a token if one is left. A bucket holds `burst` tokens and gains one per `interval` microseconds."""
        while self._buckets and next(iter(self._buckets.values()))[1] <= now - burst * interval:
            self._buckets.popitem(last=False)
        tokens, since = self._buckets.pop(key, (float(burst), now))
        tokens = min(float(burst), tokens + (now - since) / interval)
        allowed = tokens >= 1
        self._buckets[key] = (tokens - 1 if allowed else tokens, now)
        return allowed

    def forget(self, key: Hashable) -> None:
        """Discard the bucket of `key`."""
        self._buckets.pop(key, None)
