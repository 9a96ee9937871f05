"""The study `clusters`: table 1 and figure 9 of Takamura et al., and measurements of the reference protocol."""

from __future__ import annotations

from math import isqrt

from roamcast.middleware.fifo_broadcast.cluster_costs import gain
from roamcast.middleware.simulator.engine.randomness import stream
from roamcast.middleware.simulator.scenarios.clusters.layouts import Lines, layout, near_pencil, one_line, pairs, plane
from roamcast.middleware.simulator.studies.cluster_costs import TABLE_1, Shares, shares
from roamcast.middleware.simulator.studies.cluster_load import LoadModel, Measured
from roamcast.middleware.simulator.studies.reporting import Progress, StudyResult, seed_span
from roamcast.middleware.simulator.studies.svg import Points, line_chart

STATIONS = 100
"""The number of stations, n, in table 1 and figure 9."""
TABLE_1_SHAPES: dict[int, Lines] = {1: one_line(4), 4: near_pencil(4), 6: pairs(4)}
CLUSTERS = range(2, 26)
"""The numbers of clusters, h, in figure 9."""
MEASURED: tuple[tuple[int, str, int, Lines], ...] = (
    (20, "flat", 1, ()),
    (20, "h=4 g=1", 4, one_line(4)),
    (20, "h=4 g=4", 4, near_pencil(4)),
    (20, "h=4 g=6", 4, pairs(4)),
    (20, "Fano plane", 7, plane(2)),
    (50, "flat", 1, ()),
    (50, "h=7 g=1", 7, one_line(7)),
    (50, "h=7 pairs", 7, pairs(7)),
    (50, "Fano plane", 7, plane(2)),
)
"""The measured layouts: (stations, name, clusters, gateways)."""
ROWS = 2
"""Number of entries that each station sends in a run."""
NUMBERS = (20, 50, 100, 200)
COSTS = ((0.5, 0), (0.5, 100), (0.5, 500), (2.3, 100), (2.3, 500), (9.4, 500))
"""(R, F) for the model of the busiest process: control PDUs per round, and the fixed cost of a PDU."""


def study_clusters(seeds: range, progress: Progress) -> StudyResult:
    """Recompute the paper's figures, measure the protocol over `seeds`, and estimate when clusters pay off."""
    progress.total = len(MEASURED) * len(seeds)
    figure = {clusters: shares(STATIONS, clusters, pairs(clusters)) for clusters in CLUSTERS}
    table, is_wrong = _table_1()
    lines = [*table, "", *_figure_9(figure), ""]
    lines += _measured_head(seed_span(seeds))
    for number, name, clusters, gateways in MEASURED:
        sizes = [number // clusters + (cluster < number % clusters) for cluster in range(clusters)]
        measured = Measured()
        for seed in progress.track(seeds, f"{number} stations, {name}"):
            LoadModel(layout(clusters, gateways, sizes), stream(seed, f"clusters {number} {name}"), measured).run(ROWS)
        lines.append(_measured(number, name, measured))
    return StudyResult("\n".join([*lines, "", *_gain_table()]), _chart(figure), is_wrong)


def _table_1() -> tuple[list[str], bool]:
    lines = [
        "Table 1 of Takamura et al.: load relative to a flat cluster (n=100, h=4), computed / published",
        f" g{'CEP/n^3':>22}{'GEP/gn^2':>20}",
    ]
    is_wrong = False
    for gateways, (entity, gateway) in TABLE_1.items():
        got = shares(STATIONS, 4, TABLE_1_SHAPES[gateways])
        is_wrong = is_wrong or f"{got.entity:.6f} {got.gateway:.4f}" != f"{entity:.6f} {gateway:.4f}"
        lines.append(f"{gateways:2}{got.entity:12.6f} / {entity:.6f}{got.gateway:12.4f} / {gateway:.4f}")
    return lines, is_wrong


def _figure_9(figure: dict[int, Shares]) -> list[str]:
    lines = ["Figure 9: the same for h clusters with one gateway per pair (n=100); * marks the minimum"]
    lines.append(f" h{'(1) entity':>14}{'(2) gateway':>14}{'(3) gateways':>14}{'(4) total':>14}")
    names = ("entity", "gateway", "gateways", "total")
    least = {name: min(figure, key=lambda h, name=name: getattr(figure[h], name)) for name in names}  # type: ignore[misc]
    for clusters, share in figure.items():
        cells = (f"{getattr(share, name):13.4f}{'*' if least[name] == clusters else ' '}" for name in names)
        lines.append((f"{clusters:2}" + "".join(cells)).rstrip())
    return lines


def _measured_head(span: str) -> list[str]:
    return [
        f"Measured without loss ({span}): frames and cells per element and entry; hops until all reach a level",
        "  n  clusters      broadcast         received           cells touched       level",
        "                 DATA  CLAIMS    station gateway     station gateway       1     2     3",
    ]


def _measured(number: int, name: str, measured: Measured) -> str:
    def cell(value: float | None, width: int, digits: int) -> str:
        return f"{'-':>{width}}" if value is None else f"{value:{width}.{digits}f}"

    received = "".join(cell(measured.mean(measured.received, kind), 8, 1) for kind in (0, 1))
    cells = "".join(cell(measured.mean(measured.cells, kind), 8, 0) for kind in (0, 1))
    hops = "".join(f"{measured.hops(level):6.1f}" for level in (1, 2, 3))
    data = measured.data / measured.rows
    claims = measured.claims / measured.rows
    return f"{number:3}  {name:11}{data:5.1f}{claims:8.1f}   {received}    {cells}  {hops}"


def _gain_table() -> list[str]:
    lines = [
        "Gain: load of the busiest process in a flat group / in sqrt(n) clusters with one gateway per pair",
        "R: control PDUs per element while each station sends one entry; F: fixed cost of a PDU, in matrix cells",
        f"{'R':>5}{'F':>6}" + "".join(f"{f'n={number}':>9}" for number in NUMBERS),
    ]
    for controls, fixed in COSTS:
        gains = "".join(_gain(gain(number, controls, fixed)) for number in NUMBERS)
        lines.append(f"{controls:5}{fixed:6}" + gains)
    heads = ", ".join(f"{isqrt(number)} for n={number}" for number in NUMBERS)
    return [
        *lines,
        f"Clusters: {heads}.",
        "Clusters pay off above 1. `mss-station plan` uses estimates of R and F for real stations.",
    ]


def _gain(value: float) -> str:
    return f"{value:9.2f}" if value > 1 else f"{'flat':>9}"


def _chart(figure: dict[int, Shares]) -> str:
    curves: dict[str, Points] = {
        "(1) CEP/n^3, one entity": [(h, share.entity) for h, share in figure.items()],
        "(2) GEP/gn^2, one gateway": [(h, share.gateway) for h, share in figure.items()],
        "(3) GEP/n^3, all gateways": [(h, share.gateways) for h, share in figure.items()],
        "(4) TEP/n^3, all": [(h, share.total) for h, share in figure.items()],
    }
    return line_chart(
        f"Load relative to a flat cluster of {STATIONS} stations, one gateway per pair of clusters",
        "clusters",
        "relative load",
        ((2, 5, 10, 15, 20, 25), (0, 0.1, 0.2, 0.3, 0.4, 0.5, 0.6)),
        curves,
    )
