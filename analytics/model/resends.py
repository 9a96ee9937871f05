"""Recognition of messages that have several log entries because their sender resent them after a failover.

See docs/reference/delivery-log.md. Stations may disagree on which entry is the first, so the audit does not reconstruct
the deliveries of such a message. It checks that the entries agree and that every station suppressed the later ones.
"""

from __future__ import annotations

import numpy as np

from roamcast.analytics.model import tables
from roamcast.analytics.model.columns import found, message_key, starts_of
from roamcast.analytics.model.tables import Flags, Ints, Tables, is_sent
from roamcast.middleware.model.rows import Kind


def resent_entries(made: Tables) -> Flags:
    """Return which rows of `messages` belong to a message that was resent and correctly suppressed.

    Other entries that share a sequence number are a violation (`sent_twice`).
    """
    messages = made["messages"]
    resent: Flags = np.zeros(len(messages), bool)
    failed_over = tables.column(made["resumed"], "client")[tables.column(made["resumed"], "alone") != 0]
    if not len(failed_over) and not len(made["duplicates"]):
        return resent
    slot, n, kind, client, number = (
        tables.column(messages, name) for name in ("slot", "n", "kind", "client", "number")
    )
    sends = np.flatnonzero((client >= 0) & is_sent(kind))
    sends = sends[np.lexsort((number[sends], client[sends]))]
    starts = starts_of(client[sends], number[sends])
    sizes = np.diff(np.append(starts, len(sends)))
    group = np.full(len(messages), -1, np.int64)
    group[sends] = np.repeat(np.arange(len(starts)), sizes)

    keys = message_key(slot, n)
    marked = _rows_by_station(made, "duplicates", keys)[1]
    is_explained = (sizes > 1) & np.isin(client[sends[starts]], failed_over)
    is_explained[group[marked[group[marked] >= 0]]] = True
    candidates = sends[is_explained[group[sends]]]
    is_explained[_differing(made, candidates, group)] = False
    is_explained[_unsuppressed(made, candidates, group, keys)] = False
    resent[sends] = is_explained[group[sends]]
    return resent


def _rows_by_station(made: Tables, name: str, keys: Ints) -> tuple[Ints, Ints]:
    """Return the station and the index in `messages` of each row of a table. Unknown entries are left out."""
    station, slot, n = (tables.column(made[name], column) for column in ("station", "slot", "n"))
    message = found(keys, message_key(slot, n))
    return station[message >= 0], message[message >= 0]


def _differing(made: Tables, candidates: Ints, group: Ints) -> Ints:
    """Return the groups whose accepted entries differ in content. `candidates` is sorted by group."""
    kind = tables.column(made["messages"], "kind")
    accepted = candidates[~np.isin(kind[candidates], (Kind.REFUSED, Kind.NOSUB))]
    differs = np.zeros(max(0, len(accepted) - 1), bool)
    for name in ("kind", "addressee", "size"):
        differs |= np.diff(tables.column(made["messages"], name)[accepted]) != 0
    groups: Ints = group[accepted][1:][differs & (np.diff(group[accepted]) == 0)]
    return groups


def _unsuppressed(made: Tables, candidates: Ints, group: Ints, keys: Ints) -> Ints:
    """Return the groups of which some station has delivered two entries without marking one as a duplicate."""
    width = len(keys)
    station, message = _rows_by_station(made, "orders", keys)
    chosen = np.isin(message, candidates)
    marker, marked = _rows_by_station(made, "duplicates", keys)
    delivered = np.setdiff1d(station[chosen] * width + message[chosen], marker * width + marked)
    pairs, counts = np.unique(delivered // width * width + group[delivered % width], return_counts=True)
    groups: Ints = pairs[counts > 1] % width
    return groups
