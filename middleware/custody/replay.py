"""The messages that a host without a resume token may have received and not acknowledged.

A stored host that has never been granted a token returns through this path, and uses it until its token is valid.

Its agent recognizes a replayed message by its id, and relies on a replay not to add predecessors of what it has
delivered. The next station's own order guarantees neither:

- Suppose that a resent message has two entries, and that this station has passed on the first and station B the second.
  A host receives it here, and moves to B without acknowledging it. B would send it under the other id, so the agent
  would not recognize it, and the application would get it twice.
- Suppose that this station has ordered a topic message before the host's SUB, and so has skipped it. The host moves
  before it has acknowledged the SUB. A station with the opposite order would then send the message, perhaps after the
  host has received a reply to it.

The former station therefore spools these messages, and the next one repeats them first.
"""

from __future__ import annotations

import math

from roamcast.middleware.model.writes import Write
from roamcast.middleware.state.record import Record
from roamcast.middleware.state.station import StationState
from roamcast.middleware.state.stream import PendingEntry, pending_entries


def spool_in_flight(station: StationState, record: Record, *, is_cursor_final: bool) -> list[Write]:
    """Spool all that may have been sent to an absent host beyond its cursor, and advance `base` past it.

    After a crash, the last position sent is unknown, and the cursor is that of the last checkpoint. The downlink's
    limit on unacknowledged bytes then bounds the spool only if the cursor is final, because the host has named it.
    Return the writes, which the caller persists atomically with the record.
    """
    settings = station.settings
    # Earlier sessions count too. Suppose that a host receives m without acknowledging it, reconnects here, and moves on
    # before the new session has sent anything. Its application still has m, so m belongs in the spool.
    sent = end = min(record.stream.highest_sent, station.table.last_position)
    # A successor reads the host's cursor by the positions in the spool, unless the host has a token. If the spool ended
    # before that cursor, the successor would send the acknowledged messages in between again.
    room = 2 * settings.window_bytes + settings.message_bytes_max if is_cursor_final or record.tokens else math.inf
    entries: list[PendingEntry] = []
    for position, holder in pending_entries(station, record, record.stream.acked_cursor):
        if position > end or holder.lean or room < 0:
            end = min(end, position - 1)
            break
        entries.append((position, holder))
        room -= holder.size
    if not entries:
        return []
    # A frame also covers other hosts' entries after its last message, so the host's cursor may be as high as `sent`. If
    # the last message counted as the last position sent, an honest host would be told that its state is lost.
    record.stream.skip_spooled(station.table.vector_at(entries[-1][0]), end if is_cursor_final else sent)
    return station.spools.add(record, entries)
