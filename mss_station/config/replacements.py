"""Replacements: the rule by which a station inherits what routes, clusters and relays say about an earlier one.

Ids are never reused, so a repair makes s3.2 of s3. A station *replaces* one that is lost or retired and has a lower
slot, if it has that station's address for stations, its key for hosts, or its id with a number. What names the old
station then applies to the new one, unless that is named itself. A route leads to a place, so it applies only if the
address has stayed the same.
"""

from __future__ import annotations

from collections.abc import Callable, Container, Mapping, Sequence

from roamcast.mss_station.config.schema import ENDED, StationRecord
from roamcast.mss_station.system.files import StationInfo


def next_id(id: str) -> str:
    """Return the default id of a replacement: s2.2 for s2, and s2.3 for s2.2."""
    stem, _, count = id.rpartition(".")
    return f"{stem}.{int(count) + 1}" if stem and count.isdecimal() else f"{id}.2"


def id_stem(id: str) -> str:
    """Return the part of an id that `next_id` keeps: s2 for s2 and for s2.3."""
    return next_id(id).rpartition(".")[0]


def _replaces(new: StationRecord, old: StationRecord) -> bool:
    # Two numbered ids prove nothing: rack.1 and rack.2 may be different stations.
    is_same = new.stations == old.stations or new.key_for_hosts == old.key_for_hosts or id_stem(new.id) == old.id
    return old.slot < new.slot and is_same


def replaced_ids(record: StationRecord, members: Sequence[StationRecord]) -> tuple[str, ...]:
    """Return the ids of the stations that `record` replaces, also indirectly, newest first. `members` is by slot."""
    line = [record]
    for old in reversed(members):
        if old.state in ENDED and any(_replaces(new, old) for new in line):
            line.append(old)
    return tuple(old.id for old in line[1:])


def replaced_in_place(
    record: StationRecord, members: Sequence[StationRecord], address: Callable[[StationRecord], str]
) -> tuple[str, ...]:
    """Return those of `replaced_ids` that had the same `address`, and whose routes therefore lead to `record`."""
    same = {old.id for old in members if address(old) == address(record)}
    return tuple(id for id in replaced_ids(record, members) if id in same)


def named_as(id: str, replaced: Sequence[str], named: Container[str]) -> str | None:
    """Return which of `named` stands for the station `id`, which replaces the stations `replaced`, or None."""
    return next((each for each in (id, *replaced) if each in named), None)


def route_to(peer: StationInfo, routes: Mapping[str, str]) -> str:
    """Return the endpoint at which a station with these `routes` reaches `peer`."""
    name = named_as(peer.id, peer.replaces, routes)
    return peer.stations if name is None else routes[name]


def newest_ids(named: Container[str], members: Sequence[StationRecord]) -> dict[str, str]:
    """Return, by each of `named` that is among `members`, the id of the station for which it stands.

    That is its first replacement that is still a member, or else its newest. A later station that merely gets the old
    address must not displace one that works.
    """
    found: dict[str, StationRecord] = {}
    for each in members:
        name = named_as(each.id, replaced_ids(each, members), named)
        if name is not None and (name not in found or found[name].state in ENDED):
            found[name] = each
    return {name: record.id for name, record in found.items()}
