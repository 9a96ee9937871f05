"""Steps of a scripted station in a session with a resume token."""

from __future__ import annotations

from roamcast.middleware.model.host_frames import Ack, Grant, Msg
from roamcast.middleware.model.rows import Item, Kind

START = (0, 4, 0)
GRANT = Grant(START, START, 0)
NOON = 1_800_000_000_000_000


def grant(station, **more):
    hello = station.welcome(at=-1, grant=GRANT, reading=NOON, **more)
    station.expect(Ack)
    return hello


def deliver(station, *bodies):
    """Send bob's messages (2, 1), (2, 2) and so on."""
    items = [Item(2, n, "bob", 7, n, Kind.BROADCAST, body) for n, body in enumerate(bodies, 1)]
    station.send(Msg(-1, len(items) - 1, tuple(enumerate(items))))
