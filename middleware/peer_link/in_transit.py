"""Track what is in transit on the connection to a peer, so that it is not retransmitted there.

The protocols between stations retransmit on short timers. A TCP connection loses nothing while it lasts, so a copy of
something that is still queued on it only delays everything else. The sender records a key for each payload, follows
the payloads with a `Mark`, and drops copies until the peer echoes that mark. The echo travels behind the peer's
acknowledgements and its older requests, so a request that arrives after the echo reports a real loss.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Hashable, Sequence
from dataclasses import replace
from itertools import compress
from typing import Final

from roamcast.middleware.model import station_frames as frames
from roamcast.middleware.model.mail_frames import MailBatch
from roamcast.middleware.model.settings import MS, SECOND

MARK_INTERVAL: Final = SECOND
"""Time between marks while frames are in transit. An echo confirms all earlier marks, so one may be lost."""
URGENT_MARK_INTERVAL: Final = 200 * MS
"""The same, after a copy was dropped: the original may have arrived and been discarded."""
KEYS_MAX: Final = 1 << 16
"""The most payloads that are tracked. Further ones are not, so they may be sent twice; the receiver ignores copies."""
ROUND_TRIP_SAMPLES: Final = 4
ROUND_TRIP_MAX: Final = 3 * SECOND
"""Longer samples measure a queue or a pause, not the link."""
_FIRST_MARK_KEY: Final = "link"
"""A dummy key without a payload. It makes a mark due at once on a new connection, whose echo measures a round trip."""

Keys = Sequence[Hashable]


def payload_keys(frame: frames.StationFrame) -> Keys:
    """Return one key for each payload of `frame`, in order; none if the frame is cheap to repeat."""
    match frame:
        case frames.DataBatch():
            return [("row", frame.origin, row.n) for row in frame.rows]
        case frames.Body():
            return [("body", frame.origin, body.n) for body in frame.bodies]
        case MailBatch():
            return [("mail", mail.number) for mail in frame.mails]
        case frames.State():
            return [("state", frame.host_id, frame.epoch, frame.parts)]
        case frames.SpoolPart():
            return [("spool", frame.host_id, frame.epoch, frame.index, frame.count)]
        case frames.Adopt():
            return [("adopt", frame.image.key, None)]
        case frames.AdoptPart():
            return [("adopt", frame.key, frame.index)]
        case frames.Snapshot():
            return [("snapshot", frame.request)]
        case frames.Keep():
            return [frame]
        case _:
            return ()


class InTransit:
    """The payloads in transit on one connection, and its round trip. Times are monotonic microseconds.

    Args:
        round_trip: the first sample, from the exchange of `Link`.
    """

    def __init__(self, round_trip: int) -> None:
        self._sent_after: dict[Hashable, int] = {_FIRST_MARK_KEY: -MARK_INTERVAL}
        """By key: the time of the last mark before that payload."""
        self._marked_at = -MARK_INTERVAL
        self._interval = MARK_INTERVAL
        self._samples = deque([round_trip], ROUND_TRIP_SAMPLES)

    def __contains__(self, key: Hashable) -> bool:
        return key in self._sent_after

    @property
    def round_trip(self) -> int:
        """The shortest of the recent round trips."""
        return min(*self._samples, ROUND_TRIP_MAX)

    def add(self, keys: Keys) -> None:
        """Record payloads that the connection has accepted, unless `KEYS_MAX` are already tracked."""
        if len(self._sent_after) < KEYS_MAX:
            self._sent_after.update(dict.fromkeys(keys, self._marked_at))

    def without_copies[F: frames.StationFrame](self, frame: F) -> F | None:
        """Return `frame` without the payloads that are in transit, or None if nothing is left."""
        new = [key not in self._sent_after for key in payload_keys(frame)]
        if all(new):
            if isinstance(frame, frames.AdoptPart):
                self._hold_earlier_parts(frame)
            return frame
        self._interval = URGENT_MARK_INTERVAL
        if not any(new):
            return None
        if isinstance(frame, frames.DataBatch):
            return replace(frame, rows=tuple(compress(frame.rows, new)))
        if isinstance(frame, frames.Body):
            return replace(frame, bodies=tuple(compress(frame.bodies, new)))
        if isinstance(frame, MailBatch):
            return replace(frame, mails=tuple(compress(frame.mails, new)))
        return frame

    def _hold_earlier_parts(self, part: frames.AdoptPart) -> None:
        """Keep an adopted record in transit until its last part, because it is acknowledged as a whole."""
        keys = [("adopt", part.key, i) for i in (None, *range(part.index))]
        self.add([key for key in keys if key in self._sent_after])

    def next_deadline(self) -> int | None:
        """Return when the next mark is due, or None if nothing is in transit."""
        return self._marked_at + self._interval if self._sent_after else None

    def take_mark(self, now: int) -> frames.Mark | None:
        """Return the mark to send now, if one is due."""
        due = self.next_deadline()
        if due is None or now < due:
            return None
        self._marked_at = now
        self._interval = MARK_INTERVAL
        return frames.Mark(now)

    def confirm(self, echo: frames.MarkEcho, now: int) -> None:
        """Forget everything that was sent before the echoed mark."""
        if echo.time > self._marked_at:  # a mark of an earlier process, whose clock was ahead
            return
        self._samples.append(now - echo.time)
        self._sent_after = {key: after for key, after in self._sent_after.items() if after >= echo.time}
