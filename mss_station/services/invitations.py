"""A sponsor's invitations: the one-time keys that may connect, until when, and for which joining station.

An invitation serves one station, identified by the generation and the key of its directory. Its first use is durable
before any answer is sent. From then on that station always gets the same answer, because the first one may be lost.

Authentication sees only the key, so it cannot distinguish two holders of one token. The key therefore connects until
the invitation ends, and a second station is refused in the answer to its Join. An invitation ends when it expires (a
day later if it was used), or as soon as its station has linked with its own key.
"""

from __future__ import annotations

from collections.abc import Callable, Container, Iterable
from dataclasses import replace
from typing import Final

from roamcast.middleware.errors import Error
from roamcast.middleware.model.invitations import (
    DropInvitation,
    Invitation,
    InvitationImage,
    InvitationWrite,
    JoiningIdentity,
    PutInvitation,
)
from roamcast.middleware.model.join_frames import Join, JoinRefused
from roamcast.middleware.model.settings import DAY, SECOND
from roamcast.middleware.model.station_frames import LINK_VERSION
from roamcast.mss_station.config.schema import ENDED, OWN_ADDRESSES, StationRecord
from roamcast.mss_station.system.files import HEX32, StationInfo, check_station
from roamcast.transport.errors import KeyFileError
from roamcast.transport.identity.curve import generate, is_key
from roamcast.transport.limits import INT64_MAX, SLOT_MAX
from roamcast.transport.wire.invitation import Token, utc

OPEN_MAX: Final = 16
UPGRADE_FIRST: Final = "upgrade the older side, a group by restarting all its stations, and then run the command again"
VALID: Final = 3_600 * SECOND
VALID_MAX: Final = 7 * DAY
USED_GRACE: Final = DAY
"""The time after its expiry during which a used invitation still answers its station."""


class CannotInvite(Error):
    """No invitation can be issued at present."""


class Invitations:
    """The open invitations of this station. `wall` is UTC microseconds.

    The caller must commit the writes that a method returns, and call `reload` if that commit fails.

    Args:
        image: The stored invitations. This object updates it.
    """

    def __init__(self, image: InvitationImage) -> None:
        self._image = image

    def reload(self, image: InvitationImage) -> None:
        """Replace the invitations by the stored ones."""
        self._image = image

    def issue(
        self, sponsor: StationInfo, highest: int, wall: int, valid: int = VALID
    ) -> tuple[Token, tuple[InvitationWrite, ...]]:
        """Return a new token and its writes. Show the token only once those are durable, and never store it.

        Args:
            sponsor: This station.
            highest: The highest slot of any current or former member.
            valid: The token's lifetime, in microseconds.

        Raises:
            CannotInvite: Too many invitations are open, or no slot is left.
        """
        keys, expires_s = generate(), (wall + min(valid, VALID_MAX)) // SECOND
        writes = self.add(keys.public, highest, wall, expires_s * SECOND)
        slot = self._image.invitations[keys.public].slot
        token = Token(
            group=sponsor.group,
            sponsor=sponsor.id,
            slot=slot,
            endpoint=sponsor.stations,
            key=sponsor.key,
            signing_key=sponsor.signing_key,
            keys=keys,
            expires_s=expires_s,
        )
        return token, writes

    def add(self, key: str, highest: int, wall: int, expires: int) -> tuple[InvitationWrite, ...]:
        """Open an invitation for the holder of `key`, and return its writes. Raises CannotInvite, as `issue`."""
        writes = self.expire(wall)
        invitations = self._image.invitations.values()
        if len(invitations) >= OPEN_MAX:
            first = min(self._end(invitation) for invitation in invitations)
            raise CannotInvite(f"{OPEN_MAX} invitations are open; the first of them ends at {utc(first // SECOND)}")
        slot = 1 + max([highest, *(invitation.slot for invitation in invitations)])
        if slot > SLOT_MAX:
            raise CannotInvite(f"slot {SLOT_MAX} is the last one, and it is assigned or proposed already")
        return (*writes, self._apply(PutInvitation(Invitation(key, slot, expires))))

    def admits(self, key: str, wall: int) -> bool:
        """Return whether a connection with this CURVE key (Z85) is accepted, for Join frames only."""
        invitation = self._image.invitations.get(key)
        return invitation is not None and wall < self._end(invitation)

    def check(self, key: str, join: Join, wall: int) -> JoinRefused | None:
        """Return the refusal of a Join that is malformed or has no valid invitation under `key`, else None."""
        invitation = self._image.invitations.get(key)
        if (refused := other_version(join)) is not None:
            return refused
        if invitation is None or wall >= self._end(invitation):
            return JoinRefused("expired", "the invitation has expired; ask for a new token", False)
        if invitation.used_by not in (None, _identity(join)):
            return JoinRefused("used", "another station has used this token; ask for a new one", False)
        return malformed(join)

    def use(self, key: str, join: Join) -> tuple[InvitationWrite, ...]:
        """Bind the invitation to the joining station. Return no writes if it is bound already.

        Call this with the first durable step of a join, after `check` and `refusal`.
        """
        invitation = self._image.invitations[key]
        if invitation.used_by is not None:
            return ()
        return (self._apply(PutInvitation(replace(invitation, used_by=_identity(join)))),)

    def arrived(self, generations: Container[int]) -> tuple[InvitationWrite, ...]:
        """Drop the invitations of the stations with these generations, which have linked with their own keys."""
        return self._drop(
            [
                each
                for each in self._image.invitations.values()
                if each.used_by and each.used_by.generation in generations
            ]
        )

    def withdraw(self, key: str) -> tuple[InvitationWrite, ...]:
        """Drop the invitation for `key`, if there is one."""
        return self._drop([each for each in self._image.invitations.values() if each.key == key])

    def expire(self, wall: int) -> tuple[InvitationWrite, ...]:
        """Drop the expired invitations."""
        return self._drop([each for each in self._image.invitations.values() if self._end(each) <= wall])

    def status(self) -> list[dict[str, object]]:
        """Return the proposed slot, the expiry time and the use of each open invitation."""
        return [
            {"slot": each.slot, "until": utc(each.expires // SECOND), "used": each.used_by is not None}
            for each in sorted(self._image.invitations.values(), key=lambda each: each.slot)
        ]

    def _end(self, invitation: Invitation) -> int:
        return invitation.expires + (USED_GRACE if invitation.used_by else 0)

    def _drop(self, over: list[Invitation]) -> tuple[InvitationWrite, ...]:
        return tuple([self._apply(DropInvitation(each.key)) for each in over])

    def _apply(self, write: InvitationWrite) -> InvitationWrite:
        self._image.apply(write)
        return write


def refusal(
    join: Join, stations: Iterable[StationRecord], is_running: Callable[[int], bool] = lambda slot: False
) -> JoinRefused | None:
    """Return the refusal of a Join that conflicts with one of `stations`, the current and former members, else None.

    A station that is a member already is repeating its request, and is not refused. An id is never reused.
    `is_running` tells by slot whether a station is known to run.
    """
    for known in stations:
        if known.generation == join.generation:
            if known.id == join.id and known.state not in ENDED and join.key in known.keys:
                continue
            text = f"this directory belongs to {known.id} (slot {known.slot}, {known.state}); use a new directory"
            return JoinRefused("generation", text, False)
        if known.id == join.id:
            text = f"{known.id} is {known.state} in this group, and no id is used twice; choose another id"
            return JoinRefused("id", text, False)
        if join.key in known.keys or join.signing_key in known.signing:
            return JoinRefused("key", f"a key in this directory belongs to {known.id}; use a new directory", False)
        if known.state not in ENDED and {known.hosts, known.stations} & {join.hosts, join.stations}:
            text = f"{known.id} is at one of the endpoints {join.hosts}, {join.stations}, and {OWN_ADDRESSES}. "
            if is_running(known.slot):
                text += f"{known.id} is running, so join with other addresses"
            else:
                text += (
                    f"Join with others. Only if {known.id} has lost its store and this station replaces it, run this "
                    f"at a running one first: mss-station stations retire DIR {known.id} --lost"
                )
            return JoinRefused("endpoint", text, False)
    return None


def record_of(join: Join, slot: int) -> StationRecord:
    """Return the station record of an admitted station."""
    keys, signing = (join.key,), (join.signing_key,)
    record = StationRecord(join.id, slot, join.generation, join.hosts, join.stations, keys, signing)
    return replace(record, host_key=join.host_key)


def _identity(join: Join) -> JoiningIdentity:
    return JoiningIdentity(join.generation, join.key)


def other_version(join: Join) -> JoinRefused | None:
    """Return the refusal of a station whose release has another major version of the station link, or None."""
    if join.version[0] == LINK_VERSION[0]:
        return None
    ours, theirs = (".".join(map(str, version)) for version in (LINK_VERSION, join.version))
    text = f"the joining station uses protocol version {theirs}; the sponsor uses {ours}; {UPGRADE_FIRST}"
    return JoinRefused("version", text, False)


def malformed(join: Join) -> JoinRefused | None:
    """Return the refusal of a Join with an invalid id, address or key, else None."""
    try:
        check_station(id=join.id, group=join.id, hosts=join.hosts, stations=join.stations)
    except KeyFileError as error:
        return JoinRefused("form", str(error), False)
    keys = is_key(join.key) and is_key(join.host_key) and HEX32.fullmatch(join.signing_key)
    if not keys or not 1 <= join.generation <= INT64_MAX:
        return JoinRefused("form", "a key or the generation is malformed", False)
    return None
