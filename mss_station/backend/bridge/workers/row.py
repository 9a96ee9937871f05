"""The rows that a worker claims: those of the inbox, and those of the outbox with their outcomes."""

from __future__ import annotations

import json
from collections.abc import Sequence
from dataclasses import dataclass, field, fields
from datetime import datetime
from typing import Any, Final, Literal


@dataclass(frozen=True, kw_only=True)
class InboxRow:
    """A claimed row, with the columns of the inbox. A test can make one from keywords."""

    id: int = 0
    key: str | None = None
    kind: str = "message"
    sender: str = ""
    direct: bool = False
    topic: str | None = None
    retained: bool = False
    stamp: int | None = None
    headers: dict[str, str] = field(default_factory=dict)
    in_reply_to: str | None = None
    body: bytes = b""
    time: datetime | None = None
    expires_at: datetime | None = None
    attempts: int = 0

    @property
    def text(self) -> str:
        """The body as text. Raises UnicodeDecodeError if it is not UTF-8."""
        return self.body.decode()


@dataclass(frozen=True, kw_only=True)
class OutcomeRow:
    """An outbox row whose outcome was claimed. A test can make one from keywords.

    Only the outcome `delivered` is proof: after any other, the app may still have seen the message.

    Attributes:
        id: The row's id, which `send` has returned.
        recipient: The host, also if the row named it only by `in_reply_to`. It is empty if the row named none.
        headers: The row's headers, or none if they were invalid.
        reason: The cause of a refusal.
        attempts: The number of times that handling this outcome has failed.
    """

    id: int = 0
    key: str | None = None
    recipient: str = ""
    outcome: Literal["delivered", "expired", "discarded", "gone", "refused", "lost", "unknown"] = "delivered"
    delivered_at: datetime | None = None
    reason: str | None = None
    headers: dict[str, str] = field(default_factory=dict)
    in_reply_to: str | None = None
    body: bytes = b""
    attempts: int = 0

    @property
    def text(self) -> str:
        """The body as text. Raises UnicodeDecodeError if it is not UTF-8."""
        return self.body.decode()


_OUTCOME_NAMES: Final = [column.name for column in fields(OutcomeRow)]
OUTCOME_COLUMNS: Final = ", ".join(_OUTCOME_NAMES).replace("headers", "headers::text")
_NAMES: Final = [column.name for column in fields(InboxRow)]
COLUMNS: Final = ", ".join(_NAMES).replace("headers", "headers::text")
"""The headers come as text, because each framework sets up its driver's JSON in its own way."""


def row_of(values: Sequence[Any]) -> InboxRow:
    """Return the row for the values of `COLUMNS`."""
    found = dict(zip(_NAMES, values, strict=True))
    found.update(headers=json.loads(found["headers"]), body=bytes(found["body"]))
    return InboxRow(**found)


def outcome_of(values: Sequence[Any]) -> OutcomeRow:
    """Return the row for the values of `OUTCOME_COLUMNS`."""
    found = dict(zip(_OUTCOME_NAMES, values, strict=True))
    headers = json.loads(found["headers"] or "{}")
    is_valid = isinstance(headers, dict) and all(isinstance(value, str) for value in headers.values())
    found.update(recipient=found["recipient"] or "", headers=headers if is_valid else {}, body=bytes(found["body"]))
    return OutcomeRow(**found)
