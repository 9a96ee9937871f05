"""The steps by which `mss-station up` makes a station of a directory. Each can be killed and repeated."""

from __future__ import annotations

import json
import logging
import re
import secrets
import shutil
import stat
import time
from collections.abc import Callable, Mapping
from contextlib import suppress
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path
from typing import Final

from roamcast.middleware.errors import Error
from roamcast.middleware.model.view import View
from roamcast.middleware.model.writes import DurableState
from roamcast.mss_station.config import schema
from roamcast.mss_station.config.own_record import check_membership
from roamcast.mss_station.config.profiles import Profile
from roamcast.mss_station.config.replacements import id_stem, next_id
from roamcast.mss_station.config.stored import read_part
from roamcast.mss_station.errors import DirectoryInUse, StationRetired, StoreError, StoreUnusable, UsageError
from roamcast.mss_station.setup import damage, init, join_files
from roamcast.mss_station.setup.directory_state import (
    FOUNDED_FOLDER,
    WAITING_FILE,
    DirectoryState,
    announce,
    has_foreign_store,
)
from roamcast.mss_station.setup.founding import DRAFT_FOLDER, finish_founding, found
from roamcast.mss_station.setup.join import JoinError, KeyRefused, NewStation, join
from roamcast.mss_station.setup.peer_apis import NoAnswer, PeerApis
from roamcast.mss_station.setup.restore import STAGING
from roamcast.mss_station.setup.startup_rules import Decision, Found, JoinAs, Wait, decide
from roamcast.mss_station.store import STORE_NAME
from roamcast.mss_station.store.failures import translate_errors
from roamcast.mss_station.store.group import load_group
from roamcast.mss_station.store.opening import reading
from roamcast.mss_station.system.clock import Clock
from roamcast.mss_station.system.datadir import DirectoryLock
from roamcast.mss_station.system.files import (
    CURVE_FILE,
    SIGNING_FILE,
    STATION_FILE,
    StationConfig,
    StationInfo,
    read_station,
    replace_file,
)
from roamcast.mss_station.system.markers import JOINING_FILE, damage_advice, rollback_reason
from roamcast.transport.text_files import decode_text
from roamcast.transport.wire.invitation import TokenError, parse

INVITATION_FILE: Final = "invitation"
PAUSE_S: Final = 1.0
REACH_S: Final = 15.0
JOIN_S: Final = 120.0
"""After these times, a join that has not reached its sponsor, or is not admitted, asks the peers again."""

_log = logging.getLogger("roamcast.station")


@dataclass(frozen=True, slots=True)
class StationPlan:
    """The operator's description of a station and its group."""

    station: NewStation
    group: str
    peers: tuple[str, ...]
    """The sorted URLs of the APIs of all stations, including this one."""
    settings: Mapping[str, str]
    """The settings of a new group."""
    may_found: bool
    profile: Profile | None = None
    """The profile of a new group."""


class Startup:
    """The preparation of `directory`.

    Args:
        connect: Returns a client. It is not called for a member, which therefore starts without its token.
        report: Shows what the station is waiting for.
    """

    def __init__(
        self, directory: Path, plan: StationPlan, connect: Callable[[], PeerApis], report: Callable[[str], None]
    ) -> None:
        self._directory = directory
        self._plan = plan
        self._connect = connect
        self._report = report
        self._own = DirectoryState("empty", plan.station.id, plan.group, plan.peers, secrets.token_hex(8))
        self._announced: DirectoryState | None = None
        self._damaged_stamp: list[int] | None = None

    def run(self) -> None:
        """Return when the directory holds the planned station, however long that takes.

        Raises:
            UsageError, KeyFileError: The plan or a file is invalid, or the directory holds another station.
            StoreError: The directory is damaged or cannot be written.
        """
        self._directory.mkdir(mode=0o700, parents=True, exist_ok=True)
        has_waited = False
        while True:
            try:
                if (reason := self._step()) is None:
                    if has_waited:  # the command that has filled the directory may still hold it
                        DirectoryLock(self._directory).release()
                    break
            except (DirectoryInUse, JoinError, NoAnswer) as error:
                reason = str(error)
            self._report(reason)
            time.sleep(PAUSE_S)
            has_waited = True
        for name in (WAITING_FILE, INVITATION_FILE):
            (self._directory / name).unlink(missing_ok=True)
        shutil.rmtree(self._directory / DRAFT_FOLDER, ignore_errors=True)
        self._apply_plan()

    def _step(self) -> str | None:
        """Return None once the directory is a member's, or else what to wait for."""
        directory = self._directory
        if (directory / FOUNDED_FOLDER).exists():
            with DirectoryLock(directory):
                finish_founding(directory)
        has_store = has_foreign_store(directory)  # in this order, the reverse of that in which `restore` writes
        has_station = (directory / STATION_FILE).exists()
        if (reason := rollback_reason(directory)) is not None:
            return f"{directory} is marked as rolled back: {reason}"
        if has_station:
            return self._finish_join() or self._await_repair() or self._await_removal()
        if has_store:
            raise StoreUnusable(f"{directory} has a store but no {STATION_FILE}; put that back, or empty the directory")
        self._check_place()
        self._announce(self._own)
        apis = self._connect()
        decision = self._decide(apis)
        if decision == Found():  # answers come one by one, and a peer may have joined after its first
            decision = self._decide(apis)
        if isinstance(decision, Wait):
            return decision.reason
        if isinstance(decision, JoinAs):
            self._join(apis, decision)
        else:
            self._found()
        return self._step()

    def _check_place(self) -> None:
        """Raise UsageError if the station is one level up or down. A wrong mount makes all volumes look empty."""
        directory = self._directory
        for file in (directory.absolute().parent / STATION_FILE, *directory.glob(f"*/{STATION_FILE}")):
            if file.parent.name in (DRAFT_FOLDER, STAGING):
                continue
            try:
                info = read_station(file.parent).info
            except Error, OSError:
                continue
            if (id_stem(info.id), info.group) == (self._own.id, self._own.group):
                (directory / WAITING_FILE).unlink(missing_ok=True)
                raise UsageError(
                    f"{directory} is not the directory of {self._own.id}: its station is in {file.parent}; "
                    "correct the mount or DIR, or move an obsolete copy away"
                )

    def _finish_join(self) -> str | None:
        if join_files.has_begun(self._directory):
            with DirectoryLock(self._directory):
                if join_files.finish(self._directory) is None:
                    return "the directory has an unfinished `restore`, `recover` or `join --rejoin`; run that again"
        return None

    def _await_repair(self) -> str | None:
        """Return advice if the station has stopped as damaged. Its container stays up, so `recover` can run in it."""
        directory = self._directory
        if not damage.is_marked(directory):
            return None
        if (stamp := _store_stamp(directory)) != self._damaged_stamp:  # the check reads the whole store
            with DirectoryLock(directory):
                if damage.find_damage(directory, self._read_own_station().info) is None:
                    return None
            self._damaged_stamp = stamp
        return damage_advice(directory)

    def _await_removal(self) -> str | None:
        """Return advice if the station is retired or lost. If it exited, its container would restart for ever."""
        info = self._read_own_station().info
        if not has_ended(self._directory, info):
            return None
        return (
            f"{info.id} is no longer a member of group {info.group}. To shrink the group, remove this container. To "
            f"join again as {next_id(info.id)}, start it with an empty volume. Keep this volume until "
            "`mss-station stations list` at another station shows the removal as final"
        )

    def _announce(self, state: DirectoryState) -> None:
        if state != self._announced:
            announce(self._directory, state)
            self._announced = state

    def _decide(self, apis: PeerApis) -> Decision:
        answers: dict[str, DirectoryState | str] = {}
        for url in self._plan.peers:
            try:
                answers[url] = apis.state(url)
            except NoAnswer as error:
                answers[url] = str(error)
        generation = join_files.begun_generation(self._directory)
        return decide(self._own, generation, answers, may_found=self._plan.may_found)

    def _found(self) -> None:
        plan = self._plan
        self._forget_join(keep_keys=False)
        with DirectoryLock(self._directory):
            if not (self._directory / STATION_FILE).exists():
                found(
                    self._directory,
                    plan.station,
                    plan.group,
                    plan.settings,
                    Clock().wall(),
                    plan.profile,
                )
                _log.info("founded: every peer is empty, so %s founds group %s", self._own.id, plan.group)

    def _join(self, apis: PeerApis, decision: JoinAs) -> None:
        directory, wall = self._directory, Clock().wall()
        if decision.needs_new_keys:
            self._forget_join(keep_keys=False)
        token = self._invitation(apis, decision)
        station, fill = replace(self._plan.station, id=decision.id), partial(init.fill, directory, wall=wall)
        self._announce(replace(self._own, state="joining"))
        try:
            info = join(
                directory,
                token,
                station,
                fill=fill,
                wall=wall,
                progress=self._report,
                timeout_s=JOIN_S,
                reach_s=REACH_S,
            ).info
        except (KeyRefused, TokenError) as error:
            self._forget_join(keep_keys=True)
            raise JoinError(f"the invitation no longer works, so this station asks for another ({error})") from None
        _log.info("joined: %s is in slot %d of group %s", info.id, info.slot, info.group)

    def _invitation(self, apis: PeerApis, decision: JoinAs) -> str:
        """Return the saved invitation while its sponsor is a member, or else save a new one. Raises NoAnswer."""
        file = self._directory / INVITATION_FILE
        if file.exists():
            if parse(token := file.read_text()).sponsor in decision.members:
                return token
            self._forget_join(keep_keys=True)
        failures = []
        for url in decision.sponsors:
            try:
                parse(token := apis.invite(url))
            except (NoAnswer, TokenError) as error:
                failures.append(str(error))
            else:
                replace_file(file, token, 0o600)
                return token
        raise NoAnswer(f"no station gives an invitation: {'; '.join(failures)}")

    def _forget_join(self, *, keep_keys: bool) -> None:
        """Discard the invitation and the store of an unfinished join. Without station.toml, it has never run."""
        directory = self._directory
        with DirectoryLock(directory):
            if join_files.has_begun(directory) and not (directory / STATION_FILE).exists():
                keys = () if keep_keys else (CURVE_FILE, SIGNING_FILE, JOINING_FILE)
                for name in (*join_files.STORE_FILES, *keys):
                    (directory / name).unlink(missing_ok=True)
            (directory / INVITATION_FILE).unlink(missing_ok=True)

    def _read_own_station(self) -> StationConfig:
        """Return the content of station.toml. Raises UsageError if it is another station's."""
        config, station = read_station(self._directory), self._plan.station
        info = config.info
        if (id_stem(info.id), info.group) != (station.id, self._plan.group):
            raise UsageError(
                f"{self._directory} holds station {info.id} of group {info.group}, not {station.id} of group "
                f"{self._plan.group}; mount the right volume, or correct --id and --group"
            )
        return config

    def _apply_plan(self) -> None:
        """Write changed addresses into station.toml."""
        config, station = self._read_own_station(), self._plan.station
        info = config.info
        present = {"hosts": info.hosts, "stations": info.stations}
        present |= {"bind-hosts": config.bind_hosts, "bind-stations": config.bind_stations}
        wanted = {"hosts": station.hosts, "stations": station.stations, **station.binds}
        if all(present[key] == value for key, value in wanted.items()):
            return
        file = self._directory / STATION_FILE
        text = decode_text(file.read_bytes())
        for key, value in wanted.items():
            line = f"{key} = {json.dumps(value)}"
            text, count = re.subn(join_files.OWN_LINE.format(key), line, text, count=1)
            text = text if count else f"{line}\n{text}"
        replace_file(file, text, stat.S_IMODE(file.stat().st_mode))
        _log.info("addresses_changed: %s", ", ".join(f"{key} {value}" for key, value in wanted.items()))


def _store_stamp(directory: Path) -> list[int]:
    """Return values that change when the store's files are replaced or written, but not when they are read."""
    stamp = []
    with suppress(OSError):
        database = (directory / STORE_NAME).stat()
        stamp += [database.st_ino, database.st_size, database.st_ctime_ns]
        if (log := (directory / f"{STORE_NAME}-wal").stat()).st_size:
            stamp += [log.st_ino, log.st_size, log.st_mtime_ns]
    return stamp


def has_ended(directory: Path, own: StationInfo) -> bool:
    """Return whether the station would refuse to start because it is no member."""
    store = directory / STORE_NAME
    try:
        record = read_part(directory, [schema.station_key(own.id)]).own_record()
        check_membership(own, record, translate_errors(store, lambda: _read_view(store)))
    except StationRetired:
        return True
    except StoreError:
        pass  # the station migrates such a store, or reports its fault
    return False


def _read_view(store: Path) -> View | None:
    state = DurableState()
    with reading(store) as connection:
        load_group(connection, state)
    return state.view
