"""The files of a development backend: the API's port and tokens, and the variables for the application."""

from __future__ import annotations

import re
import secrets
from contextlib import ExitStack, closing
from pathlib import Path
from typing import Final

from roamcast.mss_station.config.profiles import BACKEND
from roamcast.mss_station.errors import UsageError
from roamcast.mss_station.serving.listeners import listen
from roamcast.mss_station.setup.env_file import quoted, write_variables
from roamcast.mss_station.setup.tokens import read_tokens
from roamcast.mss_station.system.files import replace_file
from roamcast.mss_station.system.ports import ReservedPort, loopback_endpoint
from roamcast.transport.identity.toml_files import read_file
from roamcast.transport.limits import PORT_MAX
from roamcast.transport.text_files import decode_text

CREDENTIAL_FILE: Final = f"{BACKEND}.toml"
VARIABLES_FILE: Final = "backend.env"
TOKEN_FILE: Final = "tokens"
HOLD_TOKEN_FILE: Final = "hold-token"
PORT_FILE: Final = "api-port"

HOST_GROUP: Final = "phones"
HOST_PREFIX: Final = "phone-"
LOGIN_LABEL: Final = "dev-login"
HOLD_LABEL: Final = "dev-hold"


def check_directory(directory: Path) -> None:
    """Raise UsageError if the credential's path cannot be the value of a variable."""
    if quoted(str(directory / CREDENTIAL_FILE)) is None:
        raise UsageError(
            f"the path {directory} cannot be written to {VARIABLES_FILE}; choose a directory without quotes, "
            "backslashes and $ in its path"
        )


def api_port(directory: Path, wanted: int, reservations: ExitStack) -> int:
    """Return and record the API's port: `wanted`, or with 0 that of the last run, or else a free one.

    Raises:
        CannotBind: The port is taken. The recorded one is unchanged.
    """
    port = wanted or _last_port(directory) or reservations.enter_context(closing(ReservedPort())).number
    for listener in listen(loopback_endpoint(port), "--api PORT"):
        listener.close()
    replace_file(directory / PORT_FILE, f"{port}\n")
    return port


def _last_port(directory: Path) -> int | None:
    file = directory / PORT_FILE
    text = read_file(file).strip() if file.exists() else b""
    return int(text) if re.fullmatch(rb"\d{1,5}", text) and int(text) <= PORT_MAX else None


def login_token(directory: Path) -> str:
    """Return the token with which the application enrols its users' devices. Raises KeyFileError."""
    return _token(directory, LOGIN_LABEL, f"enrol groups={HOST_GROUP} prefix={HOST_PREFIX} may=revoke,erase")


def write_hold_token(directory: Path) -> None:
    """Write the token with which the bridge sets holds to a file of its own. Raises KeyFileError."""
    replace_file(directory / HOLD_TOKEN_FILE, _token(directory, HOLD_LABEL, "hold") + "\n", 0o600)


def _token(directory: Path, label: str, rights: str) -> str:
    """Return the token with `label`, and first add it to the token file if necessary. Other lines are kept."""
    file, lines = directory / TOKEN_FILE, []
    if file.exists():
        for token in read_tokens(file):
            if token.label == label:
                return token.secret
        lines = decode_text(read_file(file)).splitlines()
    secret = secrets.token_hex(32)
    replace_file(file, "\n".join([*lines, f"{secret} {rights} label={label}", ""]), 0o600)
    return secret


def had_bridge(directory: Path) -> bool:
    """Return whether the last run with a backend had a database."""
    file = directory / VARIABLES_FILE
    return file.exists() and b"ROAMCAST_DATABASE=" in read_file(file)


def write_environment(directory: Path, api: str, token: str, relay: str, database: str | None, schema: str) -> None:
    """Write the application's variables. With a database the credential is left out, because the bridge uses it."""
    variables = {
        "ROAMCAST_API": api,
        "ROAMCAST_TOKEN": token,
        "ROAMCAST_HOST_GROUP": HOST_GROUP,
        "ROAMCAST_HOST_PREFIX": HOST_PREFIX,
        "ROAMCAST_RELAY": relay,
    }
    if database is None:
        variables["ROAMCAST_CREDENTIAL"] = str(directory / CREDENTIAL_FILE)
    else:
        variables |= {"ROAMCAST_DATABASE": database, "ROAMCAST_SCHEMA": schema}
    write_variables(directory / VARIABLES_FILE, variables)
