"""The routes for hosts. An `enrol` token may use only those of `enrolment`, and a `read` token that of `reading`."""

from __future__ import annotations

from typing import Annotated

from fastapi import APIRouter, Depends, Query, Request
from pydantic import BaseModel, Field

from roamcast.mss_station.admin.agent_versions import AgentVersion
from roamcast.mss_station.admin.api import Admin
from roamcast.mss_station.admin.host_status import HostStatus
from roamcast.mss_station.admin.hosts import Enrolment, Host, Waiting
from roamcast.mss_station.backend.api.access import (
    Caller,
    Station,
    check_groups,
    check_may_enrol,
    check_may_manage,
    check_may_read,
    check_own_key,
    check_prefix,
    needs,
)
from roamcast.mss_station.backend.api.models import (
    GROUP_PATTERN,
    Body,
    Changed,
    Durable,
    Name,
    NameInPath,
    Page,
    Paging,
    changed,
)
from roamcast.mss_station.backend.api.problems import Refusal
from roamcast.mss_station.config.host_updates import was_revoked
from roamcast.mss_station.config.stored import absence_checked
from roamcast.mss_station.errors import HostRevoked, NameTaken
from roamcast.mss_station.requests.answers import PAGE_DEFAULT, PAGE_MAX
from roamcast.mss_station.setup.tokens import ApiToken, Right

enrolment = APIRouter(tags=["hosts"])
reading = APIRouter(tags=["hosts"])
router = APIRouter(tags=["hosts"])


class NewKey(Body):
    """The key of a device."""

    public_key: str | None = Field(
        None,
        min_length=40,
        max_length=40,
        description="The CURVE public key that the device has made, in Z85. Without it the station generates a key "
        "pair, which needs the scope admin.",
    )
    valid_until: str | None = Field(
        None,
        max_length=64,
        json_schema_extra={"format": "date-time"},
        description="The end of the host's login, in RFC 3339. A host needs it exactly if the setting login-exempt "
        "does not cover it.",
    )


class NewHost(NewKey):
    """A host to enrol."""

    name: Name
    groups: list[Annotated[str, Field(pattern=GROUP_PATTERN)]] = Field([], max_length=64)


class Credential(BaseModel):
    """A credential."""

    credential: str = Field(description="The text that an agent needs. It has a secret key only if one was generated.")


class Enrolled(Durable, Credential):
    """A host and its new credential."""

    host: Host


def _enrolled(result: Enrolment) -> Enrolled:
    return Enrolled(
        credential=result.credential, host=result.host, single_copy=result.single_copy, warnings=list(result.warnings)
    )


@enrolment.post("/hosts", status_code=201)
def enrol_host(new: NewHost, request: Request, token: Caller, admin: Station) -> Enrolled:
    """Enrol a host. The same name and key succeed again at any station, and renew its login; another key gets 409."""
    request.state.subject = f"{new.name} in {','.join(new.groups) or 'no group'}"
    check_own_key(token, new.public_key)
    check_groups(token, new.groups)
    check_may_enrol(token, admin, new.name)
    try:
        return _enrolled(
            admin.hosts.enrol(new.name, public_key=new.public_key, groups=new.groups, valid_until=new.valid_until)
        )
    except HostRevoked:
        raise
    except NameTaken:
        remedy = f"POST /v1/hosts/{new.name}/rekey replaces its device"
        raise Refusal("name_taken", f"host {new.name!r} is already enrolled with another key; {remedy}") from None


@enrolment.get("/hosts/{name}")
def get_host(name: NameInPath, token: Caller, admin: Station) -> Host:
    """Return an enrolled or revoked host."""
    with absence_checked(admin.path):
        host = admin.hosts.get(name)
    check_may_manage(token, admin, name)
    return host


@enrolment.get("/hosts/{name}/credential")
def get_credential(name: NameInPath, token: Caller, admin: Station) -> Credential:
    """Return a host's credential with the current stations and relays, and without a secret key or a pass."""
    get_host(name, token, admin)
    return Credential(credential=admin.hosts.credential(name))


@enrolment.post("/hosts/{name}/rekey")
def rekey_host(name: NameInPath, new: NewKey, token: Caller, admin: Station) -> Enrolled:
    """Give a host a new key, and disconnect its old device. It keeps its rights and its waiting messages."""
    check_own_key(token, new.public_key)
    if token.prefix and _own_host(token, admin, name).revoked:  # its host groups no longer matter
        raise was_revoked(name)
    get_host(name, token, admin)
    return _enrolled(admin.hosts.rekey(name, public_key=new.public_key, valid_until=new.valid_until))


def _own_host(token: ApiToken, admin: Admin, name: str) -> Host:
    """Return a host, unless it lacks the token's prefix. A token that may end hosts always has one."""
    check_prefix(token, name)
    with absence_checked(admin.path):
        return admin.hosts.get(name)


@enrolment.post("/hosts/{name}/revoke", dependencies=[Depends(needs(Right.REVOKE))])
def revoke_host(name: NameInPath, token: Caller, admin: Station) -> Changed:
    """Revoke a host permanently, and discard its waiting messages. An enrol token needs may=revoke."""
    _own_host(token, admin, name)
    return changed(admin.hosts.revoke(name))


@enrolment.post("/hosts/{name}/erase", dependencies=[Depends(needs(Right.ERASE))])
def erase_host(name: NameInPath, token: Caller, admin: Station) -> Changed:
    """Revoke a host, and delete its memberships, presence and messages. An enrol token needs may=erase."""
    _own_host(token, admin, name)
    return changed(admin.hosts.erase(name))


@reading.get("/hosts/{name}/status")
def get_host_status(
    name: NameInPath,
    token: Caller,
    admin: Station,
    after: Annotated[str, Query(max_length=16_384, description="The `next` of the previous page.")] = "",
    limit: Annotated[int, Query(ge=1, le=PAGE_MAX, description="The most messages to return.")] = PAGE_DEFAULT,
) -> HostStatus:
    """Tell where and when a host was last heard, and list its waiting messages without their bodies."""
    check_may_read(token, admin, name)
    return admin.hosts.status(name, after=after, limit=limit)


@router.get("/hosts")
def list_hosts(window: Paging, admin: Station) -> Page[Host]:
    """List the enrolled and revoked hosts."""
    return window.of(admin.hosts.page(window.after, window.limit + 1), lambda host: host.name)


@router.get("/agent-versions")
def list_agent_versions(window: Paging, admin: Station) -> Page[AgentVersion]:
    """List the last known version of the agent of each host that may attach."""
    return window.of(admin.hosts.agent_versions(), lambda host: host.name)


@router.get("/waiting")
def list_waiting_hosts(window: Paging, admin: Station) -> Page[Waiting]:
    """List the absent hosts for which messages wait."""
    return window.of(admin.hosts.waiting(), lambda host: host.name)
