"""The route for holds, which is the only one that a `hold` token may use."""

from __future__ import annotations

from fastapi import APIRouter, Request
from pydantic import Field

from roamcast.mss_station.admin.client import batches, session
from roamcast.mss_station.backend.api.access import Station
from roamcast.mss_station.backend.api.models import NAMES_MAX, Body, Durable, Name
from roamcast.mss_station.config.holds import SECONDS_MAX
from roamcast.mss_station.errors import NotNow
from roamcast.mss_station.system.control import Json

router = APIRouter(tags=["holds"])


class Hold(Body):
    """The hosts to hold back or to release."""

    hosts: list[Name] = Field(max_length=NAMES_MAX)
    seconds: int = Field(ge=0, le=SECONDS_MAX, description="The length of the hold from now on; 0 ends it.")


@router.post("/holds")
def hold_hosts(hold: Hold, request: Request, admin: Station) -> Durable:
    """Make the messages of hosts wait on their devices. Unknown, revoked and exempt hosts are passed over."""
    request.state.subject = f"{hold.seconds} s for {','.join(hold.hosts) or 'no host'}"
    with session(admin.path, "repeat the request") as station:
        for names in list(batches(hold.hosts)) or [[]]:
            station.request({"command": "hosts hold", "hosts": names, "seconds": hold.seconds}, _refuse)
    return Durable(single_copy=station.single_copy, warnings=list(station.warnings))


def _refuse() -> Json:
    raise NotNow("this station has stopped; use another station's API")
