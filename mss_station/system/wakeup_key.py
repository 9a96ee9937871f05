"""The file wakeup.key in a station's directory: the secret that signs the requests of the wake-up webhook."""

from __future__ import annotations

import base64
import secrets
from pathlib import Path
from typing import Final

from roamcast.mss_station.system.files import write_new
from roamcast.transport.errors import KeyFileError
from roamcast.transport.identity.toml_files import read_file
from roamcast.transport.text_files import TextError, decode_text
from roamcast.transport.values import read_token

WAKEUP_KEY_FILE: Final = "wakeup.key"
PREFIX: Final = "whsec_"
KEY_BYTES: Final = 32
KEY_BYTES_MIN: Final = 24


def wakeup_key(directory: Path) -> bytes:
    """Return the secret, after creating its file if there is none. Raises KeyFileError."""
    path = directory / WAKEUP_KEY_FILE
    if not path.exists():
        write_new(path, f"{PREFIX}{base64.b64encode(secrets.token_bytes(KEY_BYTES)).decode()}\n", 0o600)
    try:
        text = read_token(decode_text(read_file(path, private=True))).removeprefix(PREFIX).rstrip("=")
        key = base64.b64decode(text + "=" * (-len(text) % 4), validate=True)
    except TextError, ValueError:
        key = b""
    if len(key) < KEY_BYTES_MIN:
        raise KeyFileError(
            f"{path} must hold at least {KEY_BYTES_MIN} random bytes in Base64, optionally after {PREFIX}; copy the "
            "file from another station, or delete it to get a new secret"
        )
    return key
