"""The cases of the comparison, and the systems that take part in each."""

from __future__ import annotations

from dataclasses import dataclass, replace
from typing import Literal

from benchmarks.peers.bodies import BODY_BYTES
from roamcast.middleware.model.settings import SECOND, Settings

SYSTEMS = {
    "batched": "Roamcast, batched",
    "plain": "Roamcast, one by one",
    "deferred": "Roamcast, one by one, deferred sync",
    "jetstream": "JetStream, synced",
    "unsynced": "JetStream, unsynced",
    "nats": "core NATS",
    "mosquitto": "mosquitto, in memory",
}
"""The labels of the systems, by their names on the command line."""
ROAMCAST = ("batched", "plain", "deferred")
NATS = ("jetstream", "unsynced", "nats")
WINDOW = 500
FLEET_S = 3
"""The shortest time for which a fleet sends at one rate."""


@dataclass(frozen=True, slots=True)
class Entrant:
    """A system in one configuration."""

    system: str
    servers: int = 1
    idle_hosts: int = 0
    stream_per_pair: bool = False
    """Give each pair of JetStream clients a stream of its own, instead of one stream for all."""

    @property
    def label(self) -> str:
        """The name in tables and results."""
        details = {
            f"{self.servers} servers": self.servers > 1,
            f"{self.idle_hosts:,} idle hosts": self.idle_hosts,
            "a stream per pair": self.stream_per_pair,
        }
        return ", ".join([SYSTEMS[self.system], *(text for text, applies in details.items() if applies)])


@dataclass(frozen=True, slots=True)
class Case:
    """A workload."""

    title: str
    kind: Literal["stream", "drain", "round trip", "paced", "live", "fleet"]
    """The function in rounds.py that runs a round."""
    entrants: tuple[Entrant, ...]
    messages: int
    """Messages per sender and round. See `Series.warm_up` for an exception."""
    rounds: int = 5
    pairs: int = 1
    subscribers: int = 0
    """If not 0, one sender publishes on a topic."""
    rate: float = 0
    """Messages per second in a paced or live case; 0 sends a burst."""
    replicated: bool = False
    """Store each message on a majority of the servers, and put sender and receiver at different ones."""
    hosts: int = 0
    """The attached hosts of a fleet. They take turns to send `messages` in all, at `rate`, to one receiver."""
    away_s: float = 0
    """The time for which a backlog waits after its last message."""
    rate_steps: tuple[int, ...] = ()
    """If not empty, a round tries these rates in turn to find a fleet's capacity."""
    batch: int = 100
    """Messages per batch call in Roamcast, and per acknowledgement in JetStream."""
    window: int = WINDOW
    """Messages that a sender may have sent without the server's confirmation."""
    body_bytes: int = BODY_BYTES


def _entrants(*systems: str, servers: int = 1) -> tuple[Entrant, ...]:
    return tuple(Entrant(system, servers) for system in systems)


def _fleet(hosts: int, rate: int, *peers: str) -> Case:
    title = f"{hosts:,} hosts, each sending every {hosts // rate} s"
    return Case(
        title, "fleet", _entrants("batched", *peers), max(hosts, FLEET_S * rate), rounds=3, rate=rate, hosts=hosts
    )


STORED_AFTER_S = (Settings().spool_grace + 2 * Settings().collect_interval) / SECOND + 1
"""The time after which a waiting message has left a station's memory. Its age is known to one collection."""

_PEERS = ("jetstream", "unsynced", "mosquitto")
_LIVE = _entrants("plain", "nats", "mosquitto")
_REPLICATED = Case(
    "Three servers, pipelined",
    "stream",
    _entrants("batched", "jetstream", servers=3),
    40_000,
    rounds=3,
    replicated=True,
    batch=250,
    window=1_000,
)

CASES = {
    "pipelined": Case("One to one, pipelined", "stream", _entrants(*ROAMCAST, *_PEERS), 10_000),
    "pairs": Case(
        "Ten pairs",
        "stream",
        (*_entrants("plain", "jetstream"), Entrant("jetstream", stream_per_pair=True), *_entrants(*_PEERS[1:])),
        1_000,
        rounds=3,
        pairs=10,
    ),
    "topic": Case(
        "Topic to 50 subscribers", "stream", _entrants("batched", "plain", *_PEERS), 1_000, rounds=3, subscribers=50
    ),
    "drain-memory": Case("Draining a recent backlog", "drain", _entrants("batched", "plain", *_PEERS), 10_000),
    "drain": Case(
        "Draining a stored backlog",
        "drain",
        _entrants("batched", "plain", *_PEERS),
        10_000,
        rounds=3,
        away_s=STORED_AFTER_S,
    ),
    "fleet-1000": _fleet(1_000, 200, "jetstream", "unsynced"),
    "fleet-2000": _fleet(2_000, 2_000, "jetstream"),
    "fleet-capacity": Case(
        "2,000 hosts, at the highest rate with p99 under 100 ms",
        "fleet",
        _entrants("batched", "jetstream"),
        2_000,
        rounds=3,
        hosts=2_000,
        rate_steps=(500, *range(1_000, 20_001, 1_000)),
    ),
    "fleet-5000": _fleet(5_000, 1_000, "jetstream", "unsynced"),
    "fleet-10000": _fleet(10_000, 1_000),
    "round-trip": Case("Round trip", "round trip", _entrants("plain", *_PEERS), 500),
    "live-1000": Case("Live messages at 1,000/s", "live", _LIVE, 2_000, rounds=3, rate=1_000),
    "live-5000": Case("Live messages at 5,000/s", "live", _LIVE, 10_000, rounds=3, rate=5_000),
    "burst-60": Case("A burst of 60 live messages", "live", _LIVE, 60),
    "burst-500": Case("A burst of 500 live messages", "live", _LIVE, 500),
    "replicated": replace(_REPLICATED, entrants=_entrants(*ROAMCAST, "jetstream", "unsynced", servers=3), rounds=5),
    "replicated-short": replace(_REPLICATED, title="Three servers, calls of 20", messages=20_000, batch=20),
    "replicated-large": replace(
        _REPLICATED, title="Three servers, bodies of 3,000 bytes", messages=10_000, body_bytes=3_000
    ),
    "replicated-topic": replace(
        _REPLICATED, title="Three servers, topic to 12 subscribers", messages=10_000, subscribers=12
    ),
    "replicated-drain": replace(
        _REPLICATED,
        title="Three servers, draining a stored backlog",
        kind="drain",
        messages=20_000,
        away_s=STORED_AFTER_S,
    ),
    "replicated-round-trip": Case(
        "Three servers, round trip",
        "round trip",
        _entrants("plain", "jetstream", "unsynced", servers=3),
        300,
        rounds=3,
        replicated=True,
    ),
    "idle-hosts": Case(
        "Round trip beside idle hosts", "round trip", (Entrant("plain"), Entrant("plain", idle_hosts=1_000)), 500
    ),
    "stations": Case(
        "A lone direct message", "paced", (Entrant("plain"), Entrant("plain", servers=8)), 100, rounds=3, rate=20
    ),
}
