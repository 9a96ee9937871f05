"""Authentication of connections: keys, domains, rate limits and bans."""

from __future__ import annotations

import pytest

from roamcast.middleware.model.catch_up import CatchUpState
from roamcast.middleware.model.settings import SECOND
from roamcast.mss_station.config import schema
from roamcast.mss_station.config.registry import ConfigRegistry
from roamcast.mss_station.config.schema import HostRecord, StationRecord
from roamcast.mss_station.net.auth import HANDSHAKES_BURST, Authenticator
from roamcast.mss_station.system.metrics import Metrics
from roamcast.transport.identity.curve import generate
from roamcast.transport.sockets.station import HOSTS, STATIONS
from roamcast.transport.sockets.zap import TRY_LATER
from tests.unit.mss_station.entries import OWN, entry

ANN, BOB, DALE, DALES_NEXT, CREEK, TOKEN = (generate().public for _ in range(6))


class Rig:
    """The authenticator of a station that knows the hosts ann and bob, the peer dale and the retired creek."""

    def __init__(self) -> None:
        self.directory = ConfigRegistry(OWN, {})
        for number, (name, key) in enumerate((("ann", ANN), ("bob", BOB)), start=1):
            card = HostRecord(name, 3 << 32 | number, key, 3)
            self.directory.apply(entry(schema.host_key(name), schema.host_value(card)))
        for record in (
            StationRecord("dale", 4, 9, "tcp://a:1", "tcp://a:2", (DALES_NEXT, DALE), ("0" * 64,)),
            StationRecord("creek", 5, 9, "tcp://b:1", "tcp://b:2", (CREEK,), ("1" * 64,), schema.RETIRED),
        ):
            self.directory.apply(entry(schema.station_key(record.id), schema.station_value(record)))
        self.now = 0
        self.metrics = Metrics()
        self.invited = {TOKEN}
        self.access = Authenticator(
            self.directory, 1_000_000, self.metrics, lambda: self.now, lambda key: key in self.invited
        )

    def ask(self, domain: str, key: str) -> str | None:
        return self.access.allow(domain, key, "10.0.0.9")


@pytest.fixture
def rig() -> Rig:
    return Rig()


def test_a_key_is_valid_only_in_its_own_domain(rig: Rig) -> None:
    assert [rig.ask(HOSTS, key) for key in (ANN, DALE, generate().public)] == [f"host:ann/{ANN}", None, None]
    assert [rig.ask(STATIONS, key) for key in (DALE, ANN)] == ["station:dale", None]
    assert rig.ask("other", ANN) is None


def test_a_station_is_admitted_with_its_next_and_its_previous_key(rig: Rig) -> None:
    assert [rig.ask(STATIONS, key) for key in (DALES_NEXT, DALE)] == ["station:dale"] * 2
    assert rig.access.slot_of("dale") == 4 and rig.access.dismissal_of("dale") is None


def test_a_retired_station_is_admitted_so_that_it_can_be_informed(rig: Rig) -> None:
    assert rig.ask(STATIONS, CREEK) == "station:creek"
    assert rig.access.slot_of("creek") is None
    reported = rig.access.dismissal_of("creek")
    assert reported is not None and "creek: it is retired" in reported
    assert rig.access.dismissal_of("nobody") is None


def test_an_invitation_key_is_admitted_until_it_expires(rig: Rig) -> None:
    assert [rig.ask(domain, TOKEN) for domain in (STATIONS, HOSTS)] == [f"join:{TOKEN}", None]
    assert rig.access.slot_of(TOKEN) is None
    rig.invited.clear()
    assert rig.ask(STATIONS, TOKEN) is None


def test_all_hosts_wait_until_a_new_station_has_caught_up(rig: Rig) -> None:
    rig.directory.catch_up = CatchUpState(is_incomplete=True, is_new=True)
    assert [rig.ask(HOSTS, key) for key in (ANN, generate().public)] == [TRY_LATER] * 2
    assert rig.ask(STATIONS, DALE) == "station:dale"
    rig.directory.catch_up = CatchUpState()
    assert rig.ask(HOSTS, ANN) == f"host:ann/{ANN}"


@pytest.mark.parametrize("state", [CatchUpState(is_behind=True), CatchUpState(is_incomplete=True)])
def test_only_an_unknown_key_waits_at_a_returning_station(rig: Rig, state) -> None:
    rig.directory.catch_up = state
    rig.directory.apply(entry(schema.revocation_key("bob", BOB), schema.revocation_value()))
    assert [rig.ask(HOSTS, key) for key in (ANN, BOB, generate().public)] == [f"host:ann/{ANN}", None, TRY_LATER]


def test_a_revoked_host_is_refused(rig: Rig) -> None:
    assert rig.access.number_of(f"ann/{ANN}") == 3 << 32 | 1
    rig.directory.apply(entry(schema.revocation_key("ann", ANN), schema.revocation_value()))
    assert rig.ask(HOSTS, ANN) is None and rig.access.number_of(f"ann/{ANN}") is None


def test_a_connection_under_a_replaced_key_belongs_to_nobody(rig: Rig) -> None:
    """The lost device may have finished its handshake, and sent nothing yet, when its key was replaced."""
    key, number = generate().public, 3 << 32 | 1
    rig.directory.apply(entry(schema.host_key("ann"), schema.host_value(schema.HostRecord("ann", number, key, 3, 1))))
    assert rig.ask(HOSTS, ANN) is None and rig.access.number_of(f"ann/{ANN}") is None
    assert rig.ask(HOSTS, key) == f"host:ann/{key}" and rig.access.number_of(f"ann/{key}") == number


@pytest.mark.parametrize(
    ("domain", "key", "user"),
    [(HOSTS, ANN, f"host:ann/{ANN}"), (STATIONS, DALE, "station:dale"), (STATIONS, TOKEN, f"join:{TOKEN}")],
    ids=["hosts", "stations", "newcomers"],
)
def test_handshakes_are_rate_limited_per_key(rig: Rig, domain: str, key: str, user: str) -> None:
    """Each connection uses a descriptor until its client closes it, and advances the ROUTER's routing ids."""
    answers = [rig.ask(domain, key) for _ in range(HANDSHAKES_BURST + 2)]
    assert answers == [user] * HANDSHAKES_BURST + [TRY_LATER] * 2
    assert rig.metrics.counters["refused.handshake_rate"] == 2
    assert rig.ask(HOSTS, BOB) == f"host:bob/{BOB}", "other keys are unaffected"
    rig.now = SECOND
    assert [rig.ask(domain, key) for _ in range(2)] == [user, TRY_LATER]


def test_a_banned_host_is_refused_until_the_ban_ends(rig: Rig) -> None:
    rig.access.ban("ann", 5 * SECOND)
    rig.access.ban("unknown", 5 * SECOND)
    assert [rig.ask(HOSTS, key) for key in (ANN, BOB)] == [TRY_LATER, f"host:bob/{BOB}"]
    rig.now = 5 * SECOND
    assert rig.ask(HOSTS, ANN) == f"host:ann/{ANN}"


@pytest.mark.parametrize(
    ("domain", "count", "text"),
    [(HOSTS, 1, "1 connection from hosts,"), (STATIONS, 2, "2 connections from stations,")],
)
def test_refused_keys_are_logged_with_their_count(rig: Rig, caplog, domain: str, count: int, text: str) -> None:
    rig.access.report(domain, count, ANN, "127.0.0.1")
    assert "keys_refused" in caplog.text and text in caplog.text
