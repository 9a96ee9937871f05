"""The tables of schema.sql, apart from `row_count` and `inventory`, which only serve to check them."""

from __future__ import annotations

from typing import Final

from roamcast.mss_station.store.table import ITEM_LENGTH, Table

_PAYLOAD: Final = f"item_checksum, {ITEM_LENGTH}"
_HEADER: Final = (
    "hlc, kind, host, incarnation, number, taken_epoch, taken_position, addressee, stamp, timestamp, expires,"
    f" {_PAYLOAD}"
)
_QUEUE: Final = "audience, cut, queue_rank, queue_offset, family_rank, family_offset"

BACKLOG_EXCERPT: Final = Table(
    "backlog",
    f"position, audience, id, kind, host, incarnation, number, expires, {_PAYLOAD}",
    is_counted=False,
    has_older_rows=True,
    checksum="excerpt_checksum",
)
"""The columns of a `BacklogMessage`. Reading whole rows to verify them would make a drain a third more expensive."""

# Counting these rows would add a page to nearly every commit. A missing one shows in other ways: by the counters of
# `stream`, by the inventory, and as a gap in the delivery log.
MESSAGE: Final = Table("message", f"id, position, {_HEADER}", is_counted=False)
BACKLOG: Final = Table(
    "backlog", f"position, {_QUEUE}, id, {_HEADER}", is_counted=False, has_older_rows=True, excerpt=BACKLOG_EXCERPT
)
LOG_TAIL: Final = Table("log_tail", is_counted=False)

SPOOL_ITEM: Final = Table("spool_item", f"id, {_PAYLOAD}")
RECORD: Final = Table("record")
HELD: Final = Table("held", ", ".join([*RECORD.columns, "origin"]))
SELF: Final = Table("self")
STREAM: Final = Table("stream")
RUN: Final = Table("run")
HOST_STATE: Final = Table("host_state")
DUPLICATE: Final = Table("duplicate")
SPOOL: Final = Table("spool")
LAST_VALUE: Final = Table("last_value")
HOST: Final = Table("host")
GROUP_VIEW: Final = Table("group_view")
UNEXPLAINED: Final = Table("unexplained")
TOPIC_DRAFT: Final = Table("topic_draft")
RESERVATION: Final = Table("reservation")
INVITATION: Final = Table("invitation")
LAN_ENTRY: Final = Table("lan_entry")
LAN_FOUND: Final = Table("lan_found")
LAN_HISTORY: Final = Table("lan_history")
MAIL_COUNT: Final = Table("mail_count")
MAIL_RECORD: Final = Table("mail_record")
MAIL_OUT: Final = Table("mail_out")
MAIL_HELD: Final = Table("mail_held")
MAIL_INBOX: Final = Table("mail_inbox")
MAIL_ENDS: Final = Table("mail_ends")
MAIL_ACKED: Final = Table("mail_acked")
MAIL_RETIRED: Final = Table("mail_retired")
MAIL_LOST: Final = Table("mail_lost")

ARCHIVES: Final = (LAN_FOUND, LAN_HISTORY)
"""The tables whose rows, apart from the latest history, are only shown to operators."""
ALL: Final = [value for value in list(globals().values()) if isinstance(value, Table) and value is not BACKLOG_EXCERPT]
