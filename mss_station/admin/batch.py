"""The enrolment of many hosts: check them all, then write credentials and enrol their hosts batch by batch."""

from __future__ import annotations

import time
from collections.abc import Callable, Generator, Iterable, Sequence
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import closing
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from roamcast.mss_station.admin.client import AdminSession, batches, session
from roamcast.mss_station.admin.credential_folder import credential_path, credential_writer, file_names
from roamcast.mss_station.admin.credentials import Issued, Issuer
from roamcast.mss_station.admin.entries import as_names, case_warnings, new_group_warnings
from roamcast.mss_station.admin.groups import membership_warnings
from roamcast.mss_station.config.host_updates import check_host
from roamcast.mss_station.config.registry import ConfigRegistry
from roamcast.mss_station.config.schema import setting_key
from roamcast.mss_station.config.settings import LOGIN_EXEMPT
from roamcast.mss_station.config.stored import host_keys, read_part
from roamcast.mss_station.config.topic_schema import EVERYBODY, GROUP_PREFIX, check_group
from roamcast.mss_station.errors import InvalidHosts, NotNow, SchemaError
from roamcast.mss_station.system.control import Json
from roamcast.transport.errors import KeyFileError

RETRY_FOR_S: Final = 20.0
"""The time for which a batch is offered again to a station that takes no hosts at present."""
RETRY_S: Final = 0.1
CHECKS_PER_REQUEST: Final = 200


@dataclass(frozen=True, slots=True)
class NewHost:
    """A host to enrol."""

    name: str
    public_key: str | None = None
    """The key of a pair that the device generated; None to generate a pair now."""
    groups: Sequence[str] = ()
    """Host groups to add the host to, unless it is already enrolled. They are created if necessary."""
    line: int | None = None
    """The host's line in a file, for error messages."""


@dataclass(frozen=True, slots=True)
class BatchResult:
    """The names of the hosts that `enrol_many` was given, by outcome."""

    enrolled: tuple[str, ...]
    """The hosts that this call has enrolled."""
    already_enrolled: tuple[str, ...]
    """The hosts that were enrolled before, and whose credentials are in the folder."""
    skipped: tuple[str, ...]
    """The hosts that `skip_enrolled` has left out."""
    warnings: tuple[str, ...]
    """Remarks on names that differ only in case, hosts that are not in their host groups, and a single copy."""
    single_copy: bool = False
    """Whether the group keeps two copies, but no other station has confirmed the enrolments yet."""


@dataclass(frozen=True, slots=True)
class _Row:
    host: NewHost
    slot: int
    key: str | None
    """The public key; None if it has yet to be generated."""
    has_file: bool


class _Taken(SchemaError):
    """The name belongs to a revoked host, or to one with another key."""


class BatchEnrolment:
    """One run of `Hosts.enrol_many` at the station in `path`."""

    def __init__(self, path: Path, folder: Path, skip_enrolled: bool) -> None:
        self._path = path
        self._folder = folder
        self._skip_enrolled = skip_enrolled
        self._issuer = Issuer(path)
        self._files = file_names(folder)
        self._files_by_lower = {name.lower(): name for name in self._files}
        self._names: dict[str, str] = {}
        """A description of the host that has each lower-case name."""
        self._keys: dict[str, str] = {}
        """A description of the host that has each public key."""
        self._problems: dict[int, str] = {}
        """By index in the list."""
        self._skipped: list[str] = []
        self._groups_of_enrolled: dict[str, list[str]] = {}
        """The groups that the list names for each host that was enrolled before."""

    def run(self, hosts: Sequence[NewHost], progress: Callable[[int, int], None]) -> BatchResult:
        """Check and enrol the hosts."""
        rows = self._check_locally(hosts)
        answers: list[Json] = []
        replies: list[Json] = []
        if_unanswered = f"some hosts may be enrolled; their keys are in {self._folder}: run the same command again"
        with session(self._path, if_unanswered) as station:
            self._check_keys(station, rows)
            if self._problems:
                raise InvalidHosts([text for _, text in sorted(self._problems.items())])
            progress(0, len(rows))
            with closing(self._prepared(list(rows.values()))) as prepared:
                for batch in prepared:
                    replies.append(_request_with_retries(station, {"command": "hosts enrol-many", "hosts": batch}))
                    answers += replies[-1]["hosts"]
                    progress(len(answers), len(rows))
        new = {answer["host"]["name"]: answer["similar"] for answer in answers if answer["new"]}
        similar_names = [text for name, similar in new.items() for text in case_warnings("host", name, similar)]
        return BatchResult(
            tuple(new),
            tuple(answer["host"]["name"] for answer in answers if not answer["new"]),
            tuple(self._skipped),
            (
                *similar_names,
                *new_group_warnings(replies),
                *membership_warnings(self._path, self._groups_of_enrolled),
                *station.warnings,
            ),
            station.single_copy,
        )

    # ---- checks ----

    def _check_locally(self, hosts: Sequence[NewHost]) -> dict[int, _Row]:
        registry = read_part(self._path, host_keys(host.name for host in hosts if host.name.isascii()))
        rows = {}
        for index, host in enumerate(hosts):
            place = place_in_list(host, index)
            try:
                self._check_form(host, place)
                if registry.named(host.name) is not None:
                    self._groups_of_enrolled[host.name] = _groups(host.groups)
                rows[index] = row = self._plan(host, registry)
                if row.key is not None and self._keys.setdefault(row.key, place) != place:
                    raise SchemaError(f"host {host.name!r} has the same key as {self._keys[row.key]}")
            except (KeyFileError, SchemaError) as error:
                if isinstance(error, _Taken) and self._skip_enrolled:
                    self._skipped.append(host.name)
                else:
                    self._problems[index] = f"{place}: {error}"
        return rows

    def _check_form(self, host: NewHost, place: str) -> None:
        check_host(host.name, host.public_key)
        for group in _groups(host.groups):
            check_group(group)
        own = f"{host.name!r} in {place}"
        first = self._names.setdefault(host.name.lower(), own)
        if first != own and first.startswith(repr(host.name)):
            raise SchemaError(f"the name repeats {first}")
        if first != own:
            raise _case_conflict(host.name, first)

    def _plan(self, host: NewHost, registry: ConfigRegistry) -> _Row:
        name = host.name
        if registry.is_revoked(name):
            raise _Taken(f"host {name!r} was revoked; use a new name, or --skip-enrolled")
        record = registry.named(name)
        slot = self._issuer.own.slot if record is None else record.slot
        path = credential_path(self._folder, name)
        has_file = path.name in self._files
        key = host.public_key
        if has_file:
            found = self._issuer.reuse(path, name, key, slot, None if record is None else record.key)
            key = found.public
            if record is None:
                self._issuer.check_reachable(path, found)
        if record is not None and record.key != key:
            raise _Taken(
                f"host {name!r} is already enrolled, with a key that is not in {self._folder}; use --skip-enrolled to "
                "leave it as it is, or `mss-station hosts rekey` for a new credential"
            )
        if not has_file and (other := self._files_by_lower.get(path.name.lower())) is not None:
            raise _case_conflict(name, f"the file {other!r} in {self._folder}")
        return _Row(host, slot, key, has_file)

    def _check_keys(self, station: AdminSession, rows: dict[int, _Row]) -> None:
        """Ask the station whether the keys that exist already are free, and whether the hosts need `valid_until`."""
        has_logins = read_part(self._path, [setting_key(LOGIN_EXEMPT)]).host_lists[LOGIN_EXEMPT] != (EVERYBODY,)
        known = [(index, row) for index, row in rows.items() if (row.key or has_logins) and index not in self._problems]
        for start in range(0, len(known), CHECKS_PER_REQUEST):
            batch = known[start : start + CHECKS_PER_REQUEST]
            hosts = [{"name": row.host.name, "key": row.key, "groups": _groups(row.host.groups)} for _, row in batch]
            problems = _request_with_retries(station, {"command": "hosts check", "hosts": hosts})["problems"]
            for index, row in batch:
                if row.host.name in problems:
                    self._problems[index] = f"{place_in_list(row.host, index)}: {problems[row.host.name]}"

    # ---- enrolment ----

    def _prepared(self, rows: Sequence[_Row]) -> Generator[list[Json]]:
        """Yield the batches whose credentials are durable. The next one is written while the station handles one."""
        with credential_writer(self._folder) as write, ThreadPoolExecutor(1) as thread:
            ahead: Future[list[Json]] | None = None
            for batch in batches(rows):
                ready = None if ahead is None else ahead.result()
                ahead = thread.submit(self._prepare, write, batch)
                if ready is not None:
                    yield ready
            if ahead is not None:
                yield ahead.result()

    def _prepare(self, write: Callable[[Sequence[Issued]], None], batch: Sequence[_Row]) -> list[Json]:
        issued = [self._issuer.issue(row.host.name, row.key, row.slot) for row in batch if not row.has_file]
        write(issued)
        keys = {credential.name: credential.public for credential in issued}
        return [
            {"name": row.host.name, "key": row.key or keys[row.host.name], "groups": _groups(row.host.groups)}
            for row in batch
        ]


def _request_with_retries(station: AdminSession, request: Json) -> Json:
    """Send a request, and repeat it for `RETRY_FOR_S` while a running station takes no hosts."""
    end = time.monotonic() + RETRY_FOR_S
    while True:
        try:
            return station.request(request)
        except NotNow as error:
            if station.is_stopped or time.monotonic() > end:
                raise NotNow(f"{error}. To continue this list, repeat the command at this station") from None
        time.sleep(RETRY_S)


def _groups(names: Iterable[str]) -> list[str]:
    return [name.removeprefix(GROUP_PREFIX) for name in as_names(names)]


def place_in_list(host: NewHost, index: int) -> str:
    """Return a host's line in its file, or else its position in the list."""
    return f"item {index + 1}" if host.line is None else f"line {host.line}"


def _case_conflict(name: str, other: str) -> SchemaError:
    return SchemaError(
        f"{name!r} differs only in case from {other}, so their files would be one on many file systems; rename it, or "
        "enrol it separately"
    )
