"""Conversion of the events about resume tokens and suppressed duplicates into tables."""

from __future__ import annotations

from collections.abc import Sequence

import numpy as np

from roamcast.analytics.ingest.sessions import Clients, columns_of_event, list_rows
from roamcast.analytics.model import tables
from roamcast.analytics.model.columns import starts_of
from roamcast.analytics.model.evidence import Segment, joined, joined_lists, origin_of
from roamcast.analytics.model.tables import Tables
from roamcast.middleware.model.delivery_log import DUPLICATE, RESUMED


def failover_tables(stations: Sequence[Segment], client_of: Clients) -> Tables:
    """Make `resumed` and `duplicates`, without repeated rows."""
    resumed = columns_of_event(stations, RESUMED, client_of, "e", "alone")
    by = np.lexsort([resumed[name] for name in ("wall", "station", "e", "client")])
    by = by[starts_of(*(resumed[name][by] for name in ("client", "e", "station")))]
    resumed = {name: values[by] for name, values in resumed.items()}
    acked = list_rows(joined_lists(stations, RESUMED, "acked"), by)

    duplicates = {name: joined(stations, DUPLICATE, name) for name in ("position", "slot", "n", "wall")}
    duplicates["station"] = np.array([s.station for s in stations], np.int64)[origin_of(stations, DUPLICATE)]
    by = np.lexsort([duplicates[name] for name in ("wall", "n", "slot", "station")])
    by = by[starts_of(*(duplicates[name][by] for name in ("station", "slot", "n")))]
    return {
        "resumed": tables.table(tables.RESUMED, {**resumed, "alone": resumed["alone"] != 0, "acked": acked}),
        "duplicates": tables.table(tables.DUPLICATES, {name: values[by] for name, values in duplicates.items()}),
    }
