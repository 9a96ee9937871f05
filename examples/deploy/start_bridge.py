"""Enrol the host `backend` through the API, and then become its bridge: start_bridge.py SECRETS [bridge options].

Every replica derives the same key from the folder SECRETS, so the enrolment can be repeated and needs no volume.
ROAMCAST_PEERS lists the APIs. If SECRETS has a hold-token, the bridge holds back flooding senders through them.
"""

from __future__ import annotations

import json
import os
import re
import ssl
import sys
import tempfile
import time
import tomllib
import urllib.error
import urllib.request
from http.client import HTTPException
from pathlib import Path
from typing import Final

import zmq
from zmq.utils import z85

NAME: Final = "backend"
RETRY_S: Final = 2.0


def read_secret(file: Path, form: str = ".+", wanted: str = "one line") -> str:
    """Return the file's text, or exit with code 2 if it does not match the pattern `form`."""
    try:
        if re.fullmatch(form, text := file.read_text("utf-8-sig", "replace").strip()):
            return text
        fault = f"must contain {wanted}" if text else "is empty"
    except OSError as error:
        fault = f"cannot be read ({error.strerror})"
    print(f"error: {file} {fault}; mount the file that make-secrets.sh made for this deployment", file=sys.stderr)
    sys.exit(2)


def enrol(api: str, secrets: Path, public_key: str) -> str:
    """Return the host's credential, which lacks the secret key. Raises OSError and HTTPException."""
    body = json.dumps({"name": NAME, "public_key": public_key, "groups": [NAME]}).encode()
    request = urllib.request.Request(f"{api.rstrip('/')}/v1/hosts", body, {"Content-Type": "application/json"})
    token = read_secret(secrets / "backend-token", "[!-~]+", "one token")
    request.add_unredirected_header("Authorization", f"Bearer {token}")
    tls = urllib.request.HTTPSHandler(context=ssl.create_default_context(cafile=secrets / "api.crt"))
    try:
        with urllib.request.build_opener(urllib.request.ProxyHandler({}), tls).open(request, timeout=60) as answer:
            return str(json.load(answer)["credential"])
    except urllib.error.HTTPError as error:
        raise OSError(f"{error.code} {error.read(1000)!r}") from None


def await_credential(apis: list[str], secrets: Path, public_key: str) -> str:
    """Return a credential that names a second station, so that the bridge does not depend on the first."""
    while True:
        for api in apis:
            try:
                credential = enrol(api, secrets, public_key)
            except (OSError, HTTPException) as error:
                print(f"waiting: {api}: {error}", file=sys.stderr)
                continue
            if len(tomllib.loads(credential)["stations"]) >= min(2, len(apis)):
                return credential
            print("waiting: the group has only one station yet", file=sys.stderr)
            break
        time.sleep(RETRY_S)


def private_file(name: str, text: str) -> str:
    """Write a temporary file that only this user can read, and return its path."""
    file = Path(tempfile.mkdtemp()) / name
    file.touch(0o600)
    file.write_text(text)
    return str(file)


def hold_options(apis: list[str], secrets: Path) -> list[str]:
    """Return the bridge's options for holds; none for the secrets of an earlier release."""
    if not (secrets / "hold-token").exists():
        print("warning: no sender is held back; run make-secrets.sh --add-holds", file=sys.stderr)
        return []
    file = private_file("hold-token", read_secret(secrets / "hold-token", "[!-~]+", "one token"))
    return [f"--hold-api={','.join(apis)}", f"--hold-token-file={file}", f"--ca-file={secrets / 'api.crt'}"]


def main() -> None:
    """Replace this process by the bridge."""
    secrets = Path(sys.argv[1])
    key = read_secret(secrets / "backend-key", "[0-9a-fA-F]{64}", "64 hexadecimal digits")
    secret = z85.encode(bytes.fromhex(key))
    read_secret(secrets / "api.crt", "(?s).*-----END CERTIFICATE-----.*", "a certificate in PEM format")
    os.environ["PGPASSWORD"] = read_secret(secrets / "database-password")
    apis = os.environ["ROAMCAST_PEERS"].replace(",", " ").split()
    holds = hold_options(apis, secrets)
    credential = await_credential(apis, secrets, zmq.curve_public(secret).decode())
    file = private_file(f"{NAME}.toml", f'secret = "{secret.decode()}"\n{credential}')
    os.execvp("mss-station", ["mss-station", "bridge", file, *holds, *sys.argv[2:]])


if __name__ == "__main__":
    main()
