"""Hosts whose former station is lost (docs/internals/membership.md).

A host with a resume token needs nothing else. Any other host receives ASK, and answers with SEEN: what it has received
and sent. Either is admitted once all entries that the lost station can have delivered are delivered here. WELCOME lists
the host's own messages that no station has: the acknowledged ones are lost, and the fate of the others is unknown.

ASK and SEEN serve the stored hosts that have never been granted a token, until their token is valid.
"""

from __future__ import annotations

from roamcast.middleware.custody.attempt import Attempt
from roamcast.middleware.model.host_frames import ABSENT_MAX, Seen
from roamcast.middleware.model.rows import Vector, entry, merged
from roamcast.middleware.state.station import StationState

CLAIMED_NUMBER_MAX = 1 << 62
"""The largest sequence number that a host may claim. It continues from there, and the numbers must fit into 63 bits."""


def past_of_lost_stations(station: StationState) -> Vector:
    """Return a vector that covers everything that the hosts of all lost stations may have sent or received."""
    # Suppose that a host has received x from station C at a station that is then lost, and that it attaches here before
    # x has arrived. No STATE can name x. If the host were admitted at once, its next message could overtake x.
    past: Vector = ()
    for ending in station.view.final.values():
        if not ending.successor:
            past = merged(past, ending.floor)
    return station.view.void(past)


def seen_vector(station: StationState, seen: Seen) -> Vector:
    """Return the entries that the host reports as acknowledged or not addressed to it."""
    reported = dict(seen.seen)
    return station.view.void([reported.get(slot, 0) for slot in range(station.table.width)])


def seen_fault(station: StationState, seen: Seen) -> str | None:
    """Return why a SEEN is invalid, or None. The lost stations' past must have been delivered."""
    if seen.highest_sent - seen.ack > ABSENT_MAX or any(not 0 < number <= seen.ack for number in seen.stored):
        return "sequence numbers out of range"
    if max(seen.ack, seen.highest_sent) > CLAIMED_NUMBER_MAX:
        return "sequence numbers are too large"
    if any(n > entry(station.fifo.known, slot) for slot, n in enumerate(seen_vector(station, seen))):
        return "SEEN names messages that do not exist"
    return None


def lost_numbers(station: StationState, attempt: Attempt) -> tuple[int, ...]:
    """Return (first, last) of the host's sequence numbers that disappeared with the lost station, or ().

    A host with a token resends its unacknowledged messages, as in any failover. For another host, every number that it
    has ever transmitted counts as used, because hosts of the lost station may have received those messages.
    """
    seen = attempt.seen
    used = attempt.hello.first_unacked - 1 if seen is None else max(seen.ack, seen.highest_sent)
    delivered = station.registry.delivered.get(attempt.host_id, 0)
    return (delivered + 1, used) if used > delivered else ()
