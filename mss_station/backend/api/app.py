"""The API as an ASGI application."""

from __future__ import annotations

from pathlib import Path

from fastapi import APIRouter, Depends, FastAPI, Request, Response
from fastapi.exceptions import RequestValidationError
from fastapi.responses import PlainTextResponse
from fastapi.security import HTTPBearer
from starlette.exceptions import HTTPException
from starlette.types import ASGIApp

from roamcast.middleware.errors import Error
from roamcast.mss_station.backend.api import configuration, holds, hosts, stations
from roamcast.mss_station.backend.api.access import Directory, health_of, needs_scope
from roamcast.mss_station.backend.api.authentication import Authentication, Keyring
from roamcast.mss_station.backend.api.problems import RESPONSES, Refusal, answer_for
from roamcast.mss_station.setup.tokens import Scope
from roamcast.transport.version import package_version

_ROUTERS = {
    Scope.ENROL: [hosts.enrolment],
    Scope.READ: [hosts.reading],
    Scope.ADMIN: [hosts.router, configuration.groups, configuration.topics, configuration.settings, stations.router],
    Scope.HOLD: [holds.router],
}
_probes = APIRouter(include_in_schema=False, default_response_class=PlainTextResponse)


@_probes.get("/healthz")
async def _is_alive() -> str:
    return "ok\n"


@_probes.get("/readyz")
async def _is_ready(directory: Directory, response: Response) -> str:
    reason = (await health_of(directory)).reason
    response.status_code = 200 if reason is None else 503
    return "ready\n" if reason is None else f"not ready ({reason})\n"  # the text tells too much without a token


async def _report(request: Request, error: Exception) -> Response:
    return answer_for(error)


def create_app(directory: Path, keyring: Keyring, wait_s: float) -> ASGIApp:
    """Return the API of the station in `directory`. A request waits up to `wait_s` seconds for it to be up."""
    app = FastAPI(
        title="Roamcast admin API",
        version=package_version(),
        description="Enrol hosts, and manage host groups, topics and settings, at any station that is up.",
        docs_url=None,  # both pages would load scripts from another host
        redoc_url=None,
        redirect_slashes=False,
        generate_unique_id_function=lambda route: route.name,
    )
    app.state.directory, app.state.wait_s = directory, wait_s
    for kind in (Error, OSError, Refusal, RequestValidationError, HTTPException):
        app.add_exception_handler(kind, _report)
    app.include_router(_probes)
    documented = Depends(HTTPBearer(auto_error=False))  # `Authentication` checks the token
    for scope, routers in _ROUTERS.items():
        conditions = [documented, Depends(needs_scope(scope))]
        for router in routers:
            app.include_router(router, prefix="/v1", dependencies=conditions, responses=RESPONSES)
    return Authentication(app, keyring)
