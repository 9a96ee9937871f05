"""`mss-station plan`: recommend a flat group or clusters, and estimate the load of each kind of station."""

from __future__ import annotations

import argparse
import json
from dataclasses import asdict
from typing import Final

from roamcast.middleware.fifo_broadcast.cluster_costs import Load, controls_under_load, gain, load, pairs, size_of
from roamcast.mss_station.cli.arguments import Commands, add_command
from roamcast.mss_station.cli.output import format_table
from roamcast.mss_station.cli.overview import SUMMARIES
from roamcast.mss_station.config.cluster_syntax import FLAT, Clusters
from roamcast.mss_station.errors import UsageError
from roamcast.mss_station.system.control import Json
from roamcast.transport.limits import SLOT_MAX
from roamcast.transport.plurals import counted
from roamcast.transport.values import count_argument

# The measured default of F; see docs/internals/clusters.md.
FIXED_COST: Final = 100.0

NUMBER_MAX: Final = 1e6

# Hops until every station has a message, until it is stable everywhere, and until every station knows that.
# Waiting for the next CLAIMS frame is not included.
HOPS_FLAT: Final = (1, 2, 3)
HOPS_CLUSTERS: Final = (2, 4, 6)


def add_parsers(commands: Commands) -> None:
    """Add the `plan` command."""
    parser = add_command(
        commands,
        "plan",
        show,
        SUMMARIES["plan"],
        "The command compares the load of the busiest station in one flat cluster and in several clusters that are "
        "joined pairwise by gateways. If clusters are better, it prints a value for settings/clusters in which s1, s2, "
        "... stand for the ids of your stations. With the defaults, it recommends clusters from 89 stations. Near that "
        "threshold the gain is small, and a message takes two hops instead of one.",
        example="--stations 100",
        directory=None,
    )
    parser.add_argument(
        "--stations", type=count_argument, required=True, metavar="N", help=f"Number of stations, 1 to {SLOT_MAX}."
    )
    parser.add_argument(
        "--rate",
        type=float,
        metavar="R",
        help="Control frames (CLAIMS) that a station sends per message that every station sends. The default "
        "is N / 256, as in a busy group.",
    )
    parser.add_argument(
        "--fixed-cost",
        type=float,
        default=FIXED_COST,
        metavar="F",
        help="Fixed cost of a frame, in units of one vector entry, about 3 us (default %(default)g). Measured: 55 for "
        "a frame with one message and 7 for CLAIMS.",
    )


def show(options: argparse.Namespace) -> str:
    """Check the arguments and return the recommendation."""
    if not 1 <= options.stations <= SLOT_MAX:
        raise UsageError(f"--stations must be from 1 to {SLOT_MAX}, not {options.stations}")
    rate = controls_under_load(options.stations) if options.rate is None else options.rate
    for name, value in (("--rate", rate), ("--fixed-cost", options.fixed_cost)):
        if not 0 <= value <= NUMBER_MAX:
            raise UsageError(f"{name} must be a number from 0 to {NUMBER_MAX:,.0f}, not {value:g}")
    plan = plan_of(options.stations, rate, options.fixed_cost)
    return json.dumps(plan, indent=1) if options.json else format_plan(plan)


def plan_of(stations: int, rate: float, fixed: float) -> Json:
    """Return the recommended layout and the load of each kind of station, as JSON data."""
    ratio = gain(stations, rate, fixed)
    flat: Json = {
        "clusters": 1,
        "size": stations,
        "gateways": 0,
        "station": _rounded(load(stations, stations, 1, rate, fixed)),
        "gateway": None,
        "hops": HOPS_FLAT,
    }
    common: Json = {"stations": stations, "rate": rate, "fixed_cost": fixed, "gain": round(ratio, 3)}
    if ratio <= 1:
        return {**common, "recommended": FLAT, "flat": flat, "pairs": None, "setting": ""}
    layout = pairs(stations)
    size = size_of(stations)
    ids = [tuple(f"s{slot}" for slot in slots) for slots in layout.clusters]
    names = [f"c{number}" for number in range(1, len(ids) + 1)]
    split: Json = {
        "clusters": len(ids),
        "size": round(size, 1),
        "gateways": len(layout.standbys),
        "station": _rounded(load(stations, size, 1, rate, fixed)),
        "gateway": _rounded(load(stations, size, 2, rate, fixed)),
        "hops": HOPS_CLUSTERS,
    }
    standbys = tuple(f"s{slot}" for slot in sorted(layout.standbys))
    setting = str(Clusters(tuple(zip(names, ids, strict=True)), standbys))
    return {**common, "recommended": "pairs", "flat": flat, "pairs": split, "setting": setting}


def _rounded(estimate: Load) -> Json:
    return {name: round(value, 3) for name, value in asdict(estimate).items()}


def format_plan(plan: Json) -> str:
    """Return the plan as text."""
    flat = plan["flat"]
    split = plan["pairs"]
    stations = counted(plan["stations"], "station")
    rows = [["one flat cluster", "every station", *_load_cells(flat["station"]), _hops_cell(flat["hops"])]]
    if split is None:
        headline = f"{stations}: one flat cluster, which is the default (settings/clusters {FLAT})"
    else:
        layout = f"{split['clusters']} clusters"
        headline = (
            f"{stations}: {layout} of about {split['size']:g}, each pair joined by a gateway and a standby; "
            f"this divides the load of the busiest station by {plan['gain']:.2f}"
        )
        rows.append([layout, "station", *_load_cells(split["station"]), _hops_cell(split["hops"])])
        rows.append(["", "gateway or standby", *_load_cells(split["gateway"]), ""])
    lines = [
        headline,
        "",
        "Load per message sent in the group:",
        "",
        format_table(["layout", "role", "frames", "cost", "hops until received / stable / known stable"], rows),
        "",
        f"Each vector entry costs 1, and each frame {plan['fixed_cost']:g} more.",
    ]
    if split is not None:
        lines += ["", "mss-station config set DIR settings/clusters \\", f"  '{plan['setting']}'"]
    return "\n".join(lines)


def _load_cells(estimate: Json) -> tuple[str, str]:
    return f"{estimate['pdus']:.2f}", f"{estimate['cells']:.0f}"


def _hops_cell(hops: tuple[int, ...]) -> str:
    return " / ".join(map(str, hops))
