"""The routes about the station itself and its peers."""

from __future__ import annotations

from typing import Annotated

from fastapi import APIRouter, Query
from pydantic import Field

from roamcast.mss_station.admin.api import Admin, Status
from roamcast.mss_station.admin.invitation import Invitation, issue_invitation
from roamcast.mss_station.backend.api.access import Directory, Station
from roamcast.mss_station.backend.api.models import NAME_PATTERN, NAMES_MAX, Body, Name
from roamcast.mss_station.setup.directory_state import DirectoryState, read_state
from roamcast.mss_station.system.files import STATION_FILE

router = APIRouter(tags=["stations"])


class Lifetime(Body):
    """The lifetime of an invitation."""

    valid: str = Field(default="1h", max_length=32, description="A duration from 1min to 7d.", examples=["10min"])


class Wait(Body):
    """The stations to wait for."""

    timeout: float = Field(default=10, ge=0, le=60, description="Seconds.")
    stations: list[Name] | None = Field(default=None, max_length=NAMES_MAX, description="By default all.")


@router.get("/status")
def get_status(directory: Directory, host: Annotated[str | None, Query(pattern=NAME_PATTERN)] = None) -> Status:
    """Return what `mss-station status --json` shows: a summary, or one host. A stopped station is no error."""
    if not (directory / STATION_FILE).exists():
        return Status(running=False, reason="the directory has no station yet")
    return Admin(directory).status(summary=True, host=host)


@router.get("/directory")
def get_directory(directory: Directory) -> DirectoryState:
    """Tell whether this directory holds a station of a group. `mss-station up` asks this of its peers."""
    return read_state(directory)


@router.post("/invitations", status_code=201)
def invite_station(admin: Station, lifetime: Lifetime | None = None) -> Invitation:
    """Return a token that lets one station join the group, and so read every message."""
    return issue_invitation(admin.path, (lifetime or Lifetime()).valid, "valid")


# Before 0.117, FastAPI takes the postponed annotation `None` for a response model, which status 204 must not have.
@router.post("/sync", status_code=204, response_model=None)
def await_stations(admin: Station, wait: Wait | None = None) -> None:
    """Wait until the other stations have every change that was made at this one."""
    wait = wait or Wait()
    admin.sync(wait.timeout, stations=wait.stations)
