"""The membership tables: the view of the group, slot reservations and invitations."""

from __future__ import annotations

import json
import sqlite3
from collections.abc import Sequence
from typing import Any, Final

from roamcast.middleware.model.invitations import DropInvitation, Invitation, JoiningIdentity, PutInvitation
from roamcast.middleware.model.view import Ending, View
from roamcast.middleware.model.writes import DurableState, PutReservation, PutView
from roamcast.mss_station.store.checksums import select_verified, with_checksum
from roamcast.mss_station.store.columns import signed, unsigned

GroupWrite = PutView | PutReservation | PutInvitation | DropInvitation

INVITATION_NAMES: Final = "key, slot, expires, used_generation, used_key"
PUT_VIEW: Final = "INSERT OR REPLACE INTO group_view (one, content, checksum) VALUES (?,?,?)"
PUT_RESERVATION: Final = "INSERT OR REPLACE INTO reservation (slot, generation, checksum) VALUES (?,?,?)"
PUT_INVITATION: Final = f"INSERT OR REPLACE INTO invitation ({INVITATION_NAMES}, checksum) VALUES (?,?,?,?,?,?)"
DROP_INVITATION: Final = "DELETE FROM invitation WHERE key = ?"


def write_group(connection: sqlite3.Connection, writes: Sequence[GroupWrite]) -> None:
    """Execute membership writes in order, inside the caller's transaction. Raises sqlite3.Error."""
    for write in writes:
        match write:
            case PutView(view):
                connection.execute(PUT_VIEW, with_checksum(1, _view_text(view)))
            case PutReservation(slot, generation):
                connection.execute(PUT_RESERVATION, with_checksum(slot, signed(generation)))
            case PutInvitation(invitation):
                connection.execute(PUT_INVITATION, _invitation_columns(invitation))
            case DropInvitation(key):
                connection.execute(DROP_INVITATION, (key,))


def load_group(connection: sqlite3.Connection, state: DurableState) -> None:
    """Load the membership tables into `state`. Raises sqlite3.Error, or ValueError if they are corrupt."""
    for _, content in select_verified(connection, "group_view", "one, content"):
        state.view = _view(content)
    for slot, generation in select_verified(connection, "reservation", "slot, generation", "ORDER BY slot"):
        state.reserved[slot] = unsigned(generation)
    for columns in select_verified(connection, "invitation", INVITATION_NAMES, "ORDER BY key"):
        invitation = _invitation(*columns)
        state.invitations.invitations[invitation.key] = invitation


def _view_text(view: View) -> str:
    closed = sorted(view.closed.items())
    final = [[slot, end.successor, end.cut, end.floor] for slot, end in sorted(view.final.items())]
    sets = [view.members, closed, final, sorted(view.released)]
    scalars = [view.serving, view.sponsor, view.retiring, view.handing_over, view.restored]
    return json.dumps([*sets, *scalars, *([view.lossy] if view.lossy else [])])


def _view(text: str) -> View:
    members, closed, final, released, *rest = json.loads(text)
    rest = [tuple(value) if isinstance(value, list) else value for value in rest]
    return View(
        tuple(members),
        dict(closed),
        {slot: Ending(successor, cut, tuple(floor)) for slot, successor, cut, floor in final},
        frozenset(released),
        *rest,
    )


def _invitation_columns(invitation: Invitation) -> tuple[Any, ...]:
    used = invitation.used_by
    by = (None, None) if used is None else (signed(used.generation), used.key)
    return with_checksum(invitation.key, invitation.slot, invitation.expires, *by)


def _invitation(key: str, slot: int, expires: int, generation: int | None, used_key: str) -> Invitation:
    used_by = None if generation is None else JoiningIdentity(unsigned(generation), used_key)
    return Invitation(key, slot, expires, used_by)
