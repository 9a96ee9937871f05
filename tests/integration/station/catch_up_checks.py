"""Checks of a station whose configuration is catching up, and of what its hosts have received."""

from __future__ import annotations

from examples.support.cluster import Station
from roamcast.mh_agent import Agent, Message
from tests.support.waiting import TIMEOUT_S


def is_ready(station: Station) -> bool:
    return station.admin.health().ready


def events_before_the_end(backend: Agent, phone: Agent) -> list[object]:
    """Send a phone a last message. Return the texts of the messages before it, and any other events."""
    assert backend.send(phone.name, "end").wait(TIMEOUT_S) == "stored"
    events: list[object] = []
    while "end" not in events:
        event = phone.receive(timeout=TIMEOUT_S)
        assert event is not None, f"{phone.name} has only received {events}: {phone.status}"
        events.append(event.text if isinstance(event, Message) else event)
        event.ack()
    return events[:-1]
