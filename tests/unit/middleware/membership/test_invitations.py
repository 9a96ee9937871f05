"""A sponsor's stored invitations are the result of its writes, in order."""

from __future__ import annotations

from dataclasses import replace

from roamcast.middleware.model.invitations import (
    DropInvitation,
    Invitation,
    InvitationImage,
    JoiningIdentity,
    PutInvitation,
)

OPEN = Invitation("key", 4, 1_000)
USED = replace(OPEN, used_by=JoiningIdentity(77, "other key"))


def test_the_last_write_of_a_key_wins() -> None:
    image = InvitationImage()
    image.apply(PutInvitation(OPEN))
    image.apply(PutInvitation(replace(OPEN, key="second")))
    image.apply(PutInvitation(USED))
    assert image.invitations == {"key": USED, "second": replace(OPEN, key="second")}


def test_dropping_an_invitation_is_idempotent() -> None:
    image = InvitationImage({"key": USED})
    image.apply(DropInvitation("key"))
    image.apply(DropInvitation("key"))
    assert image.invitations == {}
