"""The requests for arrival reports that one night passes on to the next, as a Parquet file (see derived/requests.sql).

A message, its acknowledgement and its report can fall on three different days, so a request outlasts the backlog. Its
row has these times, each of which is the earliest that a night has found, or null:

    acked_at      The recipient acknowledged the message.
    skipped_at    A session of the recipient began beyond the message, which it had not acknowledged.
    due_at        The group knew the message's fate, so a report became due.
    closed_at     No report is owed any more: one is settled, its absence was reported, or none is promised.
    hidden_from   From this time on, a gap may hide the acknowledgement or the report. It is 0 for any time.
"""

from __future__ import annotations

import pyarrow as pa

TIMES = ("acked_at", "skipped_at", "due_at", "closed_at", "hidden_from")

REQUESTS = pa.schema(
    (name, pa.int64()) for name in ("id", "host", "incarnation", "number", "recipient", "sent_at", "expires", *TIMES)
)
"""One row per log entry of a request. `host`, `incarnation` and `number` are its sender's. Incarnations are signed,
with the same bits as in the logs."""
