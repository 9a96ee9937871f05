"""`mss-station compact`: rebuild the store of a stopped station."""

from __future__ import annotations

import argparse
import json

from roamcast.mss_station.cli.arguments import Commands, add_command, check_station_directory
from roamcast.mss_station.cli.overview import SUMMARIES
from roamcast.mss_station.runtime.upgrade import check_may_migrate
from roamcast.mss_station.store import StationIdentity, Store
from roamcast.mss_station.system.datadir import DirectoryLock
from roamcast.mss_station.system.files import read_station


def add_parsers(commands: Commands) -> None:
    """Add the command `compact`."""
    add_command(
        commands,
        "compact",
        compact,
        SUMMARIES["compact"],
        "The volume needs free space of twice the store's content. An interruption does no harm. A running station "
        "returns unused space by itself, so use this only to complete an erasure.",
        example="/var/lib/s1",
        directory="Directory of the stopped station.",
    )


def compact(options: argparse.Namespace) -> str:
    """Rebuild the store."""
    check_station_directory(options.dir)
    with DirectoryLock(options.dir):
        config = read_station(options.dir)
        check_may_migrate(options.dir, config)
        own = config.info
        with Store.open(options.dir, StationIdentity(own.id, own.slot, own.generation)) as store:
            before = store.log_bytes() + store.wal_bytes()
            store.compact()
            after = store.log_bytes()
    if options.json:
        return json.dumps({"station": own.id, "bytes_before": before, "bytes": after})
    return f"compacted the store of {own.id} from {before:,} to {after:,} bytes"
