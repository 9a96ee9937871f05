"""The texts of recipients and of messages' keys in the tables."""

from __future__ import annotations

from typing import Final

EVERY_HOST: Final = "*"


def respelled(text: str) -> str:
    """Return another text of the same key. A reply to it still names the message that its sender knows."""
    return "/0".join(text.rsplit("/", 1))


def storable(text: str) -> str:
    """Return text with U+FFFD in place of NUL, which PostgreSQL's text and jsonb cannot hold."""
    return text.replace("\0", "\ufffd")
