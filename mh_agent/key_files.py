"""The files of `mh-agent keygen` and `add-key`: a device's own key pair, and the credential that it completes."""

from __future__ import annotations

import os
import secrets
from pathlib import Path

from roamcast.transport.durable_files import open_private, sync_file, sync_folder
from roamcast.transport.errors import KeyFileError
from roamcast.transport.identity.credential import add_secret_key, generate_keys, read_keys
from roamcast.transport.identity.curve import CurveKeys
from roamcast.transport.identity.toml_files import FILE_BYTES_MAX, FORMAT, read_table


def ensure_keys(path: Path) -> CurveKeys:
    """Return the key pair in `path`, after creating the file if there is none. Raises KeyFileError, OSError."""
    if not path.exists():
        keys = generate_keys()
        _write(path, f'format = {FORMAT}\npublic = "{keys.public}"\nsecret = "{keys.secret}"\n')
    return read_keys(read_table(path, private=True))


def complete_credential(path: Path, key_file: Path) -> None:
    """Add the secret key in `key_file` to the credential `path`, and make that private. Raises as `ensure_keys`."""
    keys = read_keys(read_table(key_file, private=True))
    with path.open("rb") as file:
        content = file.read(FILE_BYTES_MAX + 1)
    try:
        text = add_secret_key(content, keys.secret)
    except KeyFileError as error:
        raise KeyFileError(f"{path} is unchanged: {error}") from None
    _write(path.resolve(), text)


def _write(path: Path, text: str) -> None:
    """Atomically write a file that only its owner can read."""
    temporary = path.with_name(f".{path.name}.{secrets.token_hex(4)}")
    try:
        with open(open_private(temporary, os.O_WRONLY | os.O_CREAT | os.O_EXCL), "wb") as file:
            file.write(text.encode())
            file.flush()
            sync_file(file.fileno())
        temporary.replace(path)
        sync_folder(path.parent)
    except OSError as error:
        raise KeyFileError(f"{path} cannot be written: {error.strerror}") from error
    finally:
        temporary.unlink(missing_ok=True)
