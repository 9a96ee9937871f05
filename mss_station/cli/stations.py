"""`mss-station stations`: list the stations of the group, retire one, or declare one lost."""

from __future__ import annotations

import argparse
import json
from typing import Final

from roamcast.middleware.errors import Error
from roamcast.mss_station.admin.client import once_started
from roamcast.mss_station.cli.arguments import Commands, add_command, add_group
from roamcast.mss_station.cli.output import format_table
from roamcast.mss_station.cli.overview import SUMMARIES
from roamcast.mss_station.config.stored import read_group
from roamcast.mss_station.errors import UsageError
from roamcast.mss_station.requests.answers import check_answer
from roamcast.mss_station.system.control import Json, NotRunning, ask
from roamcast.mss_station.system.launch import await_launch
from roamcast.mss_station.system.markers import quoted
from roamcast.transport.plurals import counted

# Templates for the output of `retire`, filled in from the station's answer.
RETIRING: Final = """\
{id} is being retired; its successor is {heir}.
Attached hosts move to the other stations, and {heir} takes over the absent ones. Keep {id} running until it exits by
itself with code 0; then its directory can be removed.
To see what it is waiting for, run mss-station status at {id}. To see the result: mss-station stations list {dir}"""

NOT_LINKED: Final = """\
{id} is not linked, so the retirement starts when it runs again. If it never will:
mss-station stations retire {dir} {id} --lost"""

LOST: Final = """\
{id} is declared lost. Slot {slot} is never reused.
Its hosts resume at other stations and receive each remaining message once. A host with a resume token keeps
its backlog and its subscriptions; any other host must subscribe again."""

# By the number of copies that were in force.
LOST_MESSAGES: Final = {
    1: "Messages stored only on {id} are lost, and their senders get a `lost` receipt when they attach.\n"
    "Every host gets a `Discontinuity`.",
    2: "Every message that was acknowledged with two copies in force is also stored on another station.",
}

LOST_IN_PAIR: Final = """\
Messages that {id} acknowledged with one copy, while it could not reach this station, are lost. Their senders get a
`lost` receipt when they attach, and every host gets a `Discontinuity`."""

FEWER_COPIES: Final = """\
Warning: without {id}, only one station remains, so each message has one copy instead of two. Losing that station
then loses acknowledged messages. Add a station promptly: mss-station invite, then mss-station join."""

STRANDED: Final = """\
{hosts} may know too few of the remaining stations: {examples}.
A host learns of new stations only when it attaches, and is cut off while those that it knows are down. Let these hosts
attach before you remove another station, or update their credentials with mss-station hosts refresh."""

BACKLOG_KEPT: Final = """\
The backlog of a host that has not attached elsewhere is kept for settings/away-max. To discard it sooner:
mss-station stations retire {dir} {id} --lost --release"""

BACKLOG_RELEASED: Final = """\
Its hosts that have not attached elsewhere expire. One that returns later gets a `Discontinuity`, and its subscriptions
end."""

LAST_GATEWAY: Final = """\
{id} is the last gateway between two clusters. Once it has left, the group is one flat cluster until you set
settings/clusters again without it."""


def add_parsers(commands: Commands) -> None:
    """Add the `stations` commands."""
    group = add_group(commands, "stations", SUMMARIES["stations"])
    add_command(
        group,
        "list",
        list_stations,
        "List the current and former stations of the group.",
        "At a running station the list also shows links and removals. A removal is final once all remaining stations "
        "agree on the last message of the removed station.",
        example="/var/lib/s1",
    )
    parser = add_command(
        group,
        "retire",
        retire,
        "Remove a station from the group.",
        "By default the station hands over its hosts and then exits, and nothing is lost. Use --lost for a station "
        "that will never run again.\n\n"
        "A retiring station waits for peers that are down, hosts in a handoff and its unread station mail, and until "
        "every other station has its whole configuration. Its successor may still be joining, but the hosts may then "
        "have no station until that one is ready. The last station cannot be retired, and a retirement is cancelled if "
        "all other stations are declared lost.\n\n"
        "The command estimates how many absent hosts know too few of the remaining stations (stranded with --json). It "
        "warns if so few stations remain that the group keeps only one copy of each message.",
        example="/var/lib/s1 s3 --heir s2",
        directory="Directory of any running station of the group.",
    )
    parser.add_argument("id", metavar="ID", help="Id of the station to remove.")
    parser.add_argument(
        "--heir",
        metavar="ID",
        help="Successor that takes over the station's absent hosts (default: the first linked station).",
    )
    parser.add_argument(
        "--lost", action="store_true", help="Declare the station lost. Messages stored only on that station are lost."
    )
    parser.add_argument(
        "--release",
        action="store_true",
        help="With --lost: discard the backlog of the station's hosts that have not attached elsewhere. Can also be "
        "used later, in a second call.",
    )
    parser.add_argument(
        "--force",
        action="store_true",
        help="With --lost: proceed even if the station is still linked, or this one has not caught up since it joined.",
    )


# ---- list ----


def list_stations(options: argparse.Namespace) -> str:
    """Return a list of all stations, with the state of links and removals if this station is running."""
    config, registry = read_group(options.dir)
    try:
        status = check_answer(ask(options.dir, {"command": "status", "group_only": True}))["status"]
    except NotRunning:
        status = None
    stations = [
        {
            "id": record.id,
            "slot": record.slot,
            "state": record.state,
            "own": record.id == config.info.id,
            "heir": record.heir,
            "hosts": record.hosts,
            "stations": record.stations,
            **_runtime_fields(record.slot, status),
        }
        for record in registry.members()
    ]
    if options.json:
        return json.dumps(stations, indent=1)
    headings = ["station", "slot", "state", "removal", "link", "address for hosts", "address for stations"]
    lines = [format_table(headings, [_row(station) for station in stations])]
    for station in stations:
        lines += [f"retirement of {station['id']} waits: {text}" for text in station["obstacles"] or []]
    return "\n".join(lines)


def _runtime_fields(slot: int, status: Json | None) -> Json:
    """Return the fields about `slot` that only a running station knows. Unknown or inapplicable ones are None."""
    linked = None if status is None else {link["slot"]: bool(link["linked"]) for link in status["links"]}.get(slot)
    if status is None or (group := status["group"]) is None:
        return {"linked": linked, **dict.fromkeys(("end", "waits_for", "guarded", "obstacles"))}
    end = next((end for end in group["ended"] if end["slot"] == slot), None)
    own = slot == status["station"]["slot"]
    return {
        "linked": linked,
        "end": None if end is None else "final" if end["cut"] is not None else "closed",
        "waits_for": None if end is None else end["waits_for"],
        "guarded": None if end is None else end["guarded"],
        "obstacles": group["retiring"]["obstacles"] if own and group["retiring"] else None,
    }


def _row(station: Json) -> list[object]:
    state = f"{station['state']}, successor {station['heir']}" if station["heir"] else station["state"]
    addresses = [station["hosts"], station["stations"]]
    return [station["id"], station["slot"], state, _removal(station), _link(station), *addresses]


def _removal(station: Json) -> str:
    if station["end"] is None:
        return ""
    if station["end"] == "closed":
        return f"not final yet, waits for {', '.join(station['waits_for'])}"
    return "final, backlog kept for its absent hosts" if station["guarded"] else "final"


def _link(station: Json) -> str:
    if station["own"]:
        return "this station"
    return "" if station["linked"] is None else "linked" if station["linked"] else "not linked"


# ---- retire ----


def retire(options: argparse.Namespace) -> str:
    """Start the retirement of a station, or declare it lost."""
    if options.lost and options.heir is not None:
        raise UsageError("--heir cannot be used with --lost: a lost station has no successor")
    if not options.lost and (options.release or options.force):
        raise UsageError("--release and --force require --lost")
    request = {
        "command": "stations retire",
        "id": options.id,
        "heir": options.heir,
        "lost": options.lost,
        "release": options.release,
        "force": options.force,
    }
    await_launch(options.dir)
    try:
        done = once_started(options.dir, lambda: check_answer(ask(options.dir, request)))["done"]
    except NotRunning as error:
        raise Error(f"{error}; run this command at a running station of the group") from None
    if options.json:
        return json.dumps(done)
    copies = done["copies_before"]
    was_pair = copies == 2 and done["copies_after"] == 1
    if options.lost:
        templates = [LOST] if copies is None else [LOST, LOST_IN_PAIR if was_pair else LOST_MESSAGES[copies]]
        templates.append(BACKLOG_RELEASED if done["released"] else BACKLOG_KEPT)
    else:
        templates = [RETIRING] if done["linked"] else [RETIRING, NOT_LINKED]
    if done["parts"]:
        templates.append(LAST_GATEWAY)
    if was_pair:
        templates.append(FEWER_COPIES)
    count, names = done["stranded"], done["stranded_examples"]
    if count:
        templates.append(STRANDED)
    examples = ", ".join([*names, "..."] if count > len(names) else names)
    return "\n".join(templates).format(**done, dir=quoted(options.dir), hosts=counted(count, "host"), examples=examples)
