"""The requests of `mss-station up` and the bridge to HTTP APIs. They use no proxy, and follow no redirect."""

from __future__ import annotations

import json
import ssl
from contextlib import closing
from http.client import HTTPConnection, HTTPException, HTTPSConnection
from pathlib import Path
from typing import Any, Final
from urllib.parse import urlsplit

from roamcast.middleware.errors import Error
from roamcast.mss_station.errors import UsageError
from roamcast.mss_station.setup.directory_state import DirectoryState, KnownStation
from roamcast.mss_station.setup.tokens import Scope, read_tokens
from roamcast.transport.errors import KeyFileError

TIMEOUT_S: Final = 10.0
ANSWER_BYTES_MAX: Final = 1 << 20
INVITATION_VALID: Final = "10min"
"""Short, because a station allows few open invitations, and a killed process may leave one unused."""


class NoAnswer(Error):
    """An API has not given the answer. The message starts with its URL."""


def peer_url(typed: str, subject: str = "each peer") -> str:
    """Return the normal form of an API's URL. Raises UsageError, which does not quote a password."""
    try:
        parts = urlsplit(typed)
        is_plain = parts.username is None and not parts.query and not parts.fragment and parts.port != 0
        if parts.scheme in ("http", "https") and parts.hostname and is_plain and typed.isascii():
            return f"{parts.scheme}://{parts.netloc.lower()}{parts.path.rstrip('/')}"
    except ValueError:
        pass
    raise UsageError(f"{subject} must be the URL of a station's API, such as https://s1.example.org:8081")


class PeerApis:
    """A client with the first admin token of `token_file`, which trusts `ca_file` or else the system's authorities.

    Raises:
        KeyFileError: One of the files cannot be used.
    """

    def __init__(self, token_file: Path, ca_file: Path | None) -> None:
        tokens = [token for token in read_tokens(token_file) if token.scope is Scope.ADMIN]
        if not tokens:
            raise KeyFileError(f"{token_file} has no token with the scope admin, which invitations need")
        remedy = "give all stations and APIs the same admin token"
        self._ask = ApiClient(tokens[0].secret, ca_file, TIMEOUT_S, remedy).ask

    def state(self, url: str) -> DirectoryState:
        """Return the state of a peer's directory. Raises NoAnswer."""
        found = self._ask(url, "GET", "/v1/directory")
        try:
            stations = tuple(KnownStation(each["id"], each["state"], each["generation"]) for each in found["stations"])
            id, group, run = (str(found[key]) for key in ("id", "group", "run"))
            peers = tuple(map(str, found["peers"]))
            return DirectoryState(found["state"], id, group, peers, run, found["running"] is True, stations)
        except LookupError, TypeError:
            raise NoAnswer(f"{url} is not the API of a station") from None

    def invite(self, url: str) -> str:
        """Return an invitation token of a peer. Raises NoAnswer."""
        return str(self._ask(url, "POST", "/v1/invitations", json.dumps({"valid": INVITATION_VALID})).get("token"))


class ApiClient:
    """Requests with one token. `if_refused` is the remedy for an API that refuses it. Raises KeyFileError."""

    def __init__(self, token: str, ca_file: Path | None, timeout_s: float, if_refused: str) -> None:
        self._timeout_s = timeout_s
        self._if_refused = if_refused
        self._headers = {"Authorization": f"Bearer {token}", "Content-Type": "application/json"}
        try:
            self._tls = ssl.create_default_context(cafile=ca_file)
        except OSError as error:
            raise KeyFileError(f"{ca_file} must be a readable certificate in PEM format ({error.strerror})") from None

    def ask(self, url: str, method: str, path: str, body: str | None = None) -> dict[str, Any]:
        """Return the answer of the API at `url`. Raises NoAnswer."""
        parts = urlsplit(url)
        try:
            if parts.scheme == "https":
                connection: HTTPConnection = HTTPSConnection(parts.netloc, timeout=self._timeout_s, context=self._tls)
            else:
                connection = HTTPConnection(parts.netloc, timeout=self._timeout_s)
            with closing(connection):
                connection.request(method, parts.path + path, body, self._headers)
                response = connection.getresponse()
                content = response.read(ANSWER_BYTES_MAX)
        except ssl.SSLCertVerificationError as error:
            raise NoAnswer(f"{url} has an untrusted certificate ({error.verify_message}); check --ca-file") from None
        except (OSError, HTTPException, UnicodeError) as error:
            raise NoAnswer(f"{url} does not answer ({getattr(error, 'strerror', None) or error})") from None
        try:
            answer = json.loads(content)
        except ValueError, RecursionError:
            answer = None
        if response.status in (401, 403):
            raise NoAnswer(f"{url} refuses the token; {self._if_refused}")
        if not isinstance(answer, dict):
            raise NoAnswer(f"{url} answers {response.status}, and not as the API of a station")
        if response.status >= 300:
            raise NoAnswer(f"{url} answers {response.status}: {str(answer.get('message'))[:500]}")
        return answer
