"""Size and range limits of the wire format. `wire.cddl` states the same numbers, and a test compares the two."""

from __future__ import annotations

from roamcast.middleware.model import rows

BODY_BYTES_MAX = 256 << 10
"""Body of one message; the setting `message_bytes_max` can only lower it."""

OVERHEAD_BYTES_MAX = 1 << 10
"""Bytes that a frame or an item may add to one body: array header, names and future fields."""

ITEM_BYTES_MAX = BODY_BYTES_MAX + OVERHEAD_BYTES_MAX
UP_FRAME_BYTES_MAX = BODY_BYTES_MAX + OVERHEAD_BYTES_MAX

MSG_BYTES_MAX = ITEM_BYTES_MAX + OVERHEAD_BYTES_MAX
"""A MSG frame without `skipped` and `clock`."""

SKIPPED_MAX = 8_192
"""Triples in `Msg.skipped`. Each takes at most 21 bytes."""

DOWN_FRAME_BYTES_MAX = MSG_BYTES_MAX + 21 * SKIPPED_MAX + 16
PEER_FRAME_BYTES_MAX = 4 << 20

CURVE_OVERHEAD_BYTES = 64
"""Bytes that CURVE adds to a frame before libzmq compares it with MAXMSGSIZE (33 in libzmq 4.3)."""

EXTRA_ELEMENTS_MAX = 8
"""Unknown elements at the end of a frame or an item, from a newer minor version."""

EXTRA_BYTES_MAX = 1 << 10
NESTING_MAX = 4
"""Nesting depth of arrays in an unknown element."""

SLOT_MAX = 1023
COUNTER_MAX = rows.COUNTER_MAX

INT64_MIN = -(1 << 63)
INT64_MAX = (1 << 63) - 1
UINT32_MAX = (1 << 32) - 1
UINT64_MAX = (1 << 64) - 1
VERSION_MAX = (1 << 16) - 1
PING_S_MAX = 86_400

NAME_BYTES_MAX = 64
"""Name of a host, id of a station, name of a group."""

TOPIC_BYTES_MAX = 96
"""Name of a topic. It is longer than a host's name, because a presence topic contains one."""

HEADERS_MAX = 64
HEADER_NAME_BYTES_MAX = 128
HEADER_BYTES_MAX = 8 << 10
"""The names and values of one message's headers together, in UTF-8. They also count towards `BODY_BYTES_MAX`."""

ENDED_MAX = 1_000
"""Ended subscriptions that have not been reported to their host yet."""

LISTED_MAX = 4_096
"""Subscriptions in one PONG. With the longest names, they still fit in a frame."""

VALUES_MAX = 4_096
"""Retained messages in one part of a snapshot."""

LIVE_ENTRIES_MAX = 64
"""Live messages that a live message or a log entry lists as its causal predecessors."""

CODE_BYTES_MAX = 64
TEXT_BYTES_MAX = 512
"""Human-readable text. The sender truncates longer ones."""

PROBLEMS_MAX = 16
"""Kinds of problem in one HEALTH frame."""

ENDPOINT_BYTES_MAX = 256
PORT_MAX = (1 << 16) - 1
KEY_BYTES = 40
"""A CURVE public key in Z85."""

MSG_ENTRIES_MAX = 8_192
STATIONS_MAX = SLOT_MAX + 1
ABSENT_MAX = 8_192
"""Sequence numbers reported as lost in one frame. It exceeds STORED_MAX plus the size of an outbox."""

ROWS_MAX = 4_096
"""Log entries in one DATA frame between stations. The sender stops at `nack_rows_max` and `nack_bytes_max`."""

NUMBERS_MAX = 4_096
"""Log entries that one PULL, BODY, KEEP or KEPT frame refers to."""

SPOOL_ENTRIES_MAX = 131_072
"""Entries in one SPOOL_PART. It exceeds 1 MiB divided by the size of the smallest item."""

SPOOL_PARTS_MAX = 65_536
EXT_ENTRIES_MAX = 16
"""Extensions of one custody record, each a key with an opaque value."""
EXT_KEY_BYTES_MAX = 32
EXT_VALUE_BYTES_MAX = 1 << 20

PLACE_MAX = (1 << 62) - 1
"""Positions and offsets that a successor station subtracts from each other. The difference fits in 64 bits."""

REPLACED_MAX = 16
"""Replaced incarnations that a snapshot lists for one host."""
TAKEN_MAX = 16
"""Ranges in `HostEntry.collected`, for one host of a snapshot."""
SNAPSHOT_HOSTS_MAX = 4_096
HOST_STATE_BYTES_MAX = 1 << 21
"""The encoded replicated state of one host in a snapshot."""

DUPLICATES_MAX = 65_536
"""Suppressed duplicates in one part of a snapshot."""

MAILS_MAX = 1_024
"""Station mails of one frame; the sender stops at 1 MiB."""

MAIL_RECORDS_MAX = 65_536
"""s-records of one station mail. With the largest body and vector, the mail still fits in a frame."""

MAIL_ACKS_MAX = 4_096

LAN_KEY_BYTES_MAX = 200
"""The key of a configuration entry. The limits named LAN apply to the LAN update layer, which replicates those."""
LAN_VALUE_BYTES_MAX = 16 << 10
LAN_ENTRIES_MAX = 1_000
LAN_KEYS_MAX = 65_536
"""Versions, or requested keys, in one packet: the size of one bucket at a station with millions of keys."""

SIGNATURE_BYTES = 64
"""Ed25519."""

PASS_BYTES = 18 + SIGNATURE_BYTES
"""The size of the pass of a login that expires: its head (`identity/passes.py`), and an Ed25519 signature."""
