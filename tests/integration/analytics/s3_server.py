"""An S3-compatible server on loopback that can refuse or hold up chosen requests."""

from __future__ import annotations

import re
import threading
import time
from collections.abc import Callable, Iterable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from datetime import timedelta
from typing import Any
from urllib.parse import unquote

from moto.core import DEFAULT_ACCOUNT_ID
from moto.s3.models import s3_backends
from moto.server import DomainDispatcherApplication, create_backend_app
from werkzeug.serving import make_server


class S3Server:
    """Runs until it is closed. A request is described as `VERB path?query`, where VERB may also be LIST or COPY."""

    def __init__(self) -> None:
        self._application = DomainDispatcherApplication(create_backend_app)
        self._refusal: tuple[str, int, str, list[str]] | None = None
        self._requests: list[str] = []
        self._pauses: dict[str, Callable[[], object]] = {}
        self._written: dict[str, float] | None = None
        self._throttled: list[str] = []
        self.exclusive_creation = "honoured"
        """Or "ignored", "refused", or "repeated" as by a client that has missed the first answer."""
        self._server = make_server("127.0.0.1", 0, self._serve, threaded=True)
        self.url = f"http://127.0.0.1:{self._server.port}"
        self._thread = threading.Thread(target=self._server.serve_forever, daemon=True)
        self._thread.start()

    def close(self) -> None:
        self._server.shutdown()
        self._thread.join()
        self._server.server_close()

    def has_seen(self, bucket: str, pattern: str) -> bool:
        """Return whether a request for the bucket with this URL has matched a regular expression."""
        return any(bucket.removeprefix("s3://") in each and re.match(pattern, each) for each in self._requests)

    @contextmanager
    def refusing(self, pattern: str, status: int, code: str) -> Iterator[list[str]]:
        """Answer the requests that match a regular expression with an error. Yields the list of them."""
        self._refusal = (pattern, status, code, [])
        try:
            yield self._refusal[3]
        finally:
            self._refusal = None

    @contextmanager
    def one_write_a_second(self) -> Iterator[list[str]]:
        """Answer a further change of a key within a second with status 429, as R2 does. Yields the refused requests."""
        self._written, self._throttled = {}, []
        try:
            yield self._throttled
        finally:
            self._written = None

    @contextmanager
    def pausing(self, pattern: str, meanwhile: Callable[[], object]) -> Iterator[None]:
        """Hold up the first request that matches a regular expression until `meanwhile` has run. One must match."""
        calls = []
        with ThreadPoolExecutor(1) as pool:

            def pause() -> None:
                calls.append(pool.submit(meanwhile))
                calls[0].exception()

            self._pauses[pattern] = pause
            try:
                yield
            finally:
                self._pauses.pop(pattern, None)
        assert calls, f"no request has matched {pattern}"
        calls[0].result()

    def age(self, bucket: str, seconds: float) -> None:
        """Make all objects of the bucket with this URL older."""
        for key in s3_backends[DEFAULT_ACCOUNT_ID]["aws"].get_bucket(bucket.removeprefix("s3://")).keys.values():
            key.last_modified -= timedelta(seconds=seconds)

    def _serve(self, environ: dict[str, Any], respond: Callable[..., Any]) -> Iterable[bytes]:
        query = unquote(environ["QUERY_STRING"])
        verb = "LIST" if "list-type" in query else "COPY" if "HTTP_X_AMZ_COPY_SOURCE" in environ else None
        request = f"{verb or environ['REQUEST_METHOD']} {environ['PATH_INFO']}?{query}"
        self._requests.append(request)
        for pattern in list(self._pauses):
            if re.match(pattern, request):
                self._pauses.pop(pattern, lambda: None)()
        if (refusal := self._refusal) and re.match(refusal[0], request):
            _, status, code, refused = refusal
            refused.append(request)
            return _refuse(environ, respond, status, code)
        if (written := self._written) is not None and environ["REQUEST_METHOD"] in ("PUT", "DELETE"):
            if time.monotonic() < written.get(environ["PATH_INFO"], 0):
                self._throttled.append(request)
                return _refuse(environ, respond, 429, "TooManyRequests")
            written[environ["PATH_INFO"]] = time.monotonic() + 1
        match "HTTP_IF_NONE_MATCH" in environ and self.exclusive_creation:
            case "ignored":
                del environ["HTTP_IF_NONE_MATCH"]
            case "refused":
                return _refuse(environ, respond, 501, "NotImplemented")
            case "repeated":
                self._application(environ, lambda *_: None)
                return _refuse(environ | {"CONTENT_LENGTH": 0}, respond, 412, "PreconditionFailed")
        return self._application(environ, respond)


def _refuse(environ: dict[str, Any], respond: Callable[..., Any], status: int, code: str) -> Iterable[bytes]:
    environ["wsgi.input"].read(int(environ.get("CONTENT_LENGTH") or 0))
    respond(f"{status} {code}", [("Content-Type", "application/xml")])
    return [f"<Error><Code>{code}</Code><Message>{code}</Message></Error>".encode()]
