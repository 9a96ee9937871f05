"""Turn the columns of an outbox row or a live row into a message."""

from __future__ import annotations

import json
from functools import lru_cache
from typing import Final

from roamcast.mh_agent import AgentSettings, MessageKey, Receipt
from roamcast.mh_agent.transactional import Outgoing, outgoing, payload
from roamcast.middleware.mobile_host.errors import BadHeaders
from roamcast.middleware.model.message_keys import read_key
from roamcast.middleware.model.reports import ASKING_HEADER
from roamcast.mss_station.backend.bridge.keys import EVERY_HOST

LIMITS: Final = AgentSettings()
HEADER_BYTES_READ: Final = 64 << 10
HEADERS: Final = f"""CASE WHEN headers IS NULL OR headers = 'null' THEN NULL
    WHEN pg_column_size(headers) > {HEADER_BYTES_READ} OR jsonb_typeof(headers) <> 'object' THEN ''
    WHEN headers @? 'strict $.* ? (@.type() != "string")' THEN ''
    ELSE left(headers::text, {HEADER_BYTES_READ}) END"""
"""The SQL for the text of a row's headers, which is empty if they are invalid."""


def message_of(
    recipient: str | None,
    topic: str | None,
    body: bytes | None,
    size: int,
    headers: str | None,
    in_reply_to: str | None,
    retain: bool,
    ttl_s: float | None,
    age_s: float | None,
    confirm: bool = False,
    *,
    request: str = "",
) -> Outgoing | Receipt:
    """Return the message of a row, or the receipt of a row that cannot be sent. `request` is `Outcomes.request`."""
    try:
        if body is None:
            raise ValueError(f"the body has {size} bytes; the limit is {LIMITS.message_bytes_max}")
        key = None if in_reply_to is None else read_key(in_reply_to)
        if in_reply_to is not None and key is None:
            raise ValueError("in_reply_to must be the key of an inbox row, such as ada/439041101/17")
        if recipient is None and topic is None and key is not None:
            recipient = key[0]
        if (recipient is None) == (topic is None):
            raise ValueError(f"set either recipient or topic; the recipient '{EVERY_HOST}' is every host")
        if recipient is not None and recipient.startswith("@"):
            raise ValueError(
                f"a host group such as {recipient!r} cannot be a recipient; "
                "send a row to each of its hosts, as send_each does"
            )
        if confirm and (topic is not None or recipient == EVERY_HOST):
            raise ValueError(
                "confirm needs one recipient, so a topic message or a broadcast has no outcome; "
                "send a row to each host, as send_each does"
            )
        if ttl_s is not None and ttl_s > 0 and (ttl_s := ttl_s - max(0.0, age_s or 0.0)) <= 0:
            return Receipt(state="expired")
        host = None if recipient == EVERY_HOST else recipient
        return outgoing(_payload(body, headers, key, request if confirm else None), host, topic, retain, ttl_s)
    except ValueError as error:
        return Receipt(state="refused", reason=str(error))


@lru_cache(maxsize=1)  # the rows for a list of recipients follow one another
def _payload(body: bytes, headers: str | None, in_reply_to: MessageKey | None, request: str | None) -> bytes:
    named = None if headers is None else _read_headers(headers)
    if named and ASKING_HEADER in named:
        raise ValueError(f"the header {ASKING_HEADER} is reserved; to get the outcome of an outbox row, set confirm")
    if request is None:
        return payload(body, named, in_reply_to)
    try:
        return payload(body, (named or {}) | {ASKING_HEADER: request}, in_reply_to)
    except BadHeaders as error:
        raise ValueError(f"{error} (confirm adds the header {ASKING_HEADER})") from None


def _read_headers(text: str) -> dict[str, str]:
    try:
        return dict(json.loads(text))
    except ValueError:
        raise ValueError("headers must be a JSON object whose values are strings, of at most 8 KiB together") from None
