"""Read the small TOML files that hold keys and addresses, with errors that name the file and the field.

A file that holds a secret is refused unless only its owner can access it (mode 0600 or stricter), or the environment
allows more. Errors never quote a value from such a file.
"""

from __future__ import annotations

import os
import re
import stat
from pathlib import Path
from typing import Any, Final

from roamcast.transport.errors import KeyFileError
from roamcast.transport.identity.curve import is_key
from roamcast.transport.text_files import TextError, decode_text

FORMAT: Final = 1
FILE_BYTES_MAX: Final = 1 << 20
ACCESS_VARIABLE: Final = "ROAMCAST_SECRET_ACCESS"
FORBIDDEN_MODES: Final = {"owner": 0o077, "group": 0o007, "any": 0}
"""By the value of that environment variable, the mode bits that a file with a secret must not have."""
NAME: Final = re.compile(r"[A-Za-z0-9][A-Za-z0-9._-]{0,63}")
"""The name of a host, a station or a group. It must be usable as a file name."""

PORT: Final = r"(?:[1-9]\d{0,3}|[1-5]\d{4}|6[0-4]\d{3}|65[0-4]\d{2}|655[0-2]\d|6553[0-5])"
ENDPOINT: Final = re.compile(rf"tcp://[^\s/]{{1,240}}:{PORT}")
NAME_WANTED: Final = "a name of at most 64 ASCII letters, digits, '.', '_' or '-', the first a letter or digit"
ENDPOINT_WANTED: Final = "of the form tcp://ADDRESS:PORT, PORT from 1 to 65535"
ERROR_POSITION: Final = re.compile(r"\(at [a-z0-9, ]+\)$")


class Table:
    """A TOML table with validating accessors, each of which raises KeyFileError. `values` holds the raw content."""

    def __init__(self, path: Path | str, values: dict[str, Any], where: str = "") -> None:
        self.path = path
        self.values = values
        self._where = where

    def wrong(self, key: str, wanted: str) -> KeyFileError:
        """Return the error for an invalid field. `wanted` completes the sentence "KEY must be ..."."""
        return KeyFileError(f"{self.path}: {self._where}{key} must be {wanted}")

    def text(self, key: str, pattern: re.Pattern[str], wanted: str) -> str:
        """Return a string that matches the whole of `pattern`."""
        value = self.values.get(key)
        if not isinstance(value, str) or not pattern.fullmatch(value):
            raise self.wrong(key, wanted)
        return value

    def name(self, key: str) -> str:
        """Return a name made of letters, digits, dots, dashes and underscores."""
        return self.text(key, NAME, NAME_WANTED)

    def endpoint(self, key: str) -> str:
        """Return an endpoint of the form tcp://ADDRESS:PORT."""
        return self.text(key, ENDPOINT, ENDPOINT_WANTED)

    def key(self, key: str) -> str:
        """Return a CURVE key in Z85."""
        value = self.values.get(key)
        if not isinstance(value, str) or not is_key(value):
            raise self.wrong(key, "a key of 40 characters (Z85)")
        return value

    def integer(self, key: str, minimum: int, maximum: int) -> int:
        """Return an integer in the inclusive range."""
        value = self.values.get(key)
        if type(value) is not int or not minimum <= value <= maximum:
            raise self.wrong(key, f"an integer from {minimum} to {maximum}")
        return value

    def tables(self, key: str) -> list[Table]:
        """Return an array of tables; it is empty if `key` is absent."""
        values = self.values.get(key, [])
        if not isinstance(values, list) or not all(isinstance(value, dict) for value in values):
            raise self.wrong(key, "an array of tables")
        return [Table(self.path, value, f"{key} {i}: ") for i, value in enumerate(values, start=1)]


def read_table(path: Path, *, private: bool = False) -> Table:
    """Read a TOML file with `format = 1`.

    Args:
        private: the file holds a secret.

    Raises:
        KeyFileError: the file is missing, unreadable, too large, not TOML or of another format, or it is private and
            other users can access it.
    """
    return parse_table(read_file(path, private=private), path)


def read_file(path: Path, *, private: bool = False) -> bytes:
    """Return the content of a small file, as `read_table` reads it. Raises KeyFileError."""
    try:
        with path.open("rb") as file:
            status = os.fstat(file.fileno())
            if private and os.name == "posix":
                _check_private(path, stat.S_IMODE(status.st_mode))
            return file.read(FILE_BYTES_MAX + 1)
    except OSError as error:
        raise KeyFileError(f"{path} cannot be read: {error.strerror}") from error


def _check_private(path: Path, mode: int) -> None:
    if not mode & 0o077:
        return
    access = os.environ.get(ACCESS_VARIABLE, "").strip().lower() or "owner"
    if access not in FORBIDDEN_MODES:
        raise KeyFileError(f"{ACCESS_VARIABLE} must be one of: {', '.join(FORBIDDEN_MODES)}")
    if mode & FORBIDDEN_MODES[access]:
        needed = next(name for name, forbidden in FORBIDDEN_MODES.items() if not mode & forbidden)
        raise KeyFileError(
            f"{path} holds a secret and can be read by others: chmod 600 {path} (if a container's volume dictates the "
            f"mode, set {ACCESS_VARIABLE}={needed})"
        )


def parse_table(content: bytes, path: Path | str) -> Table:
    """Parse TOML with `format = 1`. `path` names the content in errors. Raises KeyFileError."""
    import tomllib  # not at the top, to keep the agent's import cheap

    if len(content) > FILE_BYTES_MAX:
        raise KeyFileError(f"{path} is larger than {FILE_BYTES_MAX} bytes")
    values = None
    try:
        values = tomllib.loads(decode_text(content))
    except TextError as error:
        fault = str(error)
    except (ValueError, RecursionError) as error:
        place = ERROR_POSITION.search(str(error))  # only the position: the rest of the message may quote a secret
        fault = f"cannot be read: it is not valid TOML {place[0] if place else ''}".rstrip()
    if values is None:  # raised outside the handler, because the parser's exception holds the whole content
        raise KeyFileError(f"{path} {fault}")
    if not values:
        raise KeyFileError(f"{path} is empty")
    table = Table(path, values)
    if values.get("format") != FORMAT:
        is_number = type(values.get("format")) is int
        cause = "a file of another format belongs to another release" if is_number else "write the line format = 1"
        raise table.wrong("format", f"{FORMAT}; {cause}")
    return table
