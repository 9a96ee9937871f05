"""The scheduling state of each attached host, which decides how the downlink sends it its next messages.

A *place* is a set of sessions, like a run queue of an operating system. Each session is in exactly one place. The hosts
in the first two are *up to date*, and can share their frames:

- `at_broadcast`: the host has been sent everything up to `Places.position`, where the last shared frame with a
  broadcast ended. One counter serves all these hosts, so a broadcast need not update each session.
- `past_broadcast`: the host has since received a direct or topic message, in a tick without a broadcast. The next
  broadcast returns it to `at_broadcast`.

The other hosts get frames of their own:

- `blocked`: the host must first acknowledge entries, or the retained messages of a wildcard.
- `awaiting`: its stream waits for a body, or for the delivery of its JOIN or of the end of a subscription.
- `due`: it is served at the end of this tick.
- `queued`: it was due, but must read the backlog, and other hosts have used up the tick's budget for that.

`Downlink` moves the hosts that it sends frames to. The other parts only make a host due, when its stream has changed or
can go on.
"""

from __future__ import annotations

from collections.abc import Iterable
from itertools import islice

from roamcast.middleware.model.effects import Channel
from roamcast.middleware.state.session import HostSession

Place = dict[Channel, HostSession]


class Places:
    """The place of each session, and the last position that it has been sent. `position` is the end of the log."""

    def __init__(self, position: int) -> None:
        self.position = position
        """The position at which the last shared frame with a broadcast ended."""
        self.at_broadcast: Place = {}
        self.past_broadcast: Place = {}
        self.blocked: Place = {}
        """Hosts with a full window or send queue. They are served again on their next acknowledgement or ping."""
        self.awaiting: Place = {}
        """Hosts whose stream cannot go on yet. The event that they wait for makes them due."""
        self.due: Place = {}
        self.queued: Place = {}

    @property
    def has_work(self) -> bool:
        """Whether some host is due or queued."""
        return bool(self.due or self.queued)

    def sent_to(self, session: HostSession) -> int:
        """Return the last position sent in `session`."""
        return self.position if session.channel in self.at_broadcast else session.sent

    def end_of(self, channel: Channel) -> int | None:
        """Return the last position sent on `channel` if its host is up to date; otherwise None."""
        session = self.past_broadcast.get(channel)
        return self.position if channel in self.at_broadcast else None if session is None else session.sent

    def sharing(self, channels: Iterable[Channel]) -> list[HostSession]:
        """Return the sessions of those `channels` whose hosts are up to date."""
        at_broadcast, past_broadcast = self.at_broadcast, self.past_broadcast
        return [
            session for channel in channels if (session := at_broadcast.get(channel) or past_broadcast.get(channel))
        ]

    # ---- events ----

    def serve(self, channel: Channel) -> None:
        """Make the host on `channel` due, whatever its place."""
        if (session := self.take(channel)) is not None:
            self.due[channel] = session

    def window_opened(self, channel: Channel) -> None:
        """Make a blocked host due, after a frame from it or once its send queue has drained."""
        if channel in self.blocked:
            self.serve(channel)

    def wake(self, channel: Channel) -> None:
        """Make an awaiting host due, because what it waits for may have happened."""
        if channel in self.awaiting:
            self.serve(channel)

    def block(self, channel: Channel, prev: int | None) -> None:
        """Block a channel whose send queue refused the frames after position `prev`, and rewind it to `prev`."""
        if (session := self.take(channel)) is not None:
            self.blocked[channel] = session
            if prev is not None:
                session.sent = min(session.sent, prev)
                session.entries.rewind(prev)
                session.pages.end_transfer()  # its SUB was in the last of these frames

    # ---- the downlink's moves ----

    def take(self, channel: Channel) -> HostSession | None:
        """Remove `channel` from its place, and return its session with `sent` up to date."""
        session = self.at_broadcast.pop(channel, None)
        if session is not None:
            session.sent = self.position
            return session
        for place in (self.past_broadcast, self.blocked, self.awaiting, self.due, self.queued):
            if channel in place:
                return place.pop(channel)
        return None

    def take_due(self) -> Iterable[HostSession]:
        """Remove and return the sessions that are due."""
        due, self.due = self.due, {}
        return due.values()

    def first_queued(self, count: int) -> list[HostSession]:
        """Return up to `count` of the sessions that have been queued longest, which stay in their place."""
        return list(islice(self.queued.values(), count))

    def put(self, session: HostSession, place: Place | None, sent: int) -> None:
        """Place a session that has been sent the positions up to `sent`. None means that it is up to date."""
        session.sent = sent
        if place is None:
            place = self.at_broadcast if sent == self.position else self.past_broadcast
        place[session.channel] = session

    def advance(self, channels: Iterable[Channel], end: int) -> None:
        """Move up-to-date hosts to `past_broadcast`, after shared frames up to `end` that had no broadcast."""
        at_broadcast, past_broadcast = self.at_broadcast, self.past_broadcast
        for channel in channels:
            session = at_broadcast.pop(channel, None)
            if session is not None:
                past_broadcast[channel] = session
            past_broadcast[channel].sent = end

    def advance_broadcast(self, end: int) -> None:
        """Move all up-to-date hosts to `at_broadcast`, after shared frames up to `end` that had a broadcast."""
        self.at_broadcast.update(self.past_broadcast)
        self.past_broadcast.clear()
        self.position = end
