"""The resume token: the host's position in a form that every station understands (docs/internals/failover.md).

A station reports its DELIV vector at each entry. The agent orders nothing with these vectors. It merges
them into the three vectors of a `ResumeToken`, stores two of them, and returns them in HELLO and ACK.

A stored host that has no token returns through replay by id (`inbox`), which goes on in the first session that grants
one. The token becomes *valid* once that is over, and stays valid until a WELCOME without a grant or a new incarnation.

`past` keeps the host away from a station that lacks something that the host has seen, so it is durable before the
application sees that. With a station that is *alone* (`Welcome.is_alone`), it need only be written. Any other station
that can ever admit the host starts from a copy of this one's store, which is taken after the session has ended. So even
if a power failure takes `past` back, no station can lack what the session has brought.
"""

from __future__ import annotations

from collections import deque
from itertools import takewhile
from typing import Protocol

from roamcast.middleware.mobile_host.state import Token
from roamcast.middleware.model.host_frames import JOINED_AT, Grant, ResumeToken
from roamcast.middleware.model.rows import Vector, entry, raised


class StreamEntry(Protocol):
    """An entry of the host's stream."""

    slot: int
    n: int

    @property
    def passed(self) -> bool:
        """Whether it has been delivered, or needs no delivery."""

    @property
    def settled(self) -> bool:
        """Whether it has been acknowledged, together with any retained message."""


_Mark = tuple[int, Vector, StreamEntry | None]
"""A position of the stream, the vector that covers everything up to it, and its entry, or None if the stream only
skipped entries. There is one for each message, and a plain tuple is the cheapest to make."""


class TokenTracker:
    """The token of one incarnation. It does nothing until a station grants one."""

    def __init__(self, stored: Token) -> None:
        self.is_valid = bool(stored.acked)
        self.is_granted = False
        """Whether the current session's frames carry vectors."""
        self.acked_sub = stored.acked_sub
        """See `Token`."""
        self._acked = self._given = stored.acked
        self._past = stored.past
        self._saved = stored
        self._reported: Vector = ()
        self._received: list[int] = []
        """The vector at the last position received, while `is_granted`."""
        self._marks: deque[_Mark] = deque()
        """The points that are not acknowledged, in order of delivery, also from earlier sessions."""
        self._skipped: deque[tuple[int, int, int]] = deque()
        self._marks_before_frame = 0

    # ---- sessions ----

    def open(self, grant: Grant | None, at: int) -> None:
        """Start a session whose positions begin after `at`."""
        if grant is None:
            self.is_valid = False
            self._acked = self._given = self._past = ()
            self._marks.clear()
            return
        self.is_granted = True
        self._received = list(grant.base)
        self._past = raised(self._past, grant.past)
        if at in (-1, JOINED_AT):  # no spool comes first
            self._marks.append((at, grant.base, None))

    def close(self) -> None:
        """End the session: forget the entries that have not been delivered, and note where the next one starts."""
        self.is_granted = False
        if not self.is_valid:
            self._acked = ()
            self._marks.clear()
            return
        self._marks = deque(takewhile(lambda mark: mark[2] is None or mark[2].passed, self._marks))
        self._given = raised(self._given, self._marks[-1][1] if self._marks else self._acked)

    def token(self) -> ResumeToken | None:
        """Return the token for a HELLO, or None if there is no valid one."""
        # The session starts after `given`. If it started after `acked`, a process that has read a message and not yet
        # acknowledged it would get that message again after every reconnect.
        return ResumeToken(self._acked, raised(self._given, self._acked), self._past) if self.is_valid else None

    # ---- frames ----

    def begin_frame(self, skipped: tuple[tuple[int, int, int], ...]) -> None:
        """Start a MSG frame. `received` follows for each entry, and then `end_frame`."""
        self._skipped = deque(skipped)
        self._marks_before_frame = len(self._marks)

    def received(self, position: int, stream_entry: StreamEntry) -> None:
        """Add the frame's next entry, while `is_granted`. One at a negative position is replayed, and has no vector."""
        if position < 0:
            return
        received, slot = self._received, stream_entry.slot
        if slot >= len(received):  # `_raise`, without the cost of a call for each message
            received += [0] * (slot + 1 - len(received))
        if stream_entry.n > received[slot]:
            received[slot] = stream_entry.n
        vector = self._vector_at(received, position) if self._skipped else tuple(received)
        self._marks.append((position, vector, stream_entry))

    def end_frame(self, last: int) -> None:
        """End a frame whose positions extend to `last`."""
        if not self.is_granted or last < -1:
            return
        vector = self._vector_at(self._received, last)
        extends_last = self.is_valid and bool(self._marks) and self._marks[-1][2] is None
        if len(self._marks) == self._marks_before_frame and not extends_last:
            self._marks.append((last, vector, None))
        else:
            position, _, stream_entry = self._marks[-1]
            self._marks[-1] = position, vector, stream_entry
        self._past = raised(self._past, vector)

    def _vector_at(self, received: list[int], position: int) -> Vector:
        while self._skipped and self._skipped[0][0] <= position:
            self._raise(received, *self._skipped.popleft()[1:])
        return tuple(received)

    @staticmethod
    def _raise(received: list[int], slot: int, n: int) -> None:
        if slot >= len(received):
            received += [0] * (slot + 1 - len(received))
        received[slot] = max(received[slot], n)

    def extend_past(self, vector: Vector) -> None:
        """Add the entries that precede a live message or a notice."""
        # Bob sends a durable message to Carol, and then a live one to this host. The host fails over, and writes to
        # Carol in response. Unless `past` covers Bob's durable message, the new station may not have it yet, and Carol
        # gets the effect before its cause.
        if vector:
            self._past = raised(self._past, vector)

    # ---- acknowledgements ----

    def advance(self) -> None:
        """Move a valid token past the acknowledged entries."""
        marks = self._marks
        vector = None
        # Delivery is not enough. Stations delete what `acked` covers, so a message would be lost if the process crashed
        # while the application was still handling it.
        while marks and ((first := marks[0][2]) is None or first.settled):
            vector = marks.popleft()[1]
        if vector is not None:
            self._acked = raised(self._acked, vector)

    def advance_to(self, cursor: int) -> bool:
        """Move a token that is not valid yet to the session's `cursor`. Return whether it has a vector there."""
        while self._marks and self._marks[0][0] <= cursor:
            self._acked = self._marks.popleft()[1]
        return bool(self._acked)

    def may_follow(self, slot: int, n: int) -> bool:
        """Return whether the entry (slot, n) from an earlier session can still be replayed."""
        return entry(self._acked, slot) < n <= entry(self._past, slot)

    def validate(self) -> None:
        """Start using the token. `advance_to` must have returned True."""
        self.is_valid = True

    def sub_acknowledged(self, number: int) -> None:
        """Remember a SUB that is acknowledged before its retained message, so that a restart does not repeat it."""
        self.acked_sub = number

    @property
    def is_unreported(self) -> bool:
        """Whether the station has yet to learn of the token's progress."""
        return self.is_valid and self._acked != self._reported

    def report(self) -> Vector:
        """Return the vector for an ACK or PING; () without a valid token."""
        self._reported = self._acked if self.is_valid else ()
        return self._reported

    def take_unsaved(self) -> Token | None:
        """Return the fact to save in this tick, or None if nothing has changed."""
        saved = self._saved
        # `past` is saved too. The application reads a question, queues its reply, and crashes before it acknowledges.
        # Without the saved vector, the next run could attach at a station that lacks the question, and other hosts
        # would get the reply first.
        current = (self._acked, self._past, self.acked_sub) if self.is_valid else ((), (), 0)
        if current == (saved.acked, saved.past, saved.acked_sub):
            return None
        self._saved = Token(*current)
        return self._saved
