"""The invitations that a sponsor stores durably, and the writes that change them."""

from __future__ import annotations

from dataclasses import dataclass, field


@dataclass(slots=True, frozen=True)
class JoiningIdentity:
    """The identity of the joining station that has used an invitation."""

    generation: int
    """The random id of its data directory; not a counter."""
    key: str
    """Its CURVE public key for station links, in Z85."""


@dataclass(slots=True, frozen=True)
class Invitation:
    """The sponsor's record of an invitation token. The secret key is only in the token."""

    key: str
    """The one-time CURVE public key, in Z85. It identifies the invitation."""
    slot: int
    """The slot that the token proposes. No other open invitation of this sponsor proposes it."""
    expires: int
    """The end of validity, in UTC microseconds."""
    used_by: JoiningIdentity | None = None
    """The station that has used the invitation, or None."""


@dataclass(slots=True, frozen=True)
class PutInvitation:
    """Insert an invitation, or replace it to record its use."""

    invitation: Invitation


@dataclass(slots=True, frozen=True)
class DropInvitation:
    """Delete an invitation, so that its key is not accepted again."""

    key: str


InvitationWrite = PutInvitation | DropInvitation


@dataclass(slots=True)
class InvitationImage:
    """The in-memory form (*image*) of the stored invitations, by key. `apply` defines the meaning of every write."""

    invitations: dict[str, Invitation] = field(default_factory=dict)

    def apply(self, write: InvitationWrite) -> None:
        """Apply one write."""
        match write:
            case PutInvitation(invitation):
                self.invitations[invitation.key] = invitation
            case DropInvitation(key):
                self.invitations.pop(key, None)
