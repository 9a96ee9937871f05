"""The web server: the enrolment endpoint, the dispatcher's page, and the phone app in Flet's web mode."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from functools import partial
from typing import Final

import uvicorn
from courier_app.app import App
from fastapi import FastAPI, HTTPException, Request, Response
from fastapi.middleware.trustedhost import TrustedHostMiddleware
from fastapi.responses import FileResponse
from flet_web import fastapi as flet_fastapi
from pydantic import BaseModel

from examples.courier.desk import show_desk
from examples.courier.dispatcher import Dispatching, Refused, Unavailable
from examples.courier.fonts import font_file

CONTENT_POLICY: Final = "default-src 'self' 'unsafe-inline' 'unsafe-eval' blob: data:"
"""Keeps the pages on this server. Despite `no_cdn`, Flet's client asks a CDN for an animation library."""


class EnrolmentRequest(BaseModel):
    """The body of a phone's request to enrol."""

    code: str
    public_key: str


def web_app(dispatcher: Dispatching | None, phone: App | None = None) -> FastAPI:
    """Return an application with the dispatcher's page and endpoint, the phone app at /phone/, or both."""
    app = flet_fastapi.FastAPI(openapi_url=None)

    @app.middleware("http")
    async def add_fonts_and_policy(request: Request, handle: Callable[[Request], Awaitable[Response]]) -> Response:
        font = font_file(request.scope["path"])
        response = await handle(request) if font is None else FileResponse(font)
        response.headers["Content-Security-Policy"] = CONTENT_POLICY
        return response

    app.add_middleware(TrustedHostMiddleware, allowed_hosts=["127.0.0.1", "localhost"])
    if phone is not None:
        app.mount("/phone", flet_fastapi.app(phone.main, no_cdn=True))
    if dispatcher is not None:

        @app.post("/enrol")
        async def enrol(enrolment: EnrolmentRequest) -> dict[str, str]:
            try:
                return {"credential": await dispatcher.enrol(enrolment.code, enrolment.public_key)}
            except Refused as refused:
                raise HTTPException(403, str(refused)) from None
            except Unavailable as unavailable:
                raise HTTPException(503, str(unavailable)) from None

        app.mount("/", flet_fastapi.app(partial(show_desk, dispatcher), no_cdn=True))
    return app


def web_server(app: FastAPI, port: int = 0) -> uvicorn.Server:
    """Return a server on loopback. While it serves, it handles SIGINT and SIGTERM itself."""
    return uvicorn.Server(uvicorn.Config(app, "127.0.0.1", port, log_level="warning", timeout_graceful_shutdown=5))
