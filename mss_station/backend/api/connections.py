"""The bounds on the API's connections that uvicorn lacks.

uvicorn times a connection only from an answer to the next byte, and its own limit counts silent connections, which can
therefore lock everybody out. Here, requests in progress and connections without one have separate limits.
"""

from __future__ import annotations

import asyncio
from typing import Any, Final

from starlette.responses import PlainTextResponse
from starlette.types import ASGIApp, Receive, Scope, Send
from uvicorn.protocols.http.h11_impl import H11Protocol

from roamcast.mss_station.serving.waiting import Clients

REQUESTS_MAX: Final = 512
FIRST_REQUEST_S: Final = 65
"""A load balancer may open a connection in advance, and keep it for 60 s."""
KEEP_ALIVE_S: Final = 95
"""Longer than the 60 or 90 s for which common load balancers reuse an idle connection."""


class RequestLimit:
    """ASGI middleware that answers 503 while `REQUESTS_MAX` requests are in progress."""

    def __init__(self, app: ASGIApp) -> None:
        self._app = app
        self._requests = 0

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        """Handle one request."""
        if self._requests >= REQUESTS_MAX:
            await PlainTextResponse("Service Unavailable", 503, {"Connection": "close"})(scope, receive, send)
            return
        self._requests += 1
        try:
            await self._app(scope, receive, send)
        finally:
            self._requests -= 1


class Connection(H11Protocol):
    """A connection that can time out or be displaced whenever it waits for its client. `options` are uvicorn's."""

    def __init__(self, clients: Clients, **options: Any) -> None:
        super().__init__(**options)
        self._clients = clients
        self._descriptor = -1
        self._wait_timer: asyncio.TimerHandle | None = None

    def connection_made(self, transport: asyncio.Transport) -> None:  # type: ignore[override]
        """Wait for the first request."""
        super().connection_made(transport)
        self._descriptor = transport.get_extra_info("socket").fileno()
        self._wait(FIRST_REQUEST_S)

    def connection_lost(self, exc: Exception | None) -> None:
        """Leave the list of waiting connections."""
        super().connection_lost(exc)
        self._stop_waiting()

    def handle_events(self) -> None:
        """Parse what has arrived. Only a request's complete headers end the wait."""
        super().handle_events()
        if self._has_request() and not self.flow.write_paused:
            self._stop_waiting()

    def on_response_complete(self) -> None:
        """Wait for the next request."""
        self._wait(KEEP_ALIVE_S)
        super().on_response_complete()

    def pause_writing(self) -> None:
        """Wait for the client to read."""
        super().pause_writing()
        self._wait(KEEP_ALIVE_S)

    def resume_writing(self) -> None:
        """Continue with the request, if there is one."""
        super().resume_writing()
        if self._has_request():
            self._stop_waiting()

    def drop(self, outcome: str) -> None:
        """End the connection at once."""
        self._stop_waiting()
        self.transport.abort()

    def shutdown(self) -> None:
        """Close after the current request. A client's pool does not answer the end of TLS, so that gets only 1 s."""
        super().shutdown()
        if not self._has_request():
            self._wait(1)

    def _has_request(self) -> bool:
        return self.cycle is not None and not self.cycle.response_complete

    def _wait(self, seconds: float) -> None:
        self._stop_waiting()
        if self in self.connections:
            self._clients.enter(self, self._descriptor)
            self._wait_timer = self.loop.call_later(seconds, self.drop, "too_slow")

    def _stop_waiting(self) -> None:
        self._clients.waiting.pop(self, None)
        if self._wait_timer is not None:
            self._wait_timer.cancel()
            self._wait_timer = None
