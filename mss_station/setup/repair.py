"""The steps that `recover` adds for a damaged store, before and after the station is replaced.

An old copy has nothing that its peers lack. A damaged store may have, and declaring its station lost gives that up.
So a repair has these steps:

1. Find the peers in `peers.json`, which the station rewrites when a member changes, and in the store's readable
   records.
2. Ask each peer (`roll_call`). Members and addresses that appear in an answer are asked too, so one valid contact is
   enough.
3. Close the delivery log with the store's tail, up to its first unreadable row, while the old signing key still exists.
4. Replace the station (`recovery`).

A repeated run skips the check only if the directory has an unfinished join and a peer already counts the old station as
lost. Until the new station has run, a further `recover` only repeats the report.
"""

from __future__ import annotations

import time
from collections.abc import Callable
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Final

from roamcast.mss_station.config import schema
from roamcast.mss_station.config.keys import read_host_keys
from roamcast.mss_station.config.known_peers import read_peers, write_peers
from roamcast.mss_station.config.stored import read_part
from roamcast.mss_station.errors import DirectoryInUse, StoreError, StoreUnusable
from roamcast.mss_station.log.files import FOLDER
from roamcast.mss_station.log.former import close_log
from roamcast.mss_station.setup import damage, join_files
from roamcast.mss_station.setup.join import JoinError, NotAdmitted
from roamcast.mss_station.setup.roll_call import call_roll
from roamcast.mss_station.setup.salvage import LostMail, salvage_mail, salvage_peers, salvage_tail
from roamcast.mss_station.system.control import ControlConnection, ControlError, TooManyClients
from roamcast.mss_station.system.datadir import DirectoryLock
from roamcast.mss_station.system.files import StationConfig, StationInfo
from roamcast.mss_station.system.markers import command_for, damage_advice, rollback_reason
from roamcast.transport.wire.invitation import Token

LOCK_WAIT_S: Final = 60.0
"""The time to wait for the lock of a station that cannot start, but that a supervisor keeps restarting."""
LOCK_POLL_S: Final = 0.02


@dataclass(frozen=True, slots=True)
class Remains:
    """The folder with a replaced damaged store, and its station mail, which is None if it is unreadable."""

    folder: Path
    mail: LostMail | None


def lock_for_repair(directory: Path) -> DirectoryLock:
    """Lock the directory. Raises DirectoryInUse, at once if the holder may be a working station."""
    deadline = time.monotonic() + LOCK_WAIT_S
    while True:
        try:
            return DirectoryLock(directory)
        except DirectoryInUse:
            if time.monotonic() >= deadline or not _cannot_start(directory):
                raise
        time.sleep(LOCK_POLL_S)


def _cannot_start(directory: Path) -> bool:
    """Return whether the station awaits a repair. It may still be running after `backup` has marked it."""
    try:
        ControlConnection(directory).close()
    except ControlError, TooManyClients:
        return damage_advice(directory) is not None or join_files.has_begun(directory)
    return False


def choose_sponsors(
    directory: Path,
    config: StationConfig,
    token: Token | None,
    *,
    force: bool,
    wall: int,
    reach_s: float,
    progress: Callable[[str], object],
) -> list[StationInfo]:
    """Check that the damaged station can be given up, and return the peers to ask for that. Nothing is changed.

    The list is empty if only `token` can admit the new station. The other arguments are as for `recover`.

    Raises:
        StoreUnusable: No peer is known.
        JoinError: The peers cannot stand in for the station, or it still runs, or its key is no longer valid.
    """
    old, recover = config.info, command_for("recover", directory)
    contacts = _contacts(directory, old, token)
    roll = call_roll(config, contacts, wall, reach_s)
    if roll.dismissal is not None and join_files.has_begun(directory):  # an interrupted run has declared the loss
        return contacts
    if token is not None and (roll.dismissal is not None or not roll.sponsors):  # a token declares no loss
        return []
    if roll.dismissal is not None:
        raise JoinError(roll.dismissal.reason)
    if roll.sponsors and not roll.obstacles:
        return roll.sponsors
    obstacles = "; ".join(roll.obstacles.values())
    if roll.sponsors and force:
        progress(f"{obstacles}; continuing because of --force")
        return roll.sponsors
    if roll.sponsors:
        override = (
            "Even with --force, the repair finishes only once each missing station has returned, been repaired or been "
            f"declared lost. To accept that loss, for example if another store is damaged too, run: {recover} --force"
        )
        override += "" if token is None else " --token TOKEN"
    else:
        override = (
            "Even --force needs one peer. If addresses or keys have changed, run `mss-station invite` at a peer, and "
            f"add --token. If all peers are lost for good, run: {command_for('restore FILE', directory)} --alone"
        )
    raise JoinError(
        f"nothing was changed, because not all peers can stand in for {old.id}: {obstacles}. Messages and "
        f"configuration changes that only {old.id} and missing stations hold could be lost. Start those stations, wait "
        f"until they are ready, and run this command again. {override}"
    )


def _contacts(directory: Path, old: StationInfo, token: Token | None) -> list[StationInfo]:
    """Return the peers that the token, the store and peers.json name. Raises StoreUnusable if there are none."""
    stored, listed = salvage_peers(directory, old), read_peers(directory)
    contacts = [*(stored or ()), *(listed or ())]
    if token is not None:
        sponsor = replace(old, id=token.sponsor, stations=token.endpoint, key=token.key, signing_key=token.signing_key)
        contacts.append(sponsor)
    if contacts:
        return list(dict.fromkeys(contacts))
    if listed is None:
        raise StoreUnusable(
            f"nothing was changed: the store of {old.id} is damaged or missing, and no other file names its peers. Run "
            f"`mss-station invite` at a peer, and then: {command_for('recover', directory)} --token TOKEN. For a lone "
            f"station, run: {command_for('restore FILE', directory)}"
        )
    raise needs_backup(directory, "it has no peers")


def needs_backup(directory: Path, reason: str, options: str = "") -> StoreUnusable:
    """Return the error for a damaged store that no peer can replace, because of `reason`."""
    return StoreUnusable(
        f"nothing was changed: the station's store is damaged or missing, and {reason}. Restore an intact backup: "
        f"{command_for('restore FILE', directory)}{options}"
    )


def unfinished(directory: Path, error: NotAdmitted, *, force: bool, has_token: bool) -> JoinError:
    """Return the error for a repair that waits for another member, which the operator must attend to first."""
    options = " --force" * force + " --token TOKEN" * has_token
    return JoinError(
        f"the repair is not finished: {error.state}. Every member must run and be linked to the others. If such a "
        "station is damaged too, or its own repair is unfinished, do not declare it lost: run `recover --force` there "
        "now, and start it once that has succeeded. Then finish this repair with: "
        f"{command_for('recover', directory)}{options}"
    )


def give_up(directory: Path, old: StationInfo, found: StoreError | None, sponsors: list[StationInfo]) -> None:
    """Record what a repeated run needs, and close the delivery log while the old signing key still exists.

    Raises:
        OSError, KeyFileError: A file cannot be written.
    """
    if sponsors:
        write_peers(directory, dict.fromkeys([*sponsors, *(read_peers(directory) or ())]))
    if found is not None:
        damage.mark(directory, found)
    close_old_log(directory, old)


def close_old_log(directory: Path, old: StationInfo) -> None:
    """Complete the delivery log from a damaged store, unless that is also an old copy. Raises as `give_up`."""
    if rollback_reason(directory) is None:
        close_log(directory, old, salvage_tail(directory, old))


def read_remains(directory: Path, new: StationInfo) -> Remains | None:
    """Return the remains of the damaged station that `new` has replaced, unless `new` has run. Raises StoreError."""
    folder = join_files.predecessor_folder(directory, new)
    if folder is None or not damage.is_marked(folder) or (directory / FOLDER).exists():
        return None
    members = read_part(directory, [schema.STATIONS]).members()
    host_key = read_host_keys(directory).public
    former = [each for each in members if each.slot < new.slot and each.key_for_hosts == host_key]
    names = {each.slot: each.id for each in members}
    return Remains(folder, salvage_mail(folder, former[-1], names) if former else None)
