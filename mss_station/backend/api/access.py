"""The conditions of a route, as FastAPI dependencies: the token's scope, and a station that is up."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Awaitable, Callable, Iterable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Annotated, Final

from fastapi import Depends, Request

from roamcast.middleware.errors import Error
from roamcast.mss_station.admin.api import Admin
from roamcast.mss_station.admin.client import await_catch_up, read_rights
from roamcast.mss_station.backend.api.problems import Refusal
from roamcast.mss_station.config.profiles import OPEN_SIGNUP, RIGHTS
from roamcast.mss_station.config.topic_schema import GROUP_PREFIX, some_names
from roamcast.mss_station.errors import NotFound
from roamcast.mss_station.monitoring.health import Health, Reason, ask_health
from roamcast.mss_station.setup.directory_state import ABSENT, HEALTH_TIMEOUT_S
from roamcast.mss_station.setup.tokens import ApiToken, Right, Scope
from roamcast.mss_station.system.files import STATION_FILE

POLL_S: Final = 0.1

_HEALTH_THREADS: Final = ThreadPoolExecutor(2, "roamcast-health")
"""Few threads, so that many requests cannot use up the station's control connections."""


async def _token(request: Request) -> ApiToken:
    token: ApiToken = request.state.token
    return token


async def _directory(request: Request) -> Path:
    directory: Path = request.app.state.directory
    return directory


Caller = Annotated[ApiToken, Depends(_token)]
Directory = Annotated[Path, Depends(_directory)]


def needs_scope(scope: Scope) -> Callable[[ApiToken], Awaitable[None]]:
    """Return the condition that refuses a token unless it has `scope`, or is an admin's."""

    async def require(token: Caller) -> None:
        if token.scope not in (scope, Scope.ADMIN):
            text = f"this route needs a token with the scope {scope}; {token.label} has {token.scope}"
            hint = ", which allows only GET /v1/hosts/NAME/status" if token.scope is Scope.READ else ""
            raise Refusal("forbidden", text + hint)

    return require


def needs(right: Right) -> Callable[[ApiToken], Awaitable[None]]:
    """Return the condition that refuses an `enrol` token whose line does not grant `right`."""

    async def require(token: Caller) -> None:
        if token.scope is not Scope.ADMIN and right not in token.may:
            raise Refusal("forbidden", f"this route needs the scope admin, or may={right} in the line of {token.label}")

    return require


async def health_of(directory: Path) -> Health:
    """Return the health of the station in `directory`, which may not exist yet."""
    if not (directory / STATION_FILE).exists():
        return Health(Reason.STOPPED, "the directory has no station yet")
    try:
        return await asyncio.wrap_future(_HEALTH_THREADS.submit(ask_health, directory, HEALTH_TIMEOUT_S))
    except Error as error:  # for example, it has closed the connection because it is stopping
        return Health(Reason.STUCK, str(error))


async def _running_station(request: Request, directory: Directory) -> Admin:
    """Wait briefly for the station. `Admin` would change a stopped one, and no other station would learn of that."""
    deadline = time.monotonic() + request.app.state.wait_s
    while (health := await health_of(directory)).reason in ABSENT:
        if time.monotonic() >= deadline:
            raise Refusal("unavailable", f"this station is {health}. Nothing has changed; use another station's API")
        await asyncio.sleep(POLL_S)
    return Admin(directory)


Station = Annotated[Admin, Depends(_running_station)]


def check_own_key(token: ApiToken, public_key: str | None) -> None:
    """Refuse to generate a secret key for an `enrol` token."""
    if token.scope is not Scope.ADMIN and not public_key:
        raise Refusal("forbidden", "an enrol token gets no secret key; send the public_key that the device has made")


def check_groups(token: ApiToken, groups: Iterable[str]) -> None:
    """Refuse an `enrol` token unless a new host joins some of its groups and no other."""
    wanted = {group.removeprefix(GROUP_PREFIX) for group in groups}
    if token.scope is not Scope.ADMIN and not (wanted and wanted <= token.groups):
        others = f", and no other such as {min(wanted - token.groups)}" if wanted else ""
        raise Refusal("forbidden", f"groups must name one or more of this token's groups: {_listed(token)}{others}")


def check_may_enrol(token: ApiToken, admin: Admin, name: str) -> None:
    """Refuse an `enrol` token a name that it may not manage, unless that is an existing host with its prefix.

    Such a request can only renew the host's present key, so it gains nothing from the host's other groups.
    """
    if token.scope is Scope.ADMIN:
        return
    check_prefix(token, name)
    exists = _exists(admin, name)
    if not (exists and token.prefix):
        _check_within_groups(token, admin, name, exists=exists)
    if not exists:  # the search for it has waited for the station to catch up, which may have brought the settings
        _check_rights_decided(admin)


def check_may_manage(token: ApiToken, admin: Admin, name: str) -> None:
    """Refuse an `enrol` token unless the name has no rights, or is in some of the token's groups and in no other."""
    if token.scope is not Scope.ADMIN:
        check_prefix(token, name)
        _check_within_groups(token, admin, name, exists=_exists(admin, name))


def _check_within_groups(token: ApiToken, admin: Admin, name: str, *, exists: bool) -> None:
    """Apply the rule of `check_may_manage`. Find `exists` first, because an enrolment commits a host with its groups.

    A name can have rights before it is enrolled: as a member of a group, or in a topic's or a setting's list.
    An erased host has lost its groups, and a token that may end hosts still sees it.
    """
    if exists:  # its groups may still be arriving; the search for a missing host has waited already
        await_catch_up(admin.path)
    rights = read_rights(admin.path, name)
    groups = set(rights["groups"])
    if groups and groups <= token.groups:
        return
    if groups & token.groups:
        cause = (
            f"is also in the host groups {some_names(sorted(groups - token.groups))}, which this token does not list"
        )
    elif groups or exists:
        cause = "is in none of this token's groups"
    elif rights["is_listed"]:
        cause = "has permissions from a topic or a setting, and is in none of this token's groups"
    else:
        return
    if not (token.may and exists and admin.hosts.get(name).erased):
        remedy = f"change the host's groups or the token's, which are: {_listed(token)}"
        raise Refusal("forbidden", f"the host name {name} {cause}; {remedy}")


def check_may_read(token: ApiToken, admin: Admin, name: str) -> None:
    """Refuse a `read` token a host outside its prefix or its groups, as `check_may_manage` does an `enrol` token."""
    if token.groups:
        check_may_manage(token, admin, name)
    else:
        check_prefix(token, name)


def check_prefix(token: ApiToken, name: str) -> None:
    """Refuse a name without the token's prefix. Unlike the groups, this holds however old the configuration is."""
    if not name.startswith(token.prefix):
        raise Refusal("forbidden", f"this token's host names must start with {token.prefix}")


def _check_rights_decided(admin: Admin) -> None:
    """Refuse a new name while every host has a right that no operator has given to all."""
    if settings := [setting.name for setting in admin.settings.list() if setting.name in RIGHTS and not setting.is_set]:
        raise Refusal(
            "forbidden",
            f"an enrol token gets no new host name while these settings are unset, and so give every host a right: "
            f"{', '.join(settings)}. Close the group with `mss-station config apply DIR {OPEN_SIGNUP.name}`, or "
            "confirm each with `mss-station config set DIR settings/NAME '*'`",
        )


def _exists(admin: Admin, name: str) -> bool:
    try:
        admin.hosts.get(name)
    except NotFound:
        return False
    return True


def _listed(token: ApiToken) -> str:
    return ", ".join(sorted(token.groups))
