"""Asking all peers, before a damaged station is declared lost, whether they can stand in for it.

Each peer gets two JOIN frames under the damaged station's key, neither of which changes anything. The first has a
generation that no station can have, so the peer refuses it, and the reason shows whether it would admit a replacement.
The second repeats the station's own admission, which the peer answers with its current station records.
"""

from __future__ import annotations

import time
from collections.abc import Iterable
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field, replace
from functools import partial
from typing import Final

from roamcast.mss_station.config import schema
from roamcast.mss_station.config.known_peers import contacts_of
from roamcast.mss_station.config.registry import ConfigRegistry
from roamcast.mss_station.config.replacements import route_to
from roamcast.mss_station.services.sponsor import TRIAL_GENERATION
from roamcast.mss_station.setup.join import REPEAT_S, JoinError, KeyRefused, SponsorRefused, ask_sponsor, own_token
from roamcast.mss_station.setup.join_files import PendingStation
from roamcast.mss_station.system.files import StationConfig, StationInfo
from roamcast.transport.wire.invitation import Token

THREADS: Final = 16
DISMISSALS: Final = ("key", "generation", "used")
"""The refusals of a former member's own admission. The last two come from a peer that has invited its replacement."""


@dataclass(slots=True)
class RollCall:
    """The answers of the peers."""

    sponsors: list[StationInfo] = field(default_factory=list)
    """The peers that have answered, beginning with those that have no obstacle."""
    obstacles: dict[str, str] = field(default_factory=dict)
    """By id: the reason why a member cannot be relied on for the damaged station's messages."""
    dismissal: SponsorRefused | None = None
    """The answer of a peer at which the damaged station is no longer a member."""


@dataclass(frozen=True, slots=True)
class _Answer:
    registry: ConfigRegistry | None = None
    obstacle: str | None = None
    dismissal: SponsorRefused | None = None


def call_roll(config: StationConfig, contacts: Iterable[StationInfo], wall: int, reach_s: float) -> RollCall:
    """Ask `contacts`, and the further members and newer addresses that their answers name.

    Args:
        config: The damaged station.
        contacts: Its last known peers.
        wall: The current time in UTC microseconds.
        reach_s: The seconds that a peer has for an answer.

    Raises:
        SponsorRefused: A peer is still linked to the damaged station, which therefore runs elsewhere.
    """
    result = RollCall()
    known = dict.fromkeys(contacts)
    asked: set[StationInfo] = set()
    answered: dict[str, StationInfo] = {}
    ended: set[str] = set()
    with ThreadPoolExecutor(THREADS) as pool:
        while due := [peer for peer in known if peer not in asked and peer.id not in answered and peer.id not in ended]:
            asked.update(due)
            for peer, answer in zip(due, pool.map(partial(_ask, config, wall, reach_s), due), strict=True):
                if peer.id in answered:
                    continue
                result.obstacles[peer.id] = answer.obstacle or ""
                result.dismissal = result.dismissal or answer.dismissal
                if answer.registry is not None:
                    answered[peer.id] = peer
                    known |= dict.fromkeys(contacts_of(answer.registry))
                    ended |= {record.id for record in answer.registry.ended()}
    result.obstacles = {id: text for id, text in sorted(result.obstacles.items()) if text and id not in ended}
    members = (peer for peer in answered.values() if peer.id not in ended)
    result.sponsors = sorted(members, key=lambda peer: (peer.id in result.obstacles, peer.slot))
    return result


def routed(config: StationConfig, peer: StationInfo) -> StationInfo:
    """Return `peer` with the address at which the station `config` reaches it."""
    return replace(peer, stations=route_to(peer, config.routes))


def _ask(config: StationConfig, wall: int, reach_s: float, peer: StationInfo) -> _Answer:
    own, token = config.info, own_token(config.keys, routed(config, peer), wall)
    itself = PendingStation(own.id, own.hosts, own.stations, own.generation, own.key, own.key, own.signing_key)
    deadline = time.monotonic() + reach_s
    try:
        refusal = _trial(token, itself, reach_s)
        while refusal.code == "running" and time.monotonic() < deadline:  # the station may have only just stopped
            time.sleep(REPEAT_S)
            refusal = _trial(token, itself, reach_s)
        if refusal.code == "running":
            raise refusal
        entries = ask_sponsor(token, itself, reach_s).entries
    except SponsorRefused as error:
        if error.code == "running":
            raise
        return _Answer(obstacle=error.reason, dismissal=error if error.code in DISMISSALS else None)
    except KeyRefused:
        return _Answer(obstacle=f"{peer.id} at {token.endpoint} and this directory do not know each other's keys")
    except JoinError:
        return _Answer(obstacle=f"{peer.id} at {token.endpoint} has not answered within {reach_s:g} s")
    registry = ConfigRegistry(own, {entry.key: entry for entry in entries})
    record = registry.record(peer.id)
    is_retiring = record is not None and record.state == schema.RETIRING  # it admits nobody, but has its copies
    is_fit = refusal.code == "form" or (refusal.code == "sponsor" and is_retiring)
    return _Answer(registry, None if is_fit else refusal.reason)


def _trial(token: Token, itself: PendingStation, reach_s: float) -> SponsorRefused:
    """Return a peer's refusal of a replacement that cannot be admitted. Raises JoinError."""
    try:
        ask_sponsor(token, replace(itself, generation=TRIAL_GENERATION), reach_s)
    except SponsorRefused as refusal:
        return refusal
    raise JoinError(f"{token.sponsor} has admitted an invalid station")
