"""Mutants of the limits on queues and senders, and of the expiry of a host that does not read."""

from __future__ import annotations

from tests.mutation.mutant import Edit, Mutant

EXPIRY = "middleware/custody/expiry.py"
ROOM = "middleware/state/queue_room.py"
SENDER = "middleware/state/sender_backlog.py"

MUTANTS = (
    Mutant("queue_unbounded", "One queue can fill the disk.", Edit(ROOM, "QueueRoom.is_tight", "", "return False")),
    Mutant(
        "recent_refused",
        "Messages that may have been received already cause a refusal.",
        Edit(
            ROOM,
            "QueueRoom.is_too_large",
            "queues.bytes_in(queue_of(audience))",
            "4 * self._station.table.bytes_total",
        ),
    ),
    Mutant(
        "read_counts_as_unread",
        "What the stations keep for one that is down uses up the sender's quota.",
        Edit(SENDER, "SenderBacklog.unread", "queues.is_unread(audience)", "True"),
    ),
    Mutant(
        "outage_unbounded",
        "While a station is down, one sender can fill the disk with messages that have been read.",
        Edit(SENDER, "SenderBacklog.must_wait", "self._room.lasting // DISK_SHARE", "self._room.lasting"),
    ),
    Mutant(
        "progress_ignored",
        "A reader that is far behind expires although it makes progress.",
        Edit(EXPIRY, "Expiry._limit_exceeded", "self._has_stopped_reading(record)", "True"),
    ),
    Mutant(
        "no_time_for_first_ack",
        "A host that has just returned expires before it can acknowledge.",
        Edit(EXPIRY, "Expiry._has_stopped_reading", "record.channel is not None", "False"),
    ),
)
