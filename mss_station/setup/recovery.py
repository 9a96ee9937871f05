"""Making a new station of a directory whose store is an old copy. See docs/internals/restore.md.

The old station may have assigned message ids that the copy lacks, so it never runs again. In a group, the new station
joins in its place and fetches the current state from a peer. Alone, it continues from the copy. Both ways use the files
of `join --rejoin`, so they resume after a crash.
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
from roamcast.middleware.model.settings import SECOND
from roamcast.mss_station.config import keys, schema
from roamcast.mss_station.config.own_record import wanted_record
from roamcast.mss_station.config.registry import ConfigRegistry
from roamcast.mss_station.config.stored import read_configuration
from roamcast.mss_station.errors import StoreError, UsageError
from roamcast.mss_station.setup import init, join_files
from roamcast.mss_station.setup.join import JoinError, KeyRefused, Rejoin, SponsorSilent, join
from roamcast.mss_station.store import STORE_NAME, PutMailLost, StationIdentity, Store, StoreWrite, read_lan
from roamcast.mss_station.store.copying import copy_store, reassign_store
from roamcast.mss_station.system.datadir import DirectoryLock
from roamcast.mss_station.system.files import CURVE_FILE, StationInfo, read_station
from roamcast.transport.durable_files import sync_folder
from roamcast.transport.errors import KeyFileError
from roamcast.transport.identity.credential import read_keys
from roamcast.transport.identity.endpoints import advertised
from roamcast.transport.identity.toml_files import read_table
from roamcast.transport.limits import SLOT_MAX
from roamcast.transport.wire.invitation import Token

REPLACED: Final = "replaced-"
"""The prefix of the subdirectories for the files that a backup has replaced."""
SCRATCH: Final = "recovering"
REACH_S: Final = 10.0
"""The time after which the next peer is tried."""
TOKEN_VALID_S: Final = 3_600


@dataclass(frozen=True, slots=True)
class Recovery:
    """The operator's choices.

    Attributes:
        alone: Whether all other stations are lost, so that the copy continues without them.
        token: An invitation, for a station whose old key the group no longer accepts.
        id: The new station's id, or None to derive it from the old one.
        slot: The new station's slot if it continues alone, or None for the next one.
    """

    alone: bool = False
    token: str | None = None
    id: str | None = None
    slot: int | None = None


@dataclass(frozen=True, slots=True)
class Recovered:
    """The new station, and whether it continues from the copy instead of from a peer."""

    station: StationInfo
    alone: bool


@dataclass(frozen=True, slots=True)
class _Replaced:
    """The stations that were known to the stores which backups have replaced."""

    members: list[tuple[str, int]]
    """The id and slot of each current or former member."""
    peers: list[str]
    """The ids of the peers that had not ended."""


def recover(directory: Path, choices: Recovery, wall: int, progress: Callable[[str], object]) -> Recovered:
    """Replace the stopped station in `directory` by a new one, at the time `wall` (UTC microseconds).

    Raises:
        UsageError, KeyFileError: A choice or the directory cannot be used.
        JoinError: No peer has admitted the new station.
        StoreError: The store cannot be used, or the station is running.
    """
    with DirectoryLock(directory):
        keys.recover(directory)
        if (finished := join_files.finish(directory)) is not None:
            return Recovered(finished.info, not read_configuration(directory)[2].stations())
        old = read_station(directory).info
        peers: list[StationInfo] = []
        if choices.token is None:
            registry = ConfigRegistry(old, read_lan(join_files.old_store_folder(directory)).entries)
            peers = registry.stations()
            if choices.alone or not peers:
                return Recovered(_continue_alone(directory, old, registry, choices, wall), alone=True)
    return Recovered(_return_to_group(directory, old, peers, choices, wall, progress), alone=False)


def _return_to_group(
    directory: Path,
    old: StationInfo,
    peers: list[StationInfo],
    choices: Recovery,
    wall: int,
    progress: Callable[[str], object],
) -> StationInfo:
    """Join in the old station's place: with the operator's token, or else at the first of `peers` that answers."""
    if choices.slot is not None:
        raise UsageError("the group assigns the slot; --slot needs --alone")
    rejoin = partial(
        join, station=Rejoin(choices.id), fill=partial(init.fill, directory, wall=wall), wall=wall, progress=progress
    )
    if choices.token is not None:
        return rejoin(directory, choices.token).info
    for peer in peers:
        try:
            return rejoin(directory, _own_token(directory, peer, wall).secret_text(), reach_s=REACH_S).info
        except SponsorSilent as error:
            progress(str(error))
        except KeyRefused:
            progress(f"{peer.id} and this directory do not know each other's keys")
    raise JoinError(
        f"no other station of group {old.group} has answered. Start one, then run: mss-station recover {directory}. If "
        f"keys or stations have changed since the copy was made, declare {old.id} lost at a running station, run "
        "`mss-station invite` there, and add --token. If all other stations are lost for good, add --alone"
    )


def _own_token(directory: Path, peer: StationInfo, wall: int) -> Token:
    """Return a token with the old station's link key. A peer accepts it as a request to replace that station."""
    own_keys = read_keys(read_table(directory / CURVE_FILE, private=True))
    expires_s = wall // SECOND + TOKEN_VALID_S
    endpoint = advertised(peer.stations)
    return Token(
        group=peer.group,
        sponsor=peer.id,
        slot=peer.slot,
        endpoint=endpoint,
        key=peer.key,
        signing_key=peer.signing_key,
        keys=own_keys,
        expires_s=expires_s,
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
        id = join_files.next_id(id)
    joiner = join_files.prepare_rejoin(directory, id, wall, keep_signing_key=True)
    fill = partial(_fill, directory, directory / joiner.aside, old, wall)
    return join_files.complete(directory, joiner, slot, old.group, fill).info


def _check_no_later_peers(directory: Path, registry: ConfigRegistry, peers: list[str]) -> None:
    """Raise UsageError if the copy does not know all `peers` of the replaced stations. They may still be running."""
    later = sorted({peer for peer in peers if registry.record(peer) is None})
    if later:
        raise UsageError(
            f"the backup is from before {', '.join(later)} joined the group. To return to the group, declare this "
            f"station lost at another one, run `mss-station invite` there, and then: mss-station recover {directory} "
            "--token TOKEN. If all other stations are lost for good, use --alone instead"
        )


def _read_replaced(directory: Path) -> _Replaced:
    """Read the folders of the stations that backups have replaced, as far as they are readable."""
    replaced = _Replaced([], [])
    for folder in directory.glob(f"{REPLACED}*"):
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
    with Store.open(scratch, StationIdentity(old.id, old.slot, old.generation)) as store:
        store.commit(_writes(directory, store, old, new, wall))
    reassign_store(scratch, StationIdentity(new.id, new.slot, new.generation))
    os.replace(scratch / STORE_NAME, directory / STORE_NAME)
    sync_folder(directory)
    shutil.rmtree(scratch)


def _writes(directory: Path, store: Store, old: StationInfo, new: StationInfo, wall: int) -> list[StoreWrite]:
    """Return the writes that add the new station, declare all others lost, and report their station mail as lost."""
    image = store.load()
    entries = image.lan.entries
    records = [
        replace(record, state=schema.LOST, heir=None)
        for record in ConfigRegistry(old, entries).members()
        if record.state not in schema.ENDED
    ]
    writes: list[StoreWrite] = [*restore_writes(image, new.slot, wall)]
    for record in (*records, wanted_record(directory, new, None)):
        key = schema.station_key(record.id)
        before = entries.get(key)
        value = schema.station_value(record, None if before is None else before.value)
        time = wall if before is None else max(wall, before.version.time + 1)
        writes += init.entry_writes((init.signed_entry(directory, new, key, value, time),), wall)
    unreported = store.load_mail_lost()
    for slot, mail in store.load_mail(old.slot).outgoing.items():
        if mail:
            writes.append(PutMailLost(slot, (*unreported.get(slot, ()), *mail)))
    return writes
