"""An S3-compatible server on loopback that can refuse chosen requests."""

from __future__ import annotations

import re
import threading
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager
from typing import Any
from urllib.parse import unquote

from moto.server import DomainDispatcherApplication, create_backend_app
from werkzeug.serving import make_server


class S3Server:
    """Runs until it is closed. A request is described as `VERB path?query`, where VERB may also be LIST or COPY."""

    def __init__(self) -> None:
        self._application = DomainDispatcherApplication(create_backend_app)
        self._refusal: tuple[str, int, str, list[str]] | None = None
        self._requests: list[str] = []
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

    def _serve(self, environ: dict[str, Any], respond: Callable[..., Any]) -> Iterable[bytes]:
        query = unquote(environ["QUERY_STRING"])
        verb = "LIST" if "list-type" in query else "COPY" if "HTTP_X_AMZ_COPY_SOURCE" in environ else None
        request = f"{verb or environ['REQUEST_METHOD']} {environ['PATH_INFO']}?{query}"
        self._requests.append(request)
        if self._refusal is None or not re.match(self._refusal[0], request):
            return self._application(environ, respond)
        _, status, code, refused = self._refusal
        refused.append(request)
        environ["wsgi.input"].read(int(environ.get("CONTENT_LENGTH") or 0))
        respond(f"{status} {code}", [("Content-Type", "application/xml")])
        return [f"<Error><Code>{code}</Code><Message>{code}</Message></Error>".encode()]
