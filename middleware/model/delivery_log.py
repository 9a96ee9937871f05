"""The events of station delivery logs and agent journals: their names and columns.

The names are part of the file format, which docs/internals/delivery-log.md describes column by column. In column names,
`e` is an epoch, `le` the last epoch and `c` a cursor, as on the host link.

A core emits `Logged` before the `Persist` that stores the same fact, and the driver makes both durable together. `ACK`
has no `Persist` of its own and goes with the next one. A crash can lose it, but the host's next HELLO repeats it.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import Any

# ---- column types ----

INT = "q"
"""A signed 64-bit integer."""
WORD = "Q"
"""An unsigned 64-bit integer."""
TEXT = "text"
INTS = "ints"
"""A list of signed 64-bit integers."""

# ---- events of a station ----

ORDER = "order"
"""A log entry received its position."""
BEGINNING = "beginning"
"""The `ORDER` events up to `position` list entries that the station had before its log began. Unless `more`, they are
all. A log whose beginning is short lacks this event, and gives all those events the same time instead."""
SESSION = "session"
"""A session began."""
ACK = "ack"
"""A host acknowledged its stream up to position `c`. The station's frames had `count` entries at the last `span` of
these positions, and `digest` is the sum of their `entry_hash`."""
UNACKED = "unacked"
"""A session has ended whose frames had reached position `last`, and were acknowledged up to `c`. `entries` has a pair
for each entry in between: its distance from `last`, and its `entry_hash`."""
MEMBER = "member"
"""A host was enrolled or left, or its custody expired."""
HANDOFF = "handoff"
"""Another station asked for a host's position."""
RESUMED = "resumed"
"""The session that the next `SESSION` event of this host describes carries the resume token. Its `base` may cover
messages that the application has received and not acknowledged; `acked` does not. `alone` is true if the former station
did not answer, so that the previous session may still be open there."""
TOKEN = "token"
"""The host's own report for the session of the preceding `RESUMED` event: `given` covers what its application has
received. The session's `base` is the station's conclusion, so the two can be compared."""
DUPLICATE = "duplicate"
"""The entry of the preceding `ORDER` event repeats a message that its sender had sent through another station. No host
receives it, unless it is a refusal."""
EXPIRY = "expiry"
"""The entry of the preceding `ORDER` event has a lifetime, which ends at the UTC time `expires`."""
ASKED = "asked"
"""The entry of the preceding `ORDER` event is a direct message that asks for an arrival report."""
PACKED = "packed"
"""The entry of the preceding `ORDER` event is a pack, or the refusal of one. It stands for `count` messages with
consecutive sequence numbers, of which that event has the last."""
REPORTED = "reported"
"""This station has written the REPORT entry (slot, n). It gives the messages `numbers` of the sender `host` the outcome
that has the index `outcome` in `model.reports.Outcome`."""
CLOSED = "closed"
"""The removal of a station became final."""
LOSSY = "lossy"
"""A station that may have had the only copy of an entry was declared lost, so hosts are notified of a gap from now on.
Its `CLOSED` event waits for every other member, which can take days. Each restatement repeats this one until a `CLOSED`
event shows the loss. If `slot` is the id of a run, that run may have overwritten an entry, and no `CLOSED` follows."""
RETIRED = "retired"
"""A station has handed its hosts over, so its log ends. Each restatement repeats this until its `CLOSED` event."""
BODY_LOST = "body_lost"
"""No remaining station has the payload of the direct message (slot, n), so this station's sessions skip it."""
HOST = "host"
"""The name that belongs to a host number."""
ENDED = "ended"
"""The station ended the subscription (slot, n), or with (0, 0) all subscriptions of the host. The host had acknowledged
position `c` of session `e` and the log ended at `last`; messages in between may still have been delivered. Both are
`BEFORE` if the subscription ended before that session began."""
SUBSCRIBED = "subscribed"
"""The subscription (slot, n) predates the delivery log, or the incarnation has inherited it."""
INHERITED = "inherited"
"""The incarnation's JOIN entry lists the subscriptions of the `SUBSCRIBED` events that follow. Unless `former` is 0,
they are that incarnation's after the entries in `delivered`. The stations had ended those to `ended_topics`."""
POSTED = "posted"
"""Station mail was accepted from a local program."""
ARRIVED = "arrived"
"""Station mail was delivered to the inbox."""
LIVE = "live"
"""A live message was accepted from a host. Its id is (this station's slot, `stamp`)."""
HANDED = "handed"
"""A live message was sent to this station's hosts."""
MISSED = "missed"
"""The number of live messages that were refused or dropped for one cause."""
UNTOLD = "untold"
"""The number of `LIVE` and `HANDED` events that exceeded the rate limit and were not logged individually."""
RESTATING = "restating"
"""A restatement begins (`state.restatement`). An earlier one that has not ended never will."""
RESTATED_HOST = "restated_host"
"""A host's replicated state when the station's order had reached `position`."""
RESTATED_SUB = "restated_sub"
"""A subscription of that host: one in force, or one that has `ended` without the host having confirmed it."""
RESTATED_SESSION = "restated_session"
"""A session that is open at this station, or from which its host may yet continue."""
RESTATED = "restated"
"""The restatement is complete."""

LIVE_EVENTS = frozenset({LIVE, HANDED, MISSED})
"""The events that a core emits for live messages. They are not committed to the store, so a crash can lose them."""

# ---- events of an agent's journal ----

GIVEN = "given"
"""The application received and acknowledged a message."""
SKIPPED = "skipped"
"""The message of the preceding `GIVEN` event had expired, so the agent acknowledged it in the application's place."""
SENT = "sent"
"""The application sent a message."""
GAP = "gap"
"""The application acknowledged a discontinuity."""
LOST = "lost"
"""The agent's state was lost, and a new incarnation began."""
HEARD = "heard"
"""The application received a live message."""

STATION_EVENTS: dict[str, dict[str, str]] = {
    ORDER: {
        "position": INT,
        "slot": INT,
        "n": INT,
        "kind": INT,
        "host": INT,
        "incarnation": WORD,
        "number": INT,
        "hlc": INT,
        "taken_e": INT,
        "taken_c": INT,
        "addressee": INT,
        "size": INT,
        "stamp": INTS,
    },
    SESSION: {
        "host": INT,
        "incarnation": WORD,
        "e": INT,
        "at": INT,
        "le": INT,
        "c": INT,
        "gap": INT,
        "base": INTS,
        "spool": INTS,
    },
    ACK: {"host": INT, "incarnation": WORD, "e": INT, "c": INT, "span": INT, "count": INT, "digest": INT},
    MEMBER: {"host": INT, "incarnation": WORD, "what": INT, "base": INTS},
    HANDOFF: {"host": INT, "incarnation": WORD, "e": INT, "slot": INT},
    CLOSED: {"slot": INT, "heir": INT, "cut": INT},
    HOST: {"host": INT, "name": TEXT},
    ENDED: {
        "host": INT,
        "incarnation": WORD,
        "topic": INT,
        "slot": INT,
        "n": INT,
        "e": INT,
        "c": INT,
        "last": INT,
    },
    SUBSCRIBED: {"host": INT, "incarnation": WORD, "topic": INT, "slot": INT, "n": INT},
    POSTED: {"number": INT, "addressee": INT, "after": INT, "size": INT, "vector": INTS},
    ARRIVED: {"position": INT, "slot": INT, "number": INT},
    LIVE: {
        "stamp": INT,
        "host": INT,
        "incarnation": WORD,
        "e": INT,
        "number": INT,
        "kind": INT,
        "addressee": INT,
        "delta": INT,
        "deadline": INT,
        "size": INT,
        "horizon": INT,
        "past": INTS,
        "floor": INTS,
    },
    HANDED: {"slot": INT, "stamp": INT, "position": INT, "reading": INT, "hosts": INT},
    MISSED: {"cause": INT, "slot": INT, "count": INT},
    UNTOLD: {"taken": INT, "handed": INT},
    RESUMED: {"host": INT, "incarnation": WORD, "e": INT, "alone": INT, "acked": INTS},
    DUPLICATE: {"position": INT, "slot": INT, "n": INT},
    TOKEN: {"host": INT, "incarnation": WORD, "e": INT, "given": INTS},
    EXPIRY: {"slot": INT, "n": INT, "expires": INT},
    RESTATING: {"position": INT, "delivered": INTS},
    RESTATED_HOST: {
        "host": INT,
        "incarnation": WORD,
        "position": INT,
        "what": INT,
        "life": INT,
        "e": INT,
        "home": INT,
        "wiped": INT,
        "number": INT,
        "passed": INTS,
    },
    RESTATED_SUB: {
        "host": INT,
        "incarnation": WORD,
        "position": INT,
        "topic": INT,
        "slot": INT,
        "n": INT,
        "ended": INT,
    },
    RESTATED_SESSION: {
        "host": INT,
        "incarnation": WORD,
        "e": INT,
        "c": INT,
        "confirmed": INT,
        "tokens": INT,
        "base": INTS,
        "acked": INTS,
    },
    RESTATED: {"position": INT, "delivered": INTS, "closed": INTS},
    LOSSY: {"slot": INT},
    BODY_LOST: {"slot": INT, "n": INT},
    RETIRED: {"slot": INT},
    BEGINNING: {"position": INT, "more": INT},
    INHERITED: {
        "host": INT,
        "incarnation": WORD,
        "join_order": INT,
        "former": WORD,
        "delivered": INTS,
        "ended_topics": INTS,
    },
    ASKED: {"slot": INT, "n": INT},
    REPORTED: {"slot": INT, "n": INT, "host": INT, "incarnation": WORD, "outcome": INT, "numbers": INTS},
    UNACKED: {"host": INT, "incarnation": WORD, "e": INT, "c": INT, "last": INT, "entries": INTS},
    PACKED: {"slot": INT, "n": INT, "count": INT},
}
"""The columns of each event and their types. Every event also starts with the columns `seq` and `wall`."""

JOURNAL_EVENTS: dict[str, dict[str, str]] = {
    GIVEN: {"e": INT, "c": INT, "slot": INT, "n": INT, "host32": INT, "number": INT},
    SENT: {"number": INT, "e": INT, "c": INT, "addressee": TEXT},
    GAP: {"e": INT, "c": INT},
    LOST: {},
    HEARD: {"e": INT, "c": INT, "slot": INT, "stamp": INT, "after": INT, "left": INT},
    SKIPPED: {"slot": INT, "n": INT},
}

EVENTS = {**STATION_EVENTS, **JOURNAL_EVENTS}

ENROLLED, EXPIRED, LEFT = 0, 1, 2
"""The values of the column `what` of `MEMBER`."""

CAUSES = (
    "other",
    "unfounded",
    "refused",
    "quiet",
    "delta",
    "ahead",
    "late",
    "duplicate",
    "overtaken",
    "full",
    "behind",
    "expired",
    "unready",
)
"""The column `cause` of `MISSED` is an index into this tuple, so append new causes at the end. They are described in
docs/internals/delta-causal.md."""

ACK_COUNT = ("span", "count", "digest")
UNCOUNTED_ACK = {name: kind for name, kind in EVENTS[ACK].items() if name not in ACK_COUNT}
"""The columns of `ACK` up to release 0.5.0. Readers take the others as 0."""
NO_COUNT = (-1, 0, 0)
"""The `span`, `count` and `digest` of an `ACK` without a count of its own."""
DIGEST_MODULUS = (1 << 31) - 1
"""A prime that is small enough for a product of two remainders to fit into an integer of SQL."""
SLOT_FACTOR = 1_327_217_885
"""The modulus divided by the golden ratio, which keeps the ids of different stations far apart."""


def entry_hash(position: int, slot: int, n: int) -> int:
    """Return an entry's part of a digest. As a product, it changes the sum also if two entries swap their positions."""
    return position * (slot * SLOT_FACTOR + n) % DIGEST_MODULUS


PLACE_SHIFT = 40
PLACE_ZERO = 1 << 39
BEFORE = 1 - PLACE_ZERO
"""A position that precedes every position of a session."""


def place(epoch: int, position: int) -> int:
    """Return a sort key for a position in a host's history: first by session `epoch`, then by `position`."""
    return (epoch << PLACE_SHIFT) | (position + PLACE_ZERO)


@dataclass(slots=True, unsafe_hash=True)  # never changed, but freezing slows its construction
class Logged:
    """Append an event to the delivery log, and make it durable together with the next `Persist`."""

    event: str
    """The event's name."""
    values: tuple[Any, ...]
    """The values, in the order of the event's columns."""
