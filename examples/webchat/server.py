"""The chat's web server: its files, login, enrolment, and the button that kills a station. It sees no message.

Another site in the same browser must not enrol hosts or kill stations, so a POST needs this server's own Origin, and
no page may frame the chat.
"""

from __future__ import annotations

import json
from http import HTTPStatus
from pathlib import Path
from typing import Final

from examples.support.loopback_http import LoopbackHandler, LoopbackServer
from examples.webchat.sessions import Refused, Sessions
from examples.webchat.stations import Stations
from roamcast.mh_agent import Error

APP: Final = Path(__file__).with_name("app")
TYPES: Final = {
    ".html": "text/html; charset=utf-8",
    ".css": "text/css",
    ".js": "text/javascript",
    ".svg": "image/svg+xml",
    ".webmanifest": "application/manifest+json",
}
POLICY: Final = "default-src 'self'; connect-src 'self' {}; base-uri 'none'; form-action 'none'; frame-ancestors 'none'"


class ChatServer(LoopbackServer):
    """The server. `bundle` is the TypeScript agent as one module. Set `stations` before `run`."""

    stations: Stations

    def __init__(self, port: int, bundle: Path) -> None:
        self.files = {f"/{file.name}": file for file in APP.iterdir() if file.suffix in TYPES}
        self.files |= {"/": APP / "index.html", "/roamcast.js": bundle}
        self.sessions = Sessions()
        super().__init__(port, _Handler)


class _Handler(LoopbackHandler):
    server: ChatServer
    server_version = "roamcast-webchat"

    def do_GET(self) -> None:
        if not self._is_ours():
            return
        stations = self.server.stations
        if self.path == "/group":
            self._answer(HTTPStatus.OK, stations.id)
        elif file := self.server.files.get(self.path.partition("?")[0]):
            policy = {"Content-Security-Policy": POLICY.format(stations.relay)}
            self._answer(HTTPStatus.OK, file.read_bytes(), TYPES[file.suffix], policy)
        else:
            self._answer(HTTPStatus.NOT_FOUND, "there is no such page\n")

    def do_POST(self) -> None:
        if not self._is_ours():
            return
        if "Origin" not in self.headers:
            self._answer(HTTPStatus.FORBIDDEN, "only the chat's page may do this\n")
            return
        stations, sessions = self.server.stations, self.server.sessions
        try:
            match self.path, self._fields():
                case "/join", {"name": str(name)}:
                    user, token = sessions.begin(name)
                    answer = {"user": user, "token": token, "group": stations.id}
                case "/enrol", {"token": str(token), "device": str(device), "publicKey": str(public_key)}:
                    answer = {"credential": stations.enrol(sessions.host(token, device), public_key)}
                case "/leave", {"token": str(token)}:
                    stations.erase(sessions.hosts(token))  # here a sign-out also deletes the account
                    sessions.end(token)
                    answer = {}
                case "/kill", {"station": str(station)}:
                    answer = {"notice": stations.kill(station)}
                case _:
                    self._answer(HTTPStatus.BAD_REQUEST, "unknown action or invalid body\n")
                    return
        except Refused as refusal:
            self._answer(refusal.status, str(refusal))
        except Error as error:
            self._answer(HTTPStatus.CONFLICT, str(error).encode(errors="replace"))
        else:
            self._answer(HTTPStatus.OK, json.dumps(answer), "application/json")
