"""A claimed row of the inbox."""

from __future__ import annotations

import json
from collections.abc import Sequence
from dataclasses import dataclass, field, fields
from datetime import datetime
from typing import Any, Final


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


_NAMES: Final = [column.name for column in fields(InboxRow)]
COLUMNS: Final = ", ".join(_NAMES).replace("headers", "headers::text")
"""The headers come as text, because each framework sets up its driver's JSON in its own way."""


def row_of(values: Sequence[Any]) -> InboxRow:
    """Return the row for the values of `COLUMNS`."""
    found = dict(zip(_NAMES, values, strict=True))
    found.update(headers=json.loads(found["headers"]), body=bytes(found["body"]))
    return InboxRow(**found)
