"""The race between transports, with scripted connections and a virtual clock, and the options that choose them."""

from __future__ import annotations

import math
import sys
from types import SimpleNamespace

import pytest

from roamcast.mh_agent import Agent
from roamcast.mh_agent.network import dialer
from roamcast.mh_agent.network.connection import HOST_KEY_REFUSED
from roamcast.mh_agent.network.dialer import DIRECT, Dialer, via_of
from roamcast.mh_agent.network.route_options import RouteOptions
from roamcast.transport.identity.credential import read_credential
from roamcast.transport.sockets.monitor import NO_HANDSHAKE

ONE, TWO = "wss://one.invalid", "wss://two.invalid"


class Scripted:
    dealer = descriptors = failure = lingered = None
    pending_reason = "unreachable"
    round_trips = 5

    def advance(self) -> None:
        pass

    def register(self, poller) -> float:
        return math.inf

    def close(self, linger_ms: int = 0) -> None:
        self.lingered = linger_ms


@pytest.fixture
def rig(credential, monkeypatch):
    rig = SimpleNamespace(now=0.0, started={})
    monkeypatch.setattr(dialer, "time", SimpleNamespace(monotonic=lambda: rig.now))
    monkeypatch.setattr(Dialer, "_start", lambda *arguments: rig.started.setdefault(arguments[-1], Scripted()))
    rig.dialer = Dialer(read_credential(credential), RouteOptions(relays=(ONE, TWO)), lambda: None)

    def connect():
        rig.started.clear()
        race = rig.dialer.connect("north", "tcp://127.0.0.1:1", "key")
        race.advance()
        return race

    rig.connect = connect
    return rig


def test_each_transport_has_a_head_start_unless_it_fails(rig):
    race = rig.connect()
    assert list(rig.started) == [DIRECT] and race.register(None) == 1
    rig.started[DIRECT].failure = "unreachable"
    race.advance()
    assert list(rig.started) == [DIRECT, ONE]
    rig.now = 1
    race.advance()
    assert list(rig.started) == [DIRECT, ONE, TWO] and race.register(None) == math.inf and race.failure is None


def test_the_winner_closes_the_others_and_goes_first_until_the_network_changes(rig):
    race = rig.connect()
    rig.now = 1
    race.advance()
    direct, relay = rig.started.values()
    relay.dealer = object()
    rig.now = 2
    race.advance()
    assert (race.dealer, via_of(race), direct.lingered, relay.lingered) == (relay.dealer, "relay", 0, None)
    assert TWO not in rig.started
    relay.failure = "connection lost"
    race.advance()
    assert race.failure == "connection lost" and relay.lingered is None, "its last frames can still be read"
    race.close(1_000)
    assert relay.lingered == 1_000

    rig.connect()
    assert list(rig.started) == [ONE]
    rig.dialer.network_changed()
    rig.connect()
    assert list(rig.started) == [DIRECT]


@pytest.mark.parametrize(
    ("failures", "reported"), [(("a", "b", "b"), "a; b"), (("a", HOST_KEY_REFUSED, "c"), HOST_KEY_REFUSED)]
)
def test_a_race_fails_with_all_reasons_or_the_stations_own(rig, failures, reported):
    race = rig.connect()
    for transport, failure in zip((DIRECT, ONE, TWO), failures, strict=True):
        assert race.failure is None
        rig.started[transport].failure = failure
        race.advance()
    assert race.failure == reported


def test_any_accepted_connection_counts_as_contact(rig):
    race = rig.connect()
    rig.now = 1
    race.advance()
    rig.started[ONE].pending_reason = NO_HANDSHAKE
    assert race.pending_reason == NO_HANDSHAKE


def test_a_missing_library_fails_only_the_attempt(credential, monkeypatch):
    monkeypatch.setitem(sys.modules, "roamcast.mh_agent.network.relay_tunnel", None)
    race = Dialer(read_credential(credential), RouteOptions("relay", (ONE,)), lambda: None).connect("north", "", "")
    race.advance()
    assert "pip install websockets" in race.failure


@pytest.mark.parametrize(
    ("options", "error", "text"),
    [
        ({"via": "web"}, ValueError, "via must be"),
        ({"via": "relay"}, ValueError, "needs a relay"),
        ({"relays": ONE}, TypeError, "list of URLs"),
        ({"relays": ["https://one.invalid"]}, ValueError, "with ws or wss"),
        ({"relays": ["wss://ada:hunter2@one.invalid"]}, ValueError, "without a user"),
        ({"proxy": "ada:hunter2@proxy.invalid"}, ValueError, "such as http://"),
        ({"proxy": None}, TypeError, "True or False"),
        ({"ssl": True}, TypeError, "SSLContext"),
    ],
)
def test_bad_options_are_refused_without_showing_a_password(credential, options, error, text):
    with pytest.raises(error, match=text) as raised:
        Agent(credential, state=None, **options)
    assert "hunter2" not in str(raised.value)
