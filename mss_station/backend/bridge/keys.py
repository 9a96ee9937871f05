"""The text of a message's key in the tables: SENDER/INCARNATION/NUMBER."""

from __future__ import annotations

import re
from typing import Final

from roamcast.mh_agent import MessageKey

EVERY_HOST: Final = "*"
_KEY: Final = re.compile(r"(.+)/([0-9]{1,10})/([0-9]{1,19})", re.DOTALL)


def key_text(key: MessageKey) -> str:
    """Return the text of a key."""
    return f"{key[0]}/{key[1]}/{key[2]}"


def read_key(text: str | None) -> MessageKey | None:
    """Reverse `key_text`. Return None for anything else."""
    match = _KEY.fullmatch(text or "")
    return None if match is None else (match[1], int(match[2]), int(match[3]))


def respelled(text: str) -> str:
    """Return another text of the same key. A reply to it still names the message that its sender knows."""
    return "/0".join(text.rsplit("/", 1))


def storable(text: str) -> str:
    """Return text with U+FFFD in place of NUL, which PostgreSQL's text and jsonb cannot hold."""
    return text.replace("\0", "\ufffd")
