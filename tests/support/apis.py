"""`mss-station api` as a process, with a client. It listens on loopback."""

from __future__ import annotations

from pathlib import Path

import httpx

from examples.support.ports import free_port
from tests.support.logged_commands import Command
from tests.support.waiting import TIMEOUT_S

ADMIN = "admin-token-0123456789"
LOGIN = "login-token-0123456789"
HOLD = "hold-token-0123456789"
TOKENS = f"{ADMIN} admin label=ops\n{LOGIN} enrol groups=riders,drivers label=login\n{HOLD} hold label=holds\n"


def write_tokens(file: Path, text: str = TOKENS) -> Path:
    draft = file.with_suffix(".new")
    draft.touch(0o600)
    draft.write_text(text)
    return draft.replace(file)


class ApiProcess(Command):
    """The API of `directory`, with `TOKENS` in `home`. Call `wait_for("started")` before the first request."""

    def __init__(self, home: Path, directory: Path, *arguments: object, port: int | None = None) -> None:
        self.port = port or free_port()
        self.url = f"http://127.0.0.1:{self.port}"
        self.token_file = write_tokens(home / f"tokens-{self.port}")
        options = ("--listen", self.port, "--token-file", self.token_file, *arguments)
        super().__init__(home / f"api-{self.port}.log", "api", directory, *options)
        limits = httpx.Limits(max_keepalive_connections=0)
        self.client = httpx.Client(base_url=self.url, timeout=TIMEOUT_S, trust_env=False, limits=limits)

    def ask(self, method: str, path: str, body: object = None, token: str | None = ADMIN) -> httpx.Response:
        headers = {} if token is None else {"Authorization": f"Bearer {token}"}
        return self.client.request(method, path, json=body, headers=headers)

    def ok(self, method: str, path: str, body: object = None, token: str = ADMIN):
        """Return the JSON of an answer that must be a success."""
        answer = self.ask(method, path, body, token)
        assert answer.is_success, f"{method} {path}: {answer.status_code} {answer.text}"
        return answer.json() if answer.content else None

    def close(self) -> None:
        self.client.close()
        super().close()
