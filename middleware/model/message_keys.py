"""The text of a message's key, SENDER/INCARNATION/NUMBER, by which applications, the bridge and the audit name it."""

from __future__ import annotations

import re
from typing import Final

INCARNATION_MASK: Final = 0xFFFFFFFF
"""The bits of its sender's incarnation that a key has."""

_KEY: Final = re.compile(r"(.+)/([0-9]{1,10})/([0-9]{1,19})", re.DOTALL)


def key_text(key: tuple[str, int, int]) -> str:
    """Return the text of (sender, incarnation, number). The incarnation may be the whole one, as the logs have it."""
    return f"{key[0]}/{key[1] & INCARNATION_MASK}/{key[2]}"


def read_key(text: str | None) -> tuple[str, int, int] | None:
    """Reverse `key_text`. Return None for anything else."""
    match = _KEY.fullmatch(text or "")
    return None if match is None else (match[1], int(match[2]), int(match[3]))
