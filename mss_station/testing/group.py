"""`LocalGroup`: stations on the loopback interface, their hosts, and the links between them."""

from __future__ import annotations

import atexit
import itertools
import os
import signal
import tempfile
from collections.abc import Iterable, Mapping, Sequence
from contextlib import ExitStack, closing, suppress
from datetime import timedelta
from pathlib import Path
from typing import Any, Final, Self

from roamcast.mh_agent import Agent, AgentClosed
from roamcast.middleware.model.config_records import Version
from roamcast.mss_station.admin.api import Admin
from roamcast.mss_station.admin.credentials import relays_text
from roamcast.mss_station.admin.entries import as_names
from roamcast.mss_station.config.agent_versions import LOWEST_AGENT_VERSION
from roamcast.mss_station.config.profiles import Profile
from roamcast.mss_station.config.schema import LOGS
from roamcast.mss_station.config.topic_schema import EVERYBODY
from roamcast.mss_station.errors import UsageError
from roamcast.mss_station.monitoring.health import Reason
from roamcast.mss_station.runtime.bootstrap import open_store
from roamcast.mss_station.setup.init import entry_writes
from roamcast.mss_station.store import read_lan
from roamcast.mss_station.system.clock import Clock
from roamcast.mss_station.system.datadir import DirectoryLock
from roamcast.mss_station.system.files import read_station, write_new
from roamcast.mss_station.testing.fault_proxy import FaultInjector
from roamcast.mss_station.testing.links import Links
from roamcast.mss_station.testing.local_relay import LocalRelay
from roamcast.mss_station.testing.local_station import LocalStation
from roamcast.mss_station.testing.waiting import TIMEOUT_S, GroupError, poll, wait_for
from roamcast.transport.identity.toml_files import parse_table
from roamcast.transport.limits import SLOT_MAX
from roamcast.transport.sockets.file_limit import count_open_files, raise_file_limit

AGENT_FILES: Final = 48
"""The free descriptors that opening an agent requires. With its proxies it keeps about half as many."""
COFOUNDER: Final = Profile("cofounder", "The station gets its settings from the first one, by `found_group`.", {})


class LocalGroup:
    """A group of real stations on this machine, for tests.

    As a context manager it calls `start` and `close`. Groups use free loopback ports and share nothing, so tests can
    run in parallel. Call a group from one thread at a time. A group raises the process's limit on open files.

    Example:
        ```python
        with LocalGroup() as group:
            ada, bob = group.agent("ada"), group.agent("bob")
            group.cut("bob")
            ada.send("bob", "Lunch?").wait()
            group.restore("bob")
            assert bob.receive(timeout=30).body == b"Lunch?"
        ```

    Args:
        stations: The number of stations. Their ids are `s1`, `s2` and so on.
        hosts: Hosts to enrol, at the stations in turn. `agent` and `credential` enrol others on demand. All these
            are trusted, unless `settings` turns `auto-trust` off. Those that `admin` enrols are not.
        topics: Topics that every host may use.
        settings: Values by name, as for `Admin.settings.set`. All others have the defaults of production.
        directory: A directory for the files, which is kept. By default they go into a temporary one.
        proxies: Pass every link through a proxy, which `cut` needs. Turn this off to measure speed.
        relay: Also run a relay, and list it in the credentials. `agent(name, via="relay")` then uses it.

    Raises:
        UsageError: An argument is invalid, or `directory` holds an earlier group.
    """

    name = "demo"
    """The group's name."""

    def __init__(
        self,
        stations: int = 1,
        *,
        hosts: Iterable[str] = (),
        topics: Iterable[str] = (),
        settings: Mapping[str, str | int | bool | timedelta | Iterable[str]] | None = None,
        directory: str | os.PathLike[str] | None = None,
        proxies: bool = True,
        relay: bool = False,
    ) -> None:
        if type(stations) is not int or not 1 <= stations <= SLOT_MAX:
            raise UsageError(f"stations must be a number from 1 to {SLOT_MAX}, not {stations!r}")
        raise_file_limit()
        self._owner = os.getpid()
        self._is_closed = False
        self._agents: dict[str, Agent] = {}
        self.credentials: dict[str, Path] = {}
        with ExitStack() as cleanup:
            if directory is None:
                directory = cleanup.enter_context(tempfile.TemporaryDirectory(prefix="roamcast-group-"))
            self.directory: Path = Path(directory).absolute()
            """The directory with the stations' directories, their logs, and the credentials in `hosts/`."""
            if (self.directory / "s1").exists():
                raise UsageError(f"{self.directory} holds an earlier group; remove it, or choose another directory")
            (self.directory / "hosts").mkdir(parents=True, exist_ok=True)
            faults = cleanup.enter_context(FaultInjector())
            planned = self._plan_stations(stations)
            self.stations: Sequence[LocalStation] = planned[:stations]
            """The stations, in the order of their ids."""
            cleanup.callback(lambda: _stop_all({*planned, *self.stations}))
            self._relay = cleanup.enter_context(closing(LocalRelay(self.directory))) if relay else None
            self.links = Links(faults, planned, proxies, self._relay)
            self._found(as_names(topics), settings or {})
            self.enrol(hosts)
            self._cleanup = cleanup.pop_all()
        atexit.register(self.close)

    def __enter__(self) -> Self:
        try:
            self.start()
        except BaseException:
            self.close()
            raise
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def _plan_stations(self, count: int) -> Sequence[LocalStation]:
        """Return the founding stations, followed by any that will join later."""
        return [LocalStation(self.directory, slot) for slot in range(1, count + 1)]

    def _found(self, topics: Sequence[str], settings: Mapping[str, Any]) -> None:
        lowest = str(settings[LOWEST_AGENT_VERSION]) if LOWEST_AGENT_VERSION in settings else None
        for index, station in enumerate(self.stations):
            station.create(self.name, COFOUNDER if index else None, lowest)
        for name, value in settings.items():
            self.admin.settings.set(name, value)
        for topic in dict.fromkeys(topics):
            self.admin.topics.add(topic, send=EVERYBODY, receive=EVERYBODY)
        if len(self.stations) > 1:
            found_group([station.directory for station in self.stations])

    # ---- stations ----

    def start(self) -> None:
        """Start all stations that are not running and any relay, and wait as `sync` does.

        Raises:
            GroupError: A station did not start. The message ends with its log.
        """
        self._check_open()
        for station in self._members():
            if not station.running:
                station.spawn()
        for station in self._members():
            station.wait_ready()
        if self._relay is not None:
            self._relay.start()
        self.sync()

    @property
    def relay(self) -> LocalRelay:
        """The group's relay, in order to kill or start it. Raises `UsageError` if there is none."""
        if self._relay is None:
            raise UsageError("this group has no relay; create it with relay=True")
        return self._relay

    def station(self, name: str) -> LocalStation:
        """Return the station with this id, in order to stop, kill or start it. Raises `UsageError`."""
        for station in self.stations:
            if station.id == name:
                return station
        raise UsageError(f"there is no station {name!r}; the group has {', '.join(s.id for s in self.stations)}")

    @property
    def admin(self) -> Admin:
        """The `Admin` of the first running station, or of `s1` if none runs. Follow a change with `sync`."""
        return self._preferred()[0].admin

    def sync(self) -> None:
        """Wait until the running stations are linked and have the same hosts, topics and settings.

        Stations whose link is cut are not compared. This waits neither for messages nor for changes that
        others make meanwhile.

        Raises:
            GroupError: That did not happen within a minute.
        """
        wait_for(self._are_linked, "the stations to link")
        if self._wait_replicated():
            self._wait_replicated()  # for the entries that stations write in response
        wait_for(self._have_caught_up, "the stations to catch up")

    def _have_caught_up(self) -> bool:
        return all(station.admin.health().reason is not Reason.CATCHING_UP for station in dict(self._connected_pairs()))

    def _members(self) -> Sequence[LocalStation]:
        return self.stations

    def _preferred(self) -> Sequence[LocalStation]:
        """Return the running stations, or all if none runs."""
        return [station for station in self._members() if station.running] or self._members()

    def _connected_pairs(self) -> list[tuple[LocalStation, LocalStation]]:
        pairs = itertools.permutations([station for station in self._members() if station.running], 2)
        return [(one, other) for one, other in pairs if self.links.connects(one.id, other.id)]

    def _are_linked(self) -> bool:
        pairs = self._connected_pairs()
        peers = {station: station.linked_peers() for station in dict(pairs)}
        return all(other.id in peers[one] for one, other in pairs)

    def _wait_replicated(self) -> bool:
        """Wait until each entry that differs now has been equal once. Return whether any differed."""
        if not (awaited := self._differing()):
            return False

        def have_arrived() -> bool:
            awaited.intersection_update(self._differing())
            return not awaited

        wait_for(have_arrived, "the configuration to replicate")
        return True

    def _differing(self) -> set[str]:
        pairs = self._connected_pairs()
        versions = {station: _configuration(station).items() for station in dict(pairs)}
        return {key for one, other in pairs for key, _ in versions[one] ^ versions[other]}

    # ---- hosts ----

    def enrol(
        self, names: str | Iterable[str], station: str | None = None, *, groups: Iterable[str] | None = None
    ) -> None:
        """Enrol one or many hosts, and wait as `sync` does.

        Args:
            names: The hosts' names.
            station: The station at which they first attach. By default the running stations take turns.
            groups: Their host groups, instead of `trusted`. Use this for hosts with the rights of a user's device.

        Raises:
            UsageError: A name is invalid or taken.
            NotNow: The group has started, and too few of its stations are running and linked.
        """
        self._check_open()
        places = self._preferred() if station is None else [self.station(station)]
        self.sync()  # a station that has just started enrols nobody until its peers have answered
        joined = as_names(groups or ())
        for name, place in zip(as_names(names), itertools.cycle(places)):
            if any(name == each.id for each in self.stations):
                raise UsageError(f"{name!r} is the id of a station; choose another name for the host")
            text = self.route(place.admin.hosts.enrol(name, groups=joined, auto_trust=groups is None).credential)
            file = self.directory / "hosts" / f"{name}.toml"
            write_new(file, text, 0o600)
            self.credentials[name] = file
        self.sync()

    def credential(self, name: str) -> Path:
        """Return the path of a host's credential, for your own `Agent` or `AsyncAgent` in any process.

        A new host is enrolled first. Raises `UsageError` as `enrol` does.
        """
        if name not in self.credentials:
            self.enrol(name)
        return self.credentials[name]

    def route(self, credential: str) -> str:
        """Return the text of a credential from `Admin` with the routes that `cut` needs. Raises `KeyFileError`."""
        table = parse_table(credential.encode(), "the credential")
        if "routes" in table.values:
            return credential
        routed = self.links.route_host(table.name("name"), credential)
        return routed if "relays" in table.values else relays_text(self.links.relays_of(table.name("name"))) + routed

    def agent(self, name: str, station: str | None = None, *, wait: bool = True, **options: Any) -> Agent:
        """Open a host's agent, which the group closes at its end. A new host is enrolled first.

        To restart a host, close its agent and call this again. The new agent has the state of the old one.

        Args:
            name: The host's name.
            station: The station to attach at.
            wait: Return only when the agent is attached. Pass False if the host can reach no station.
            options: Further arguments of `Agent`.

        Raises:
            UsageError: The name is invalid, there is no such station, or none is running.
            StateError: The host has an open agent already.
            GroupError: The agent did not attach within a minute, or the process may open too few files.
        """
        self._check_open()
        if wait and not any(each.running for each in self.stations):
            raise UsageError("no station is running; use the group in a `with` block, call start(), or pass wait=False")
        if name not in self.credentials:
            self.enrol(name, station)
        target = None if station is None else self.station(station).id
        _check_free_files()
        agent = self._agents[name] = Agent(self.credentials[name], **options)
        self._cleanup.callback(agent.close, 0)
        if target is not None and agent.status["station"] != target:
            agent.move(target)
        if wait:
            wait_attached(agent, target)
        return agent

    # ---- links ----

    def cut(self, one: str, other: str | None = None, *, silent: bool = False) -> None:
        """Cut links in both directions until `restore`.

        | Call | Links |
        |--|--|
        | `cut("ada")` | From a host to all stations. |
        | `cut("ada", "s1")` | From a host to one station. |
        | `cut("ada", "relay")` | From a host to the relay. |
        | `cut("s1", "s2")` | Between two stations. |
        | `cut("s1")` | From a station to all other stations. Its hosts stay attached. |

        Args:
            one: A host's name or a station's id.
            other: The other end.
            silent: Hold all data without closing connections, as in a tunnel, so that the ends notice only by their
                timeouts. By default connections are reset and new ones are refused.

        Raises:
            UsageError: There is no such link.
        """
        self._check_open()
        for proxy in self.links.select(one, other):
            if silent:
                proxy.blackhole()
            else:
                proxy.refuse()
                proxy.cut()

    def restore(self, one: str | None = None, other: str | None = None) -> None:
        """Undo `cut` for the links with these ends, or for all links, and wait as `sync` does.

        Agents from `agent` reconnect at once. Others do so at their next attempt, or at `network_changed`.

        Raises:
            UsageError: There is no such link.
        """
        self._check_open()
        restored = [proxy for proxy in self.links.select(one, other) if not proxy.is_open]
        for proxy in restored:
            proxy.heal()
        for host in {host for (host, _), proxy in self.links.of_hosts.items() if proxy in restored}:
            with suppress(AgentClosed):
                if host in self._agents and self._agents[host].status["state"] in ("attaching", "paused"):
                    self._agents[host].network_changed()
        self.sync()

    # ---- closing ----

    def close(self) -> None:
        """Close the agents from `agent`, stop the stations, and remove a temporary directory.

        Closing twice does nothing. A group that is still open when the program ends is closed then.
        """
        if self._is_closed or os.getpid() != self._owner:
            return
        self._is_closed = True
        atexit.unregister(self.close)
        self._cleanup.close()

    def _check_open(self) -> None:
        if self._is_closed:
            raise UsageError("the group is closed; create a new one")


def wait_attached(agent: Agent, station: str | None = None) -> None:
    """Wait until an agent has a session, at `station` if one is given. Raises GroupError.

    An agent that attaches elsewhere, as it does when a station answers slowly, is moved. An attempt in progress is not
    interrupted, because each one counts against the station's limit on attachments.
    """

    def has_arrived() -> bool:
        status = agent.status
        if status["state"] == "ended":
            raise GroupError(f"{agent.name} cannot attach, because its membership has ended: {status['problem']}")
        if status["state"] != "open":
            return False
        if station in status["stations"] and station != status["station"]:
            agent.move(str(station))
        return station in (None, status["station"])

    if not poll(has_arrived):
        problem = agent.status["problem"] or agent.status["waiting"]
        raise GroupError(f"{agent.name} did not attach at {station or 'a station'} within {TIMEOUT_S:g} s: {problem}")


def _check_free_files() -> None:
    """Raise GroupError if another agent could use up the descriptors, because it would then never attach."""
    if (limit := raise_file_limit()) < count_open_files() + AGENT_FILES:
        raise GroupError(
            f"this process may open only {limit} files, which is too few for another agent; close some agents, or "
            "raise the hard limit that `ulimit -Hn` shows"
        )


def _stop_all(stations: Iterable[LocalStation]) -> None:
    """Stop the stations at the same time."""
    with ExitStack() as ending:
        for station in stations:
            ending.callback(station.close)
            station.signal(signal.SIGTERM)


def _configuration(station: LocalStation) -> dict[str, Version]:
    """Return the versions of a station's entries, except for the heads of delivery logs, which keep changing."""
    entries = read_lan(station.directory).entries
    return {
        key: entry.version for key, entry in entries.items() if entry.value is not None and not key.startswith(LOGS)
    }


def found_group(directories: Sequence[Path]) -> None:
    """Make one group of stations that have not run yet, which is faster than joining them one by one.

    Each station's configuration, which includes its record, is copied to all others.
    """
    entries = [entry for directory in directories for entry in read_lan(directory).entries.values()]
    for directory in directories:
        with DirectoryLock(directory), open_store(directory, read_station(directory)) as opened:
            missing = tuple(entry for entry in entries if entry.key not in opened.image.lan.entries)
            opened.store.commit(entry_writes(missing, Clock().wall()))
