"""Making a new station of a directory whose store is an old copy or damaged. See docs/internals/restore.md.

The old station may have assigned message ids that the copy lacks, so it never runs again. In a group, the new station
joins in its place and fetches the current state from a peer. Alone, it continues from the copy. Both ways use the files
of `join --rejoin`, so they resume after a crash. A damaged store can only be replaced from peers (`repair`).
"""

from __future__ import annotations

import os
import shutil
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path
from typing import Final

from roamcast.middleware.membership.restore import restore_writes
from roamcast.mss_station.config import keys, schema, withdrawals
from roamcast.mss_station.config.known_peers import read_peers, write_peers
from roamcast.mss_station.config.own_record import wanted_record
from roamcast.mss_station.config.registry import ConfigRegistry
from roamcast.mss_station.config.replacements import next_id
from roamcast.mss_station.config.stored import read_configuration
from roamcast.mss_station.errors import StoreDamaged, StoreError, StoreIdentity, StoreUnusable, UsageError
from roamcast.mss_station.log.former import REPLACED
from roamcast.mss_station.setup import damage, init, join_files, repair
from roamcast.mss_station.setup.join import (
    TIMEOUT_S,
    JoinError,
    KeyRefused,
    NotAdmitted,
    Rejoin,
    SponsorRefused,
    SponsorSilent,
    join,
    own_token,
)
from roamcast.mss_station.setup.roll_call import routed
from roamcast.mss_station.store import (
    STORE_NAME,
    PutMailLost,
    StationIdentity,
    Store,
    StoreWrite,
    read_entries,
    read_lan,
)
from roamcast.mss_station.store.copying import copy_store, reassign_store
from roamcast.mss_station.system.files import StationInfo, read_station
from roamcast.mss_station.system.markers import HOLDS_BACKUP, quoted, rollback_reason
from roamcast.transport.durable_files import sync_folder
from roamcast.transport.errors import KeyFileError
from roamcast.transport.limits import SLOT_MAX
from roamcast.transport.wire.invitation import parse

SCRATCH: Final = "recovering"
REACH_S: Final = 10.0
"""The time after which the next peer is tried."""
CONFIRM_S: Final = 20.0
"""The further time for which a repair waits for all members. The operator may have to repair one of them first."""


@dataclass(frozen=True, slots=True)
class Recovery:
    """The operator's choices.

    Attributes:
        alone: Whether all other stations are lost, so that the copy continues without them.
        token: An invitation, for a station whose old key the group no longer accepts.
        id: The new station's id, or None to derive it from the old one.
        slot: The new station's slot if it continues alone, or None for the next one.
        force: Whether to replace a damaged store although some peers cannot stand in for it.
    """

    alone: bool = False
    token: str | None = None
    id: str | None = None
    slot: int | None = None
    force: bool = False

    def continues_alone(self, registry: ConfigRegistry) -> bool:
        """Return whether the new station is built from the copy with the configuration `registry`."""
        return self.token is None and (self.alone or not registry.stations())


@dataclass(frozen=True, slots=True)
class Recovered:
    """The new station, and whether it continues from the copy instead of from a peer."""

    station: StationInfo
    alone: bool
    remains: repair.Remains | None = None
    """The old store, if it was damaged."""


@dataclass(frozen=True, slots=True)
class _Replaced:
    """The stations that were known to the stores which backups have replaced."""

    members: list[tuple[str, int]]
    """The id and slot of each current or former member."""
    peers: list[str]
    """The ids of the peers that had not ended."""


def recover(
    directory: Path,
    choices: Recovery,
    wall: int,
    progress: Callable[[str], object],
    confirm: Callable[[], None] = lambda: None,
) -> Recovered:
    """Replace the stopped station in `directory` by a new one, at the time `wall` (UTC microseconds).

    If nothing shows that the station needs replacing, `confirm` is called first, and may raise.

    Raises:
        UsageError, KeyFileError: A choice or the directory cannot be used.
        JoinError: No peer has admitted the new station, or replacing a damaged store is not safe.
        StoreError: The store is damaged and no peer can replace it, or it cannot be judged, or the station is running.
    """
    with repair.lock_for_repair(directory):
        keys.recover(directory)
        _record_withdrawals(directory)
        if (finished := join_files.finish(directory)) is not None:
            if not read_configuration(directory)[2].stations():
                return Recovered(finished.info, alone=True)
            return Recovered(finished.info, False, repair.read_remains(directory, finished.info))
        old, source = read_station(directory).info, join_files.gather_old_store(directory)
        try:
            found = damage.find_damage(source, old)
        except StoreUnusable as error:  # an intact file may be in the wrong place, or the wrong release may be running
            if choices.token is None and not isinstance(error, StoreIdentity):
                raise
            progress(str(error))
            confirm()
            found = error
        if found is not None and not (isinstance(found, StoreDamaged) and _is_unused_copy(source, old, choices)):
            if not damage.is_marked(source):
                damage.remember(source, found)
            return _repair(directory, found, choices, wall, progress)
        registry = ConfigRegistry(old, read_lan(source).entries)
        is_marked = damage.is_marked(source)
        if rollback_reason(source) is None and not join_files.has_begun(directory):
            is_repeated = not is_marked and not choices.alone and choices.id in (None, old.id)
            if is_repeated and registry.stations() and (remains := repair.read_remains(directory, old)) is not None:
                return Recovered(old, False, remains)
            confirm()
        if choices.continues_alone(registry):
            return Recovered(_continue_alone(directory, old, registry, choices, wall), alone=True)
        if is_marked:
            return _repair(directory, None, choices, wall, progress)
        _check_no_slot(choices)
        peers = registry.stations() if choices.token is None else []
        return Recovered(_return_to_group(directory, peers, choices, wall, progress), alone=False)


def _record_withdrawals(directory: Path) -> None:
    """Add those of the stores that backups have replaced to the file, which an earlier release has not kept."""
    for folder in sorted(directory.glob(f"{REPLACED}*")):
        with suppress(StoreError):
            withdrawals.catch_up(directory, read_entries(folder, withdrawals.PREFIXES))


def _is_unused_copy(source: Path, old: StationInfo, choices: Recovery) -> bool:
    """Return whether the store is an old copy of which only the configuration is needed, and that is readable."""
    if rollback_reason(source) is not None:
        with suppress(StoreError):
            return not choices.continues_alone(ConfigRegistry(old, read_lan(source).entries))
    return False


def _check_no_slot(choices: Recovery) -> None:
    if choices.slot is not None:
        raise UsageError("the group assigns the slot; --slot needs --alone")


def _repair(
    directory: Path, found: StoreError | None, choices: Recovery, wall: int, progress: Callable[[str], object]
) -> Recovered:
    """Replace a damaged store from the peers. `found` is None if only the station itself has seen the damage."""
    if choices.alone:
        raise repair.needs_backup(directory, "--alone would continue from it", " --alone")
    _check_no_slot(choices)
    config = read_station(directory)
    if join_files.old_store_folder(directory) == directory:
        token = None if choices.token is None else parse(choices.token)
        sponsors = repair.choose_sponsors(
            directory, config, token, force=choices.force, wall=wall, reach_s=REACH_S, progress=progress
        )
        repair.give_up(directory, config.info, found, sponsors)
    else:  # the new station has been admitted already
        sponsors = read_peers(directory) or []
    has_token = choices.token is not None
    timeout_s = TIMEOUT_S if has_token and not choices.force else REACH_S + CONFIRM_S
    try:
        new = _return_to_group(directory, sponsors, choices, wall, progress, timeout_s=timeout_s)
    except NotAdmitted as error:
        raise repair.unfinished(directory, error, force=choices.force, has_token=has_token) from error
    return Recovered(new, False, repair.read_remains(directory, new))


def _return_to_group(
    directory: Path,
    peers: list[StationInfo],
    choices: Recovery,
    wall: int,
    progress: Callable[[str], object],
    *,
    timeout_s: float = TIMEOUT_S,
) -> StationInfo:
    """Join in the old station's place: at the first of `peers` that admits it, or else with the operator's token."""
    old, fill = read_station(directory), partial(init.fill, directory, wall=wall)
    rejoin = partial(
        join, station=Rejoin(choices.id), fill=fill, wall=wall, progress=progress, timeout_s=timeout_s, is_locked=True
    )
    refusal = None
    for peer in peers:
        try:
            return rejoin(directory, own_token(old.keys, routed(old, peer), wall).secret_text(), reach_s=REACH_S).info
        except SponsorSilent as error:
            progress(str(error))
        except KeyRefused:
            progress(f"{peer.id} and this directory do not know each other's keys")
        except SponsorRefused as error:
            # After an interruption, only the peer that has declared the loss still accepts the old key.
            if error.code not in ("key", "sponsor"):
                raise
            refusal = refusal or error
    if choices.token is not None:
        return rejoin(directory, choices.token).info
    raise refusal or JoinError(
        f"no other station of group {old.info.group} has answered. Start one, then run: mss-station recover "
        f"{quoted(directory)}. If keys or stations have changed since the copy was made, declare {old.info.id} lost at "
        "a running station, run `mss-station invite` there, and add --token. If all other stations are lost for good, "
        "add --alone"
    )


def _continue_alone(
    directory: Path, old: StationInfo, registry: ConfigRegistry, choices: Recovery, wall: int
) -> StationInfo:
    """Build the new station from the copy. The caller holds the directory's lock."""
    replaced = _read_replaced(directory)
    if not choices.alone:
        _check_no_later_peers(directory, registry, replaced.peers)
    known = [(old.id, old.slot), *((record.id, record.slot) for record in registry.members()), *replaced.members]
    highest = max(slot for _, slot in known)
    slot = highest + 1 if choices.slot is None else choices.slot
    if not highest < slot <= SLOT_MAX:
        raise UsageError(f"slot {slot} cannot be used: the slots from {highest + 1} to {SLOT_MAX} are free")
    used = {id for id, _ in known}
    if choices.id in used:
        raise UsageError(f"the id {choices.id} has been used in this group; choose another")
    id = choices.id or old.id
    while id in used:
        id = next_id(id)
    joiner = join_files.prepare_rejoin(directory, id, wall, keep_signing_key=True)
    fill = partial(_fill, directory, directory / joiner.aside, old, wall)
    return join_files.complete(directory, joiner, slot, old.group, fill).info


def _check_no_later_peers(directory: Path, registry: ConfigRegistry, peers: list[str]) -> None:
    """Raise UsageError if the copy does not know all `peers` of the replaced stations. They may still be running."""
    later = sorted({peer for peer in peers if registry.record(peer) is None})
    if later:
        raise UsageError(
            f"the backup is from before {', '.join(later)} joined the group. To return to the group, declare this "
            "station lost at another one, run `mss-station invite` there, and then: mss-station recover "
            f"{quoted(directory)} --token TOKEN. If all other stations are lost for good, use --alone instead"
        )


def _read_replaced(directory: Path) -> _Replaced:
    """Read the folders of the stations that backups have replaced, as far as they are readable."""
    replaced = _Replaced([], [])
    for folder in directory.glob(f"{REPLACED}*"):
        for peer in read_peers(folder) or ():
            replaced.members.append((peer.id, peer.slot))
            replaced.peers.append(peer.id)
        with suppress(KeyFileError, StoreError):
            own = read_station(folder).info
            replaced.members.append((own.id, own.slot))
            registry = read_configuration(folder)[2]
            replaced.members.extend((record.id, record.slot) for record in registry.members())
            replaced.peers.extend(peer.id for peer in registry.stations())
    return replaced


def _fill(directory: Path, source: Path, old: StationInfo, wall: int, new: StationInfo) -> None:
    """Create the new station's store in `directory` from the old one in `source`, which stays unchanged."""
    scratch = directory / SCRATCH
    shutil.rmtree(scratch, ignore_errors=True)
    scratch.mkdir(mode=0o700)
    copy_store(source, scratch)
    has_run = not (rollback_reason(source) or HOLDS_BACKUP).startswith(HOLDS_BACKUP)
    with Store.open(scratch, StationIdentity(old.id, old.slot, old.generation)) as store:
        store.commit(_writes(directory, store, old, new, wall, has_run))
    reassign_store(scratch, StationIdentity(new.id, new.slot, new.generation))
    os.replace(scratch / STORE_NAME, directory / STORE_NAME)
    sync_folder(directory)
    shutil.rmtree(scratch)
    write_peers(directory, [])


def _writes(
    directory: Path, store: Store, old: StationInfo, new: StationInfo, wall: int, has_run: bool
) -> list[StoreWrite]:
    """Return the writes that add the new station, report all others and their mail as lost, and repeat withdrawals."""
    image = store.load()
    entries = image.lan.entries
    records = [
        replace(record, state=schema.LOST, heir=None)
        for record in ConfigRegistry(old, entries).members()
        if record.state not in schema.ENDED
    ]
    writes: list[StoreWrite] = [*restore_writes(image, new.slot, wall, reused=old.slot if has_run else 0)]
    values = withdrawals.missing(directory, entries)
    for record in (*records, wanted_record(directory, new, None)):
        before = entries.get(key := schema.station_key(record.id))
        values[key] = schema.station_value(record, None if before is None else before.value)
    for key, value in values.items():
        before = entries.get(key)
        time = wall if before is None else max(wall, before.version.time + 1)
        writes += init.entry_writes((init.signed_entry(directory, new, key, value, time),), wall)
    unreported = store.load_mail_lost()
    for slot, mail in store.load_mail(old.slot).outgoing.items():
        if mail:
            writes.append(PutMailLost(slot, (*unreported.get(slot, ()), *mail)))
    return writes
