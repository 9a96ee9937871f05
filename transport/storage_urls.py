"""Detection of storage URLs that would be mistaken for local paths."""

from __future__ import annotations

import re
from typing import Final

_SHORTENED: Final = re.compile(r"(?!file:)([A-Za-z][A-Za-z0-9+.-]+):/(?!/)|(s3a?|gc?s|abfss?|az|hdfs):(?!/)")


def url_mistake(location: str) -> str | None:
    """Return an error message if `location` is a URL without its two slashes, as `pathlib.Path` makes of one.

    The message quotes only the scheme, because the rest may contain a password.
    """
    if not (match := _SHORTENED.match(location)):
        return None
    scheme = match[1] or match[2]
    return f"{match[0]}... is not a URL; begin it with {scheme}://, or with ./ for a local folder of that name"
