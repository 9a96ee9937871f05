"""The cost model of Takamura et al. (section 5, table 1 and figure 9).

Cost is measured in matrix cells per PDU: c^2 for an element in a cluster of c elements, and k^2 inside a gateway of k
clusters. The paper's formula for GEP adds k^2 once per sub-gateway, but its table 1 adds it once per gateway; this
module follows the table. The paper ignores that a gateway of k clusters also receives k times as many PDUs;
`fifo_broadcast.cluster_costs` includes that.
"""

from __future__ import annotations

from dataclasses import dataclass

from roamcast.middleware.simulator.scenarios.clusters.layouts import Lines

TABLE_1 = {1: (0.067600, 0.2720), 4: (0.074275, 0.1687), 6: (0.078400, 0.1572)}
"""The published values for n = 100 and h = 4: gateways -> (CEP / n^3, GEP / (g n^2))."""


@dataclass(frozen=True, slots=True)
class Shares:
    """Loads relative to one flat cluster: curves (1) to (4) of figure 9."""

    entity: float
    gateway: float
    gateways: float
    total: float


def shares(stations: int, clusters: int, lines: Lines) -> Shares:
    """Return the relative loads for clusters of equal size. The size need not be an integer."""
    size = stations / clusters
    joined = [sum(cluster in line for line in lines) for cluster in range(clusters)]
    entities = sum(size * (size + gateways) ** 2 for gateways in joined)
    inside = sum(len(line) ** 2 for line in lines)
    gateways = sum(count * (size + count) ** 2 for count in joined) + inside
    cube = stations**3
    return Shares(entities / cube, gateways / (len(lines) * stations**2), gateways / cube, (entities + gateways) / cube)
