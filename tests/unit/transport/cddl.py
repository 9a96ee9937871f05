"""Read the rules of a CDDL file as text, to compare their labels and limits with the code."""

from __future__ import annotations

import re


def read_rules(text: str) -> dict[str, str]:
    """Return each rule's right-hand side, without comments and line breaks."""
    bare = re.sub(r";.*", "", text)
    parts = re.split(r"^([a-z][a-z0-9-]*) *= *", bare, flags=re.MULTILINE)
    return {name: " ".join(side.split()) for name, side in zip(parts[1::2], parts[2::2], strict=True)}
