"""Find the end of what waits for the host at one moment, although new messages keep arriving."""

from __future__ import annotations

from roamcast.middleware.mobile_host.session import Session


class BacklogMark:
    """A moment in a session. The answer to a later PING gives a position that covers everything pending at that moment.

    Silence cannot replace that position: a busy topic is never silent, and a station is silent while it fetches a body.
    A new session starts the mark again, because positions change.
    """

    def __init__(self, session: Session) -> None:
        self._session = session
        self._start()

    def _start(self) -> None:
        session = self._session
        self._epoch = session.inbox.last_epoch
        # The answer to an outstanding PING may have left the station before this moment, so it does not count.
        self._pongs = session.pongs + (2 if session.liveness.awaits_pong else 1)
        self.end: int | None = None
        """The lowest position that such an answer has named."""

    @classmethod
    def confirming(cls, session: Session) -> BacklogMark:
        """Return a mark that is answered once the station has all acknowledgements so far. It may have them already."""
        mark = cls(session)
        if session.is_confirmed:
            mark._pongs = session.pongs
        return mark

    def update(self) -> bool:
        """Read the session's last PONG. Return whether a PING that was sent after the moment has been answered."""
        session = self._session
        if session.inbox.last_epoch != self._epoch:
            self._start()
        if not session.is_open or session.pongs < self._pongs:
            return False
        if session.backlog_end is not None:
            self.end = session.backlog_end if self.end is None else min(self.end, session.backlog_end)
        return True

    @property
    def is_received(self) -> bool:
        """Whether the backlog has arrived."""
        inbox = self._session.inbox
        return self.end is not None and inbox.position >= self.end and not inbox.pages.is_awaited

    @property
    def is_acknowledged(self) -> bool:
        """Whether the application has acknowledged the backlog, and has been given all notices."""
        inbox = self._session.inbox
        return (
            self.end is not None
            and inbox.cursor >= self.end
            and not (inbox.pages.unacknowledged or inbox.notices_waiting)
        )
