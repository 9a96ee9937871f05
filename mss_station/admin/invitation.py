"""Ask a running station for an invitation."""

from __future__ import annotations

from dataclasses import dataclass, field
from pathlib import Path

from roamcast.middleware.errors import Error
from roamcast.middleware.model.settings import SECOND
from roamcast.mss_station.errors import UsageError
from roamcast.mss_station.requests.answers import check_answer
from roamcast.mss_station.services.invitations import VALID_MAX
from roamcast.mss_station.system.control import NotRunning, ask
from roamcast.mss_station.system.markers import how_to_start
from roamcast.transport.values import read_duration


@dataclass(frozen=True, slots=True)
class Invitation:
    """A token that lets one station join."""

    token: str = field(repr=False)
    until: str
    """The UTC time of its expiry."""


def issue_invitation(path: Path, valid: str, option: str) -> Invitation:
    """Return a new invitation of the station in `path`, which lasts for the duration `valid`.

    Raises:
        UsageError: `valid` is out of range. The message calls it `option`.
        Error: The station is stopped, or cannot invite at present.
    """
    lifetime = read_duration(valid)
    if lifetime is None or not 60 * SECOND <= lifetime <= VALID_MAX:
        raise UsageError(f"{option} must be a duration from 1min to 7d (90min, 2h), not {valid!r}")
    try:
        answer = check_answer(ask(path, {"command": "invite", "valid": lifetime}))
    except NotRunning as error:
        raise Error(f"{error}; {how_to_start(path)}") from None
    return Invitation(answer["token"], answer["until"])
