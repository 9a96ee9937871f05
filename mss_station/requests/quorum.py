"""The quorum for a new host name: a majority of the stations, or half of them including the lowest slot.

Any two such sets share a station, so at most one side of a partition gives out names.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping, Set
from typing import Final

from roamcast.middleware.model.view import View

RULE: Final = "a new name needs a majority of the stations, or half of them including the lowest slot"


def missing_stations(own: int, peers: Mapping[int, str], view: View, heard: Collection[str]) -> list[str]:
    """Return the peers that are not among `heard`, or none if those form a quorum with the station in the slot `own`.

    `peers` has the ids of the active peers in the configuration, by slot.
    """
    members = {own, *peers, *view.living}
    present = {own, *(slot for slot, id in peers.items() if id in heard)}
    # Suppose that s4 joins through s1 just before a partition. s2 and s3 are a majority of the three stations that they
    # know, so s1 and s4 must not count as half of four. A station serves only once all others count it as a member.
    if _is_quorum(present, members) and _is_quorum(present, members - (view.joining - {own})):
        return []
    return [peers.get(slot, f"slot {slot}") for slot in sorted(members - present)]


def _is_quorum(present: Set[int], members: Set[int]) -> bool:
    twice = 2 * len(present & members)
    return twice > len(members) or (twice == len(members) and min(members) in present)
