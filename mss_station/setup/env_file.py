"""Files of variables that a shell, `node --env-file` and python-dotenv all read alike.

The three agree on no escape sequence, and python-dotenv expands `${NAME}` even in single quotes. Some values therefore
cannot be written.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from pathlib import Path
from typing import Final

from roamcast.mss_station.errors import UsageError
from roamcast.mss_station.system.files import replace_file

_PLAIN: Final = re.compile(r"[A-Za-z0-9_@%+=:,./-]*")


def quoted(value: str) -> str | None:
    """Return `value` as it stands after `NAME=`, or None if the readers would disagree on it."""
    if _PLAIN.fullmatch(value):
        return value
    if not value.isprintable() or "\\" in value or "${" in value:
        return None
    if "'" not in value:
        return f"'{value}'"
    return None if re.search(r'["$`]', value) else f'"{value}"'


def write_variables(path: Path, variables: Mapping[str, str]) -> None:
    """Atomically replace a file that only its owner can read. Raises UsageError, KeyFileError."""
    lines = []
    for name, value in variables.items():
        if (text := quoted(value)) is None:
            raise UsageError(f"{name} cannot be written to {path}; choose a value without quotes, backslashes and $")
        lines.append(f"{name}={text}\n")
    replace_file(path, "".join(lines), 0o600)
