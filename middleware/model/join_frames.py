"""Frames between a joining station and its sponsor, the member that invited it (docs/internals/membership.md).

Their connection is authenticated by the invitation's one-time key and accepts no other frames.
"""

from __future__ import annotations

from dataclasses import dataclass

from roamcast.middleware.model.config_records import Entry


@dataclass(slots=True, frozen=True)
class Join:
    """Joining station to sponsor: the idempotent request for admission, repeated until `Joined` arrives."""

    version: tuple[int, int]
    """The joining station's version of the station link."""
    id: str
    """The requested station id."""
    generation: int
    """The random id of the data directory; not a counter. With `key`, it distinguishes a retry from another station."""
    hosts: str
    """The endpoint at which hosts reach the station."""
    stations: str
    """The endpoint at which peers reach the station."""
    key: str
    """The CURVE public key for station links, in Z85."""
    host_key: str
    """The CURVE public key for host links, in Z85."""
    signing_key: str
    """The Ed25519 public key, in hexadecimal."""


@dataclass(slots=True, frozen=True)
class Joined:
    """Sponsor to joining station: the admission, sent once the membership and the use of the invitation are durable."""

    slot: int
    """The station's permanent slot. It can differ from the slot that the token proposed."""
    group: str
    """The group's name."""
    entries: tuple[Entry, ...]
    """The configuration records of all current and former members, including the joining station, and the entry of the
    lowest admitted version of agents, so that the station never admits older ones than its peers."""


@dataclass(slots=True, frozen=True)
class JoinRefused:
    """Sponsor to joining station: the station has not been admitted."""

    code: str
    """The reason code."""
    text: str
    """The explanation, for people. With `wait`, it names the station that has not confirmed the slot."""
    wait: bool
    """True if the joining station should retry in a few seconds; False if the refusal is final."""


JoinFrame = Join | Joined | JoinRefused
