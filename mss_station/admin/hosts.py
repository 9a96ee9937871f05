"""`Admin.hosts`: enrol hosts, replace their keys, revoke them, and erase them."""

from __future__ import annotations

import os
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass, field, replace
from datetime import datetime, timedelta
from pathlib import Path
from typing import TYPE_CHECKING, Final, NoReturn

from roamcast.middleware.errors import Error
from roamcast.mss_station.admin.batch import BatchEnrolment, BatchResult, NewHost, place_in_list
from roamcast.mss_station.admin.client import AdminSession, across_restart, await_catch_up, batches, look_up, session
from roamcast.mss_station.admin.credentials import Issued, Issuer, read_valid_until, refresh_credential
from roamcast.mss_station.admin.entries import Change, as_names, case_warnings, new_group_warnings
from roamcast.mss_station.admin.groups import membership_warnings
from roamcast.mss_station.config import schema
from roamcast.mss_station.config.host_updates import already_enrolled, check_host, no_host, was_revoked
from roamcast.mss_station.config.registry import ConfigRegistry
from roamcast.mss_station.config.schema import HostRecord
from roamcast.mss_station.config.stored import absence_checked, host_keys, read_part
from roamcast.mss_station.config.topic_schema import GROUP_PREFIX
from roamcast.mss_station.errors import NameTaken, NotNow, OutcomeUnknown, SchemaError, UnknownHosts, UsageError
from roamcast.mss_station.requests.answers import PAGE_DEFAULT, check_answer
from roamcast.mss_station.store import read_expired, read_keys_after
from roamcast.mss_station.system.control import Json, ask

if TYPE_CHECKING:
    from roamcast.mss_station.admin.agent_versions import AgentVersion
    from roamcast.mss_station.admin.host_status import HostStatus

PathLike = str | os.PathLike[str]

ABSENCE_MIN: Final = timedelta(days=1)
"""The shortest absence for which hosts can be erased. Somebody who types 6m means months, and not minutes."""


@dataclass(frozen=True, slots=True)
class Host:
    """An enrolled or revoked host."""

    name: str
    number: int
    """The host's permanent number in the group."""
    public_key: str
    """Its CURVE public key, in Z85."""
    slot: int
    """The slot of the station that enrolled it."""
    revoked: bool = False
    erased: bool = False
    """Whether the host was erased. It is then revoked too."""


@dataclass(frozen=True, slots=True)
class Enrolment:
    """A host and its new credential. The `repr` omits the credential."""

    host: Host
    credential: str = field(repr=False)
    """The text of the credential, which `Agent` accepts. It lacks the secret key if the host made its own key."""
    warnings: tuple[str, ...] = ()
    """Remarks on names that differ only in case, host groups that a repeated call has not joined, and a single copy."""
    single_copy: bool = False
    """Whether the group keeps two copies, but no other station has confirmed the change yet."""
    trusted: bool = False
    """Whether `auto_trust` was given and applies, and the host is in the host group `trusted`."""


@dataclass(frozen=True, slots=True)
class Refreshed:
    """A credential file whose stations have been replaced."""

    name: str
    """The host's name."""
    stations: tuple[str, ...]
    """The ids of the stations that the file lists now."""


@dataclass(frozen=True, slots=True)
class Waiting:
    """An absent host for which messages wait."""

    name: str
    direct: bool
    """Whether a direct message is among them, and not only broadcasts or topic messages."""


@dataclass(frozen=True, slots=True)
class ErasedHosts:
    """The result of `Hosts.erase_absent`."""

    names: tuple[str, ...]
    """The sorted names of the hosts that were erased, or would be without `dry_run`."""
    elsewhere: tuple[str, ...]
    """The ids of the other stations that may have such hosts."""
    warnings: tuple[str, ...] = ()
    """The same remarks as those of `Hosts.erase`."""
    single_copy: bool = False
    """Whether the group keeps two copies, but no other station has confirmed the change yet."""


@dataclass(frozen=True, slots=True)
class Removal(Change):
    """The result of `Hosts.revoke` and `Hosts.erase`."""

    skipped: tuple[str, ...] = ()
    """The names that `skip_unknown` has left out."""


class Hosts:
    """The hosts of the group."""

    def __init__(self, path: Path) -> None:
        self._path = path

    def list(self) -> tuple[Host, ...]:
        """Return all hosts, including revoked ones, sorted by number."""
        registry = read_part(self._path, [schema.HOSTS, schema.REVOKED, schema.REPLACED, schema.ERASED])
        hosts = [_host_in(registry, record) for record in (*registry.hosts(), *registry.revoked())]
        return tuple(sorted(hosts, key=lambda host: host.number))

    def get(self, name: str) -> Host:
        """Return an enrolled or revoked host. Raises `NotFound`."""
        return look_up(self._path, lambda: self._get(name))

    def _get(self, name: str) -> Host:
        registry = self._read([name])
        if (record := registry.named(name) or registry.revoked_host(name)) is None:
            raise no_host(name)
        return _host_in(registry, record)

    def page(self, after: str = "", limit: int = 100) -> tuple[Host, ...]:
        """Return the first `limit` hosts whose names sort after `after`. The cost does not depend on the fleet."""
        hosts: list[Host] = []
        while len(hosts) < limit and (keys := read_keys_after(self._path, schema.HOSTS, after, limit - len(hosts))):
            names = [key.removeprefix(schema.HOSTS) for key in keys]
            registry, after = self._read(names), names[-1]
            records = filter(None, (registry.named(name) or registry.revoked_host(name) for name in names))
            hosts += [_host_in(registry, record) for record in records]
        return tuple(hosts)

    def credential(self, name: str) -> str:
        """Return a host's credential with the current stations and relays. It lacks the secret key and any pass.

        Raises:
            NotFound: There is no such host.
            HostRevoked: The host is revoked.
        """
        host = self.get(name)
        if host.revoked:
            raise was_revoked(name)
        return Issuer(self._path).issue(name, host.public_key, host.slot).text()

    def expired(self) -> tuple[str, ...]:
        """Return the sorted names of the hosts for which no messages are kept until they attach again."""
        if not (numbers := read_expired(self._path)):
            return ()
        return tuple(sorted(host.name for host in self.list() if host.number in numbers and not host.revoked))

    def agent_versions(self) -> tuple[AgentVersion, ...]:
        """Return the last known version of the agent of each host that may attach, sorted by name.

        A station learns of a new session within about 5 seconds, wherever the host has attached.
        """
        from roamcast.mss_station.admin.agent_versions import read_agent_versions  # short commands do not need it

        return read_agent_versions(self._path)

    def waiting(self) -> tuple[Waiting, ...]:
        """Return the absent hosts of the whole group for which messages wait, sorted by name.

        A host that was last at this station is listed once it has been away for 2 seconds. Any other host is listed
        once a message has been unacknowledged for 15 seconds.

        Raises:
            ControlError: The station is stopped or does not answer.
            NotNow: The station cannot store or is cut off, so it may lack messages. Ask another.
        """
        found = check_answer(ask(self._path, {"command": "hosts waiting"}))["hosts"]
        return tuple(sorted((Waiting(**host) for host in found), key=lambda host: host.name))

    def status(self, name: str, *, after: str | None = None, limit: int = PAGE_DEFAULT) -> HostStatus:
        """Return where and when a host was last heard, and a page of the messages that wait for it.

        Any running station can tell, also while the host's last one is down.

        Args:
            name: The host's name.
            after: The `next` of the previous page.
            limit: The most messages to list, from 1 to 1,000.

        Raises:
            NotFound: The host is not enrolled.
            HostRevoked: It was revoked or erased.
            UsageError: `after` or `limit` is invalid.
            ControlError: The station is stopped or does not answer.
            NotNow: The station's store is closed. Ask another.
        """
        from roamcast.mss_station.admin.host_status import read_host_status  # no short command needs it

        request = {"command": "hosts status", "host": name, "after": after, "limit": limit}
        return read_host_status(look_up(self._path, lambda: check_answer(ask(self._path, request)))["host"])

    def enrol(
        self,
        name: str,
        *,
        out: PathLike | None = None,
        public_key: str | None = None,
        groups: Iterable[str] = (),
        auto_trust: bool = False,
        valid_until: datetime | str | None = None,
    ) -> Enrolment:
        """Add a host to the group. It has only the rights that are granted to it or to its host groups.

        With `out` or `public_key`, the call can be repeated after any error. With neither, the secret key exists only
        in the result; if that is lost, `rekey` issues another. Calls with the same `public_key` may run at several
        stations at once.

        When the call returns, the linked stations admit the host. Any other station refuses the key until it has caught
        up, and the agent keeps trying; `Admin.sync` waits for all stations. At a running station, the cost does not
        depend on the size of the fleet. At a stopped one, each call loads the store, so prefer `enrol_many` there.

        A new name needs a majority of the stations, or half of them including the lowest slot, so at a stopped station
        with peers, the call waits 15 s for a start. A known name and key can be repeated at any station.

        Args:
            name: Up to 64 letters, digits, `.`, `_` or `-`.
            out: A file for the credential, which is written before the host is enrolled. An existing file is never
                overwritten, and is reused if the same call wrote it.
            public_key: The key of a pair that the device generated (`roamcast.mh_agent.generate_keys`).
            groups: Host groups to add the host to, unless it is already enrolled. They are created if necessary.
            auto_trust: Also add it to the host group `trusted` if the setting `auto-trust` is on, as the command does.
            valid_until: The end of the host's login, as a `datetime` with a time zone or as RFC 3339 text. A host needs
                it exactly if the setting `login-exempt` does not cover it. To renew the login, repeat the call with a
                later time and the same `public_key` or `out`. That changes nothing but the credential's pass.

        Raises:
            NameTaken: A host of this name is enrolled with another key, or was revoked (`HostRevoked`).
            NotNow: Too few stations answer. The message names the missing ones.
            OutcomeUnknown: The host may be enrolled. Repeat the call.
            UsageError: The name or the key is invalid, or the key is taken. `valid_until` is missing, has passed, or
                would not be enforced.
            KeyFileError: `out` cannot be written, or holds something else.
        """
        public_key = public_key and public_key.strip()
        check_host(name, public_key)
        until = read_valid_until(valid_until)
        issuer = Issuer(self._path)
        path = None if out is None else Path(out)
        registry = self._read([name])
        if (known := registry.named(name)) is not None and known.key != public_key:  # a rekey may be on its way
            await_catch_up(self._path)
            registry = self._read([name])
        if registry.is_revoked(name):
            raise was_revoked(name)
        record = registry.named(name)
        slot, current = (issuer.own.slot, None) if record is None else (record.slot, record.key)
        is_repeated = path is not None and path.exists()
        if path is not None and is_repeated:
            issued = issuer.reuse(path, name, public_key, slot, current)
            if record is None:
                issuer.check_reachable(path, issued)
            elif record.key != issued.public:
                raise NameTaken(f"host {name!r} is already enrolled with a different key than the one in {path}")
        elif record is not None and ((path is not None and until is None) or record.key != public_key):
            raise already_enrolled(name)
        else:
            issued = issuer.issue(name, public_key, slot)
        groups = [group.removeprefix(GROUP_PREFIX) for group in as_names(groups)]
        row = {"name": name, "key": issued.public, "groups": groups, "until": until}
        request = {"command": "hosts enrol-many", "hosts": [row], "auto_trust": auto_trust}
        whole, station = self._register(issued, path, is_repeated, request, "be enrolled")
        (answer,) = whole["hosts"]
        warnings = case_warnings("host", name, answer["similar"]) + new_group_warnings([whole])
        is_trusted = bool(whole["default_groups"])
        if not answer["new"]:
            left_out = membership_warnings(self._path, {name: whole["default_groups"]})
            warnings += membership_warnings(self._path, {name: groups})
            warnings += left_out if until is None else ()  # a trusted host's login would no longer expire
            is_trusted = is_trusted and not left_out
        host = _host(HostRecord(**answer["host"]))  # another station's record may have won
        credential = replace(_with_pass(issued, answer, path), last=host.slot).text()
        return Enrolment(host, credential, warnings + station.warnings, station.single_copy, is_trusted)

    def enrol_many(
        self,
        hosts: Iterable[str | NewHost] | PathLike,
        out: PathLike,
        *,
        skip_enrolled: bool = False,
        progress: Callable[[int, int], None] | None = None,
    ) -> BatchResult:
        """Enrol any number of hosts, and write `NAME.toml` for each into the folder `out`.

        All hosts are checked before anything changes. A credential is on disk before its host is enrolled, so after an
        interruption the same call continues. A running station keeps serving its hosts meanwhile.

        Args:
            hosts: Names or `NewHost` objects, or the path of a file that `read_host_list` reads.
            out: The folder, which is created if necessary.
            skip_enrolled: Leave out the hosts that are revoked, or enrolled with a key that `out` does not have. By
                default they are errors.
            progress: Called with the number of hosts done and the total.

        Raises:
            InvalidHosts: Some hosts cannot be enrolled. Nothing has changed.
            NotNow: Too few stations answer, as for `enrol`.
            KeyFileError: The folder cannot be written.
        """
        from roamcast.mss_station.admin.host_list import read_host_list  # short commands do not need it

        rows = read_host_list(hosts) if isinstance(hosts, str | os.PathLike) else hosts
        new = [NewHost(host) if isinstance(host, str) else host for host in rows]
        return BatchEnrolment(self._path, Path(out), skip_enrolled).run(new, progress or (lambda done, total: None))

    def rekey(
        self,
        name: str,
        *,
        out: PathLike | None = None,
        public_key: str | None = None,
        valid_until: datetime | str | None = None,
    ) -> Enrolment:
        """Give a host a new key, for example because its device is lost.

        Each station disconnects the old device when it receives the change, and refuses its key until the group
        forgets the host. The host keeps its name, host groups, permissions, subscriptions and waiting messages.

        Args:
            name: The host's name.
            out: A file for the new credential, as for `enrol`.
            public_key: The key of a pair that the new device generated.
            valid_until: The end of the new device's login, as for `enrol`.

        Raises:
            NotFound: There is no such host.
            HostRevoked: The host is revoked.
            UsageError: The host has left, or the key is invalid or has been used before. `valid_until` is refused as
                by `enrol`.
            KeyFileError: `out` cannot be written, or exists.
        """
        public_key = public_key and public_key.strip()
        check_host(name, public_key)
        until = read_valid_until(valid_until)
        with absence_checked(self._path):
            host = self.get(name)
        if host.revoked:
            raise was_revoked(name)
        issuer = Issuer(self._path)
        path = None if out is None else Path(out)
        is_repeated = path is not None and path.exists()
        if path is not None and is_repeated:
            issued = issuer.reuse(path, name, public_key, host.slot)
            issuer.check_reachable(path, issued)
        else:
            issued = issuer.issue(name, public_key, host.slot)
        if issued.public == host.public_key:  # success would leave the lost device connected
            source = f"{path} already exists and has" if is_repeated else "this is"
            raise SchemaError(
                f"{source} the current key of host {name!r}, so nothing has changed; if an interrupted rekey has "
                "installed that key, it is complete; otherwise use a new file or key"
            )
        request = {"command": "hosts rekey", "name": name, "key": issued.public, "until": until}
        answer, station = self._register(issued, path, is_repeated, request, "have its new key")
        credential = _with_pass(issued, answer, path).text()
        return Enrolment(_host(HostRecord(**answer["host"])), credential, station.warnings, station.single_copy)

    def revoke(self, names: str | Iterable[str | NewHost], *, skip_unknown: bool = False) -> Removal:
        """Revoke one or many hosts permanently, and discard their waiting messages.

        The names cannot be used again, unless the `forget-after` setting frees them.

        Args:
            names: One name, several, or the result of `read_host_list`.
            skip_unknown: Leave out the names that the group does not have. By default they are errors.

        Returns:
            A result whose `single_copy` and `warnings` tell if no other station has the revocation yet.

        Raises:
            NotFound: One of the hosts does not exist. Nothing has changed. For a list, this is `UnknownHosts`.
        """
        return self._end(names, "hosts revoke", "revoked", skip_unknown)

    def erase(self, names: str | Iterable[str | NewHost], *, skip_unknown: bool = False) -> Removal:
        """Revoke one or many hosts, and delete their memberships, presence, retained messages and waiting messages.

        The call can be repeated, and accepts revoked hosts. It returns when the erasure is durable; each station then
        deletes the data by itself. Names, numbers and public keys remain until `forget-after` has passed. The messages
        that other hosts have yet to receive remain too.

        Args:
            names: One name, several, or the result of `read_host_list`.
            skip_unknown: Leave out the names that the group does not have. By default they are errors.

        Returns:
            A result whose `single_copy` and `warnings` tell if no other station has the erasure yet.

        Raises:
            NotFound: One of the hosts does not exist. Nothing has changed. For a list, this is `UnknownHosts`.
        """
        return self._end(names, "hosts erase", "erased", skip_unknown)

    def erase_absent(
        self, absent: timedelta, *, dry_run: bool = False, on_erased: Callable[[str], None] | None = None
    ) -> ErasedHosts:
        """Erase the hosts that were last at this station, and have been absent for at least the given time.

        Only a host's last station knows when it was last connected, so make this call at every station. The time counts
        from the end of the last session, or from a later enrolment, rekey or expiry. Revoked hosts and the members of
        the host group `backend` are left out.

        Args:
            absent: The time, of at least one day.
            dry_run: Only return the names.
            on_erased: Called with each name once its erasure is durable. Hosts are erased in batches, so some can be
                erased before an error, and a repeated call does not return those.

        Raises:
            UsageError: The time is too short.
            NotNow: A station is down or catching up, or this one has started or its clock has jumped within
                `clock-settle`.
        """
        if absent < ABSENCE_MIN:
            raise UsageError(
                f"an absence of {absent} is too short (m means minutes); give at least one day, such as 180d"
            )
        duration = {"absent": absent // timedelta(microseconds=1)}
        with session(self._path, "more hosts may be erased; see `hosts list`, and run the command again") as station:
            found = station.request({"command": "hosts absent", **duration}, _refuse_stopped)
            names = found["names"] if dry_run else []
            for batch in () if dry_run else batches(found["names"]):
                request = {"command": "hosts erase-absent", "names": batch, **duration}
                for name in station.request(request, _refuse_stopped)["names"]:
                    names.append(name)
                    if on_erased is not None:
                        on_erased(name)
        return ErasedHosts(tuple(names), tuple(found["elsewhere"]), station.warnings, station.single_copy)

    def expire(self, names: str | Iterable[str]) -> None:
        """Discard the waiting messages of one or many hosts and end their subscriptions, as `away-max` does.

        The hosts stay enrolled. Each gets a `Discontinuity` when it next attaches, and direct messages to it are
        refused until then. Any running station of the group accepts the call.

        Raises:
            NotFound: One of the hosts does not exist. Nothing has changed.
            NotNow: The station is stopped, joining, or has not reached a peer since its start.
        """
        wanted = [self.get(name).name for name in ([names] if isinstance(names, str) else names)]
        with session(self._path, "the hosts may or may not have expired; see `hosts list`") as station:
            for batch in batches(wanted):
                station.request({"command": "hosts expire", "names": batch}, _refuse_stopped_queues)

    def holders(self, topic: str | None = None) -> tuple[str, ...]:
        """Return the hosts that hold a full queue at this station, as `status` reports them.

        Args:
            topic: The name of a topic, or the wildcard of a family. None selects the queue of the broadcasts.

        Raises:
            NotFound: That queue is not full, or only a station that is down holds it.
            NotNow: The station is stopped.
        """
        with session(self._path, "nothing has changed") as station:
            answer = station.request({"command": "hosts holders", "topic": topic}, _refuse_stopped_queues)
        return tuple(answer["names"])

    def _end(self, names: str | Iterable[str | NewHost], command: str, outcome: str, skip_unknown: bool) -> Removal:
        listed = [names] if isinstance(names, str) else names
        hosts = [NewHost(host) if isinstance(host, str) else host for host in listed]
        skipped: tuple[str, ...] = ()
        if skip_unknown or not isinstance(names, str):  # the station stops at the first unknown name of a request
            try:
                with absence_checked(self._path):
                    look_up(self._path, lambda: self._check_known(hosts, outcome))
            except UnknownHosts as error:
                if not skip_unknown:
                    raise
                skipped = error.names
        unknown = set(skipped)
        wanted = [host.name for host in hosts if host.name not in unknown]
        subject = f"host {wanted[0]}" if len(wanted) == 1 else "the hosts"
        doubt = f"{subject} may or may not be {outcome}; run the same command again"
        with absence_checked(self._path), session(self._path, doubt) as station:
            for batch in batches(wanted):
                station.request({"command": command, "names": batch})
        return Removal(warnings=station.warnings, single_copy=station.single_copy, skipped=skipped)

    def _check_known(self, hosts: Sequence[NewHost], outcome: str) -> None:
        registry = self._read(host.name for host in hosts)
        unknown = {
            index: host
            for index, host in enumerate(hosts)
            if registry.named(host.name) is None and not registry.is_revoked(host.name)
        }
        if unknown:
            lines = [f"{place_in_list(host, index)}: there is no host {host.name!r}" for index, host in unknown.items()]
            headline = (
                f"no host was {outcome}, and nothing has changed; correct the list, or leave out these names with "
                "--skip-unknown:"
            )
            names = dict.fromkeys(host.name for host in unknown.values())
            raise UnknownHosts("\n  ".join([headline, *lines]), tuple(names))

    def refresh(self, file: PathLike) -> Refreshed:
        """Write the current stations into a credential file. The host keeps its key.

        Raises:
            KeyFileError: The file cannot be read or written, or is not the credential of a current host.
        """
        issued = refresh_credential(self._path, Path(file))
        return Refreshed(issued.name, tuple(station.id for station in issued.stations))

    def _read(self, names: Iterable[str]) -> ConfigRegistry:
        return read_part(self._path, host_keys(names))

    def _register(
        self, issued: Issued, path: Path | None, is_repeated: bool, request: Json, outcome: str
    ) -> tuple[Json, AdminSession]:
        """Write the credential, then send the request that makes its key valid.

        In this order a crash cannot lose the key. A new file is removed if the station refuses.
        """
        if path is not None and not is_repeated:
            issued.write(path)
        remedy = "if so, `mss-station hosts rekey` issues another credential"
        if path is not None:
            remedy = f"its key is in {path}: run the same command again"

        def send() -> tuple[Json, AdminSession]:
            with session(self._path, f"host {issued.name} may or may not {outcome}; {remedy}") as station:
                return station.request(request), station

        try:
            return across_restart(self._path, send)
        except OutcomeUnknown:
            raise
        except Error:
            if path is not None and not is_repeated:
                path.unlink(missing_ok=True)
            raise


def _with_pass(issued: Issued, answer: Json, path: Path | None) -> Issued:
    """Return the credential with the pass of the station's answer, if there is one, and write that into its file."""
    if answer["pass"]:
        issued = replace(issued, login=answer["pass"])
        if path is not None:
            issued.rewrite(path)
    return issued


def _refuse_stopped() -> NoReturn:
    raise NotNow("a stopped station cannot know which hosts are absent; start it")


def _refuse_stopped_queues() -> NoReturn:
    raise NotNow("only a running station can free a queue; start this one, or use another")


def _host(record: HostRecord, *, revoked: bool = False, erased: bool = False) -> Host:
    return Host(record.name, record.number, record.key, record.slot, revoked, erased)


def _host_in(registry: ConfigRegistry, record: HostRecord) -> Host:
    return _host(record, revoked=registry.is_revoked(record.name), erased=record.name in registry.erased)
