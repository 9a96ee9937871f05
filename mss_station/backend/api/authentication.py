"""The layer in front of all routes: it authenticates, bounds the body, and logs changes.

It works below FastAPI, which would read and parse a body before it checks a token.
"""

from __future__ import annotations

import asyncio
import hashlib
import hmac
import logging
import math
import time
from contextlib import suppress
from pathlib import Path
from typing import Final

from starlette.datastructures import Headers, MutableHeaders
from starlette.types import ASGIApp, Message, Receive, Scope, Send

from roamcast.mss_station.backend.api.problems import Refusal, answer_for
from roamcast.mss_station.setup.tokens import ApiToken, deleted_from, read_tokens
from roamcast.transport.errors import KeyFileError
from roamcast.transport.plain_text import printable
from roamcast.transport.url_secrets import HIDDEN

PUBLIC_PATHS: Final = ("/healthz", "/readyz", "/openapi.json")
BODY_BYTES_MAX: Final = 256 << 10
BODY_TIMEOUT_S: Final = 30.0
REREAD_S: Final = 1.0
LOGGED_CHARS_MAX: Final = 300
HEADERS: Final = {
    "Cache-Control": "no-store",
    "Content-Security-Policy": "default-src 'none'; frame-ancestors 'none'",
    "X-Content-Type-Options": "nosniff",
}

_log = logging.getLogger("roamcast.api")


class Keyring:
    """The tokens of a file, which is read again while the API runs. Raises KeyFileError."""

    def __init__(self, path: Path) -> None:
        self._path = path
        self._tokens = self._read()
        self._read_at = time.monotonic()
        self._fault = ""
        if not self._tokens:
            raise KeyFileError(f"{path} has no token; create one with: openssl rand -hex 32 > {path}")

    def find(self, secret: str) -> ApiToken | None:
        """Return the token with this secret. The time taken reveals neither a token's characters nor its length."""
        self._refresh()
        wanted = _digest(secret)
        matches = [token for digest, token in self._tokens if hmac.compare_digest(digest, wanted)]
        return matches[0] if matches else None

    def hide(self, text: str) -> str:
        """Return `text` without tokens, which a client may have sent in the wrong place."""
        for _, token in self._tokens:
            text = text.replace(token.secret, HIDDEN)
        return text

    def _read(self) -> list[tuple[bytes, ApiToken]]:
        return [(_digest(token.secret), token) for token in read_tokens(self._path)]

    def _refresh(self) -> None:
        if time.monotonic() < self._read_at + REREAD_S:
            return
        self._read_at = time.monotonic()
        try:
            tokens, fault = self._read(), self._mount_fault()
        except KeyFileError as error:  # a typing error or an editor's file mode must not keep a deleted token valid
            deleted = deleted_from(self._path, (token for _, token in self._tokens))
            tokens = [(digest, token) for digest, token in self._tokens if token not in deleted]
            fault = f"{error}; the earlier tokens stay in force" + (", except the deleted ones" if deleted else "")
        if fault and not self._fault.startswith(fault):
            _log.error("tokens_unread: %s", printable(fault))
        if tokens != self._tokens:
            _log.info("tokens_changed: now %s", ", ".join(token.label for _, token in tokens) or "none")
        self._tokens, self._fault = tokens, fault

    def _mount_fault(self) -> str:
        """Return a report if the path leads to a file that no folder has any more; otherwise an empty text."""
        with suppress(OSError):
            if self._path.stat().st_nlink == 0:
                return (
                    f"{self._path} is a mount of a file that has been replaced, so the earlier tokens stay in force; "
                    "restart the API, and mount the file's folder instead"
                )
        return ""


def _digest(secret: str) -> bytes:
    return hashlib.sha256(secret.encode()).digest()


class Authentication:
    """ASGI middleware. It leaves the caller's token in the request's state, and logs the state's `subject`."""

    def __init__(self, app: ASGIApp, keyring: Keyring) -> None:
        self._app = app
        self._keyring = keyring
        self._warned_at = -math.inf

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        """Handle one request."""
        status = 500

        async def send_with_headers(message: Message) -> None:
            nonlocal status
            if message["type"] == "http.response.start":
                status = message["status"]
                MutableHeaders(scope=message).update(HEADERS)
            await send(message)

        if scope["path"] in PUBLIC_PATHS:
            await self._app(scope, receive, send_with_headers)
            return
        state = scope.setdefault("state", {})
        try:
            state["token"] = self._authenticate(scope)
            pending = [await _read_body(receive)]

            async def receive_again() -> Message:
                return pending.pop() if pending else await receive()

            await self._app(scope, receive_again, send_with_headers)
        except Refusal as refusal:
            await answer_for(refusal)(scope, receive, send_with_headers)
        finally:
            if "token" in state and (scope["method"] != "GET" or status == 403):
                self._record(scope, status)

    def _authenticate(self, scope: Scope) -> ApiToken:
        scheme, _, secret = Headers(scope=scope).get("authorization", "").partition(" ")
        if scheme.lower() == "bearer" and (token := self._keyring.find(secret.strip())) is not None:
            return token
        if time.monotonic() >= self._warned_at + 1:  # anonymous clients must not be able to fill the log
            self._warned_at = time.monotonic()
            _log.warning("api_unauthorized: a request from %s has no valid token", _client(scope))
        raise Refusal("unauthorized", "send a token of the API's token file in the header Authorization: Bearer TOKEN")

    def _record(self, scope: Scope, status: int) -> None:
        request = f"{scope['method']} {scope['path']} {scope['state'].get('subject', '')}".strip()
        fields = {
            "label": scope["state"]["token"].label,
            "client": _client(scope),
            "request": printable(self._keyring.hide(request)[:LOGGED_CHARS_MAX]),
            "status": status,
        }
        event = "api_change" if status < 400 else "api_refused" if status < 500 else "api_failed"
        _log.info("%s: %s from %s: %s: %d", event, *fields.values(), extra={"fields": fields})


def _client(scope: Scope) -> str:
    return str((scope.get("client") or ["an unknown address"])[0])


async def _read_body(receive: Receive) -> Message:
    """Return the whole body as one message, or the client's disconnection. Raises Refusal."""
    body = bytearray()
    try:
        async with asyncio.timeout(BODY_TIMEOUT_S):
            while (message := await receive())["type"] == "http.request":
                body += message.get("body", b"")
                if len(body) > BODY_BYTES_MAX:
                    raise Refusal("too_large", f"a body may have {BODY_BYTES_MAX} bytes; send the names in parts")
                if not message.get("more_body"):
                    return {"type": "http.request", "body": bytes(body)}
    except TimeoutError:
        raise Refusal("too_slow", f"the body did not arrive within {BODY_TIMEOUT_S:g} s") from None
    return message
