"""The membership tables: the view of the group, slot reservations and invitations."""

from __future__ import annotations

import json
from collections.abc import Sequence
from typing import Any

from roamcast.middleware.model.invitations import DropInvitation, Invitation, JoiningIdentity, PutInvitation
from roamcast.middleware.model.view import Ending, View
from roamcast.middleware.model.writes import DurableState, PutReservation, PutView
from roamcast.mss_station.store.columns import signed, unsigned
from roamcast.mss_station.store.locks import Connection
from roamcast.mss_station.store.tables import GROUP_VIEW, INVITATION, RESERVATION

GroupWrite = PutView | PutReservation | PutInvitation | DropInvitation


def write_group(connection: Connection, writes: Sequence[GroupWrite]) -> None:
    """Execute membership writes in order, inside the caller's transaction. Raises sqlite3.Error."""
    for write in writes:
        match write:
            case PutView(view):
                GROUP_VIEW.put(connection, [(1, _view_text(view))])
            case PutReservation(slot, generation):
                RESERVATION.put(connection, [(slot, signed(generation))])
            case PutInvitation(invitation):
                INVITATION.put(connection, [_invitation_columns(invitation)])
            case DropInvitation(key):
                INVITATION.delete(connection, INVITATION.by_key, [(key,)])


def load_group(connection: Connection, state: DurableState) -> None:
    """Load the membership tables into `state`. Raises sqlite3.Error, or ValueError if they are corrupt."""
    state.view = load_view(connection)
    for slot, generation in RESERVATION.all(connection):
        state.reserved[slot] = unsigned(generation)
    for columns in INVITATION.all(connection):
        invitation = _invitation(*columns)
        state.invitations.invitations[invitation.key] = invitation


def load_view(connection: Connection) -> View | None:
    """Return the view of the group, or None if the initial one applies. Raises as `load_group`."""
    return next((_view(content) for _, content in GROUP_VIEW.all(connection)), None)


def _view_text(view: View) -> str:
    closed = sorted(view.closed.items())
    final = [[slot, end.successor, end.cut, end.floor] for slot, end in sorted(view.final.items())]
    sets = [view.members, closed, final, sorted(view.released)]
    scalars = [view.serving, view.sponsor, view.retiring, view.handing_over, view.restored]
    return json.dumps([*sets, *scalars, view.lossy, sorted(view.uncopied), sorted(view.joining)])


def _view(text: str) -> View:
    members, closed, final, released, *rest = json.loads(text)
    # Older formats lack the last fields. Their stations may have kept one copy, so all members count as uncopied.
    omitted = [0, [], members, []][len(rest) - 4 :]
    serving, sponsor, retiring, handing_over, restored, lossy, uncopied, joining = rest + omitted
    if omitted and handing_over:
        serving = False  # those formats could have both
    return View(
        tuple(members),
        dict(closed),
        {slot: Ending(successor, cut, tuple(floor)) for slot, successor, cut, floor in final},
        frozenset(released),
        serving,
        sponsor,
        retiring,
        handing_over,
        restored,
        tuple(lossy),
        frozenset(uncopied),
        frozenset(joining),
    )


def _invitation_columns(invitation: Invitation) -> tuple[Any, ...]:
    used = invitation.used_by
    by = (None, None) if used is None else (signed(used.generation), used.key)
    return invitation.key, invitation.slot, invitation.expires, *by


def _invitation(key: str, slot: int, expires: int, generation: int | None, used_key: str) -> Invitation:
    used_by = None if generation is None else JoiningIdentity(unsigned(generation), used_key)
    return Invitation(key, slot, expires, used_by)
