"""Invitations at the sponsor: admission, expiry, durability, and conflicts with existing members."""

from __future__ import annotations

from dataclasses import replace

import pytest

from roamcast.middleware.model.invitations import DropInvitation, InvitationImage, InvitationWrite, PutInvitation
from roamcast.middleware.model.join_frames import Join, JoinRefused
from roamcast.middleware.model.settings import SECOND
from roamcast.middleware.model.station_frames import LINK_VERSION
from roamcast.mss_station.config.schema import LOST, RETIRED, StationRecord
from roamcast.mss_station.services.invitations import (
    OPEN_MAX,
    UPGRADE_FIRST,
    USED_GRACE,
    VALID,
    VALID_MAX,
    CannotInvite,
    Invitations,
    record_of,
    refusal,
)
from roamcast.mss_station.system.files import StationInfo
from roamcast.transport.identity.curve import generate
from roamcast.transport.wire.invitation import Token
from tests.support.station_records import Records

NOW = 1_764_300_000 * SECOND
KEY, OTHER = generate().public, generate().public
SPONSOR = StationInfo("hill", 1, "fleet", 9, "tcp://10.0.0.1:7001", "tcp://10.0.0.1:7002", generate().public, "aa" * 32)
JOIN = Join(LINK_VERSION, "dale", 77, "tcp://10.0.0.4:7001", "tcp://10.0.0.4:7002", KEY, KEY, "bb" * 32)
HILL = StationRecord("hill", 1, 9, SPONSOR.hosts, SPONSOR.stations, (SPONSOR.key,), (SPONSOR.signing_key,))
DALE = StationRecord("dale", 4, 77, JOIN.hosts, JOIN.stations, (KEY,), (JOIN.signing_key,))


@pytest.fixture
def group() -> Records:
    return Records()


class Sponsor:
    """Invitations with a disk that commits every returned write."""

    def __init__(self) -> None:
        self.disk = InvitationImage()
        self.invitations = Invitations(InvitationImage())

    def commit(self, writes: tuple[InvitationWrite, ...]) -> tuple[InvitationWrite, ...]:
        for write in writes:
            self.disk.apply(write)
        return writes

    def restart(self) -> None:
        self.invitations = Invitations(InvitationImage(dict(self.disk.invitations)))

    def issue(self, highest: int = 1, wall: int = NOW, valid: int = VALID) -> Token:
        token, writes = self.invitations.issue(SPONSOR, highest, wall, valid)
        self.commit(writes)
        return token

    def code(self, token: Token, join: Join = JOIN, wall: int = NOW) -> str | None:
        refused = self.invitations.check(token.keys.public, join, wall)
        return refused and refused.code


@pytest.fixture
def sponsor() -> Sponsor:
    return Sponsor()


def test_a_token_names_its_sponsor_and_its_secret_is_not_stored(sponsor: Sponsor) -> None:
    token = sponsor.issue()
    assert (token.group, token.sponsor, token.endpoint) == ("fleet", "hill", SPONSOR.stations)
    assert (token.key, token.signing_key, token.expires_s) == (SPONSOR.key, "aa" * 32, (NOW + VALID) // SECOND)
    assert token.keys.secret not in repr(sponsor.disk)


def test_the_one_time_key_is_admitted_until_it_expires(sponsor: Sponsor) -> None:
    token = sponsor.issue()
    sponsor.restart()
    key = token.keys.public
    end = token.expires_s * SECOND
    assert [sponsor.invitations.admits(key, wall) for wall in (NOW, end - 1, end)] == [True, True, False]
    assert not sponsor.invitations.admits(generate().public, NOW)
    assert sponsor.code(token, wall=end) == "expired"
    sponsor.commit(sponsor.invitations.expire(end))
    assert sponsor.disk.invitations == {}


def test_a_used_token_stays_bound_to_its_station_after_a_restart_and_its_expiry(sponsor: Sponsor) -> None:
    token = sponsor.issue()
    key = token.keys.public
    assert sponsor.code(token) is None
    (write,) = sponsor.commit(sponsor.invitations.use(key, JOIN))
    assert isinstance(write, PutInvitation)
    sponsor.restart()
    late = token.expires_s * SECOND + USED_GRACE - 1
    assert sponsor.invitations.expire(late) == () and sponsor.invitations.admits(key, late)
    assert sponsor.code(token, wall=late) is None and sponsor.invitations.use(key, JOIN) == ()
    assert sponsor.code(token, replace(JOIN, generation=78)) == "used"
    assert sponsor.code(token, replace(JOIN, key=OTHER)) == "used"
    assert not sponsor.invitations.admits(key, late + 1)


def test_the_invitation_ends_when_its_station_has_linked(sponsor: Sponsor) -> None:
    used, unused = sponsor.issue(), sponsor.issue()
    sponsor.commit(sponsor.invitations.use(used.keys.public, JOIN))
    assert sponsor.commit(sponsor.invitations.arrived([77, 78])) == (DropInvitation(used.keys.public),)
    assert [sponsor.invitations.admits(token.keys.public, NOW) for token in (used, unused)] == [False, True]
    assert sponsor.code(used) == "expired"


def test_no_two_open_invitations_propose_one_slot(sponsor: Sponsor) -> None:
    assert [sponsor.issue(highest=5).slot for _ in range(3)] == [6, 7, 8]
    sponsor.restart()
    assert sponsor.issue(highest=9).slot == 10
    assert [entry["slot"] for entry in sponsor.invitations.status()] == [6, 7, 8, 10]
    with pytest.raises(CannotInvite, match="slot 1023"):
        sponsor.issue(highest=1023)


def test_open_invitations_are_limited_and_expired_ones_make_room(sponsor: Sponsor) -> None:
    tokens = [sponsor.issue() for _ in range(OPEN_MAX)]
    with pytest.raises(CannotInvite, match="16 invitations are open; the first of them ends at 2025-11-28"):
        sponsor.issue()
    end = tokens[0].expires_s * SECOND
    assert sponsor.issue(wall=end).slot == 2
    assert len(sponsor.disk.invitations) == 1, "the same writes drop the expired invitations"


def test_a_token_is_good_for_a_week_at_most(sponsor: Sponsor) -> None:
    assert sponsor.issue(valid=100 * VALID_MAX).expires_s == (NOW + VALID_MAX) // SECOND


def test_another_protocol_version_is_refused_with_both_versions(sponsor: Sponsor) -> None:
    token = sponsor.issue()
    refused = sponsor.invitations.check(token.keys.public, replace(JOIN, version=(2, 4)), NOW)
    assert refused == JoinRefused(
        "version", f"the joining station uses protocol version 2.4; the sponsor uses 3.0; {UPGRADE_FIRST}", False
    )


@pytest.mark.parametrize(
    "wrong",
    [
        {"id": "a/b"},
        {"hosts": "tcp://nowhere"},
        {"stations": JOIN.hosts},
        {"key": "short"},
        {"host_key": "~" * 40},
        {"signing_key": "AA" * 32},
        {"generation": 0},
        {"generation": 1 << 63},
    ],
    ids=str,
)
def test_a_malformed_join_is_refused(sponsor: Sponsor, wrong: dict[str, object]) -> None:
    assert sponsor.code(sponsor.issue(), replace(JOIN, **wrong)) == "form"  # type: ignore[arg-type]


def refused(*stations: StationRecord, join: Join = JOIN) -> str | None:
    found = refusal(join, [HILL, *stations])
    return found and found.code


def test_a_new_station_and_a_repeated_request_are_accepted() -> None:
    assert refused() is None
    assert refused(DALE) is None


def test_an_id_belongs_to_one_station_for_ever() -> None:
    other = replace(DALE, generation=5, keys=(OTHER,))
    assert [refused(replace(other, state=state)) for state in ("active", RETIRED, LOST)] == ["id"] * 3


def test_a_directory_is_one_station_for_ever() -> None:
    assert refused(DALE, join=replace(JOIN, id="glen")) == "generation"
    assert refused(replace(DALE, state=LOST)) == "generation"
    assert refused(DALE, join=replace(JOIN, key=OTHER)) == "generation"


def test_keys_and_endpoints_of_members_cannot_be_reused() -> None:
    glen = StationRecord("glen", 5, 3, "tcp://10.0.0.5:7001", "tcp://10.0.0.5:7002", (OTHER,), ("cc" * 32,))
    assert refused(replace(glen, keys=(OTHER, KEY), state=LOST)) == "key"
    assert refused(replace(glen, signing=(JOIN.signing_key,))) == "key"
    assert refused(replace(glen, hosts=JOIN.stations)) == "endpoint"
    assert refused(replace(glen, hosts=JOIN.stations, state=LOST)) is None
    assert refused(glen) is None


def test_an_endpoint_conflict_suggests_a_lost_store() -> None:
    found = refusal(replace(JOIN, id="dale.2"), [replace(DALE, generation=5, keys=(OTHER,), signing=("cc" * 32,))])
    assert found is not None and found.code == "endpoint" and "stations retire DIR dale --lost" in found.text


def test_the_record_of_a_new_station_matches_its_join() -> None:
    assert record_of(JOIN, 4) == replace(DALE, host_key=KEY)
    assert record_of(replace(JOIN, host_key=OTHER), 4).key_for_hosts == OTHER
