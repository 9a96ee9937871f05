"""An estimate of the hosts that know too few of the stations that remain after a removal.

A host has the station list of its credential or of its last session. No station records that list, so it is inferred
from the time of the host's last contact and the times at which the stations joined. Changed addresses are not noticed.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from typing import Final, NamedTuple

from roamcast.mss_station.config.schema import ACTIVE, StationRecord

ENOUGH: Final = 2
"""With this many known stations, a host outlasts the failure of one."""


class Contact(NamedTuple):
    """The evidence of how recent a host's list of stations is."""

    name: str
    at: int
    """The UTC microseconds of the last known contact, or of the credential."""
    slot: int
    """The highest slot of a station that has served or enrolled the host. Lower slots were given out earlier."""


def stranded(
    hosts: Iterable[Contact], members: Iterable[StationRecord], first_seen: Mapping[str, int], leaving: str
) -> Iterator[str]:
    """Yield the hosts that seem to know fewer than two of the remaining stations, or not the only one.

    Args:
        hosts: The hosts that may return.
        members: The current and former stations.
        first_seen: By station id, the UTC microseconds of the oldest known version of its record.
        leaving: The id of the station that is being removed.
    """
    records = list(members)
    remaining = []
    for record in records:
        if record.state == ACTIVE and record.id != leaving:
            # To a host, a station that has taken another's address and key is that station.
            slot = min(r.slot for r in records if (r.hosts, r.key_for_hosts) == (record.hosts, record.key_for_hosts))
            remaining.append((slot, min(first_seen[r.id] for r in records if r.slot >= slot)))
    if not remaining:
        return
    slot, joined = sorted(remaining)[:ENOUGH][-1]
    yield from (host.name for host in hosts if host.slot < slot and host.at < joined)
