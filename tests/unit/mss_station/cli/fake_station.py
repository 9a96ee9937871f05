"""A scripted stand-in for the control socket of a station."""

from __future__ import annotations

import base64
import json
import socket
import threading
from collections.abc import Callable
from pathlib import Path
from typing import Any

Script = Callable[[dict[str, Any]], dict[str, Any] | None]


class FakeStation:
    """A listener on a directory's control socket. `script` answers each request, or returns None to disconnect."""

    def __init__(self, path: Path) -> None:
        self.path = path
        (path / "station.toml").touch()
        self.requests: list[dict[str, Any]] = []
        self.script: Script = lambda request: None
        self._listener = socket.socket(socket.AF_UNIX)
        self._listener.bind(str(path / "control"))
        self._listener.listen()
        self._thread = threading.Thread(target=self._run)
        self._thread.start()

    def _run(self) -> None:
        while True:
            try:
                connection, _ = self._listener.accept()
            except OSError:
                return
            with connection, connection.makefile("rb") as lines:
                for line in lines:
                    self.requests.append(json.loads(line))
                    answer = self.script(self.requests[-1])
                    if answer is None:
                        break
                    connection.sendall(json.dumps(answer).encode() + b"\n")

    def close(self) -> None:
        self._listener.shutdown(socket.SHUT_RDWR)
        self._listener.close()
        self._thread.join()


def mails(*bodies: bytes, first: int = 1) -> dict[str, Any]:
    listed = [
        {"sender": "s2", "number": 7 + n, "position": n, "body": base64.b64encode(body).decode()}
        for n, body in enumerate(bodies, first)
    ]
    return {"ok": True, "mails": listed, "lost": []}
