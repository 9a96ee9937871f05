"""The links of a local group. Each has a proxy of its own, so that it can be cut without affecting another."""

from __future__ import annotations

import itertools
from collections.abc import Sequence
from typing import Final

from roamcast.mss_station.admin.credentials import with_routes
from roamcast.mss_station.errors import UsageError
from roamcast.mss_station.testing.fault_proxy import FaultInjector, Proxy
from roamcast.mss_station.testing.local_relay import LocalRelay
from roamcast.mss_station.testing.local_station import LocalStation

RELAY: Final = "relay"
"""The name of the group's relay as the end of a link."""


class Links:
    """The proxies between the hosts and `stations`, and among those. If not `enabled`, there are none.

    A host reaches `web`, the relay for WebSockets, through one proxy, and from there its usual proxy to each station.
    """

    def __init__(
        self, injector: FaultInjector, stations: Sequence[LocalStation], enabled: bool, web: LocalRelay | None = None
    ) -> None:
        self.injector = injector
        self._web = web
        self._all_stations = list(stations)
        self._stations = list(stations) if enabled else []
        self.of_hosts: dict[tuple[str, str], Proxy] = {}
        """The proxy from each host to each station, and to `RELAY`."""
        self.of_stations = {
            (source.id, target.id): self._proxy(target, target.stations)
            for source, target in itertools.permutations(self._stations, 2)
        }
        """The proxy on the connection that the first station opens to the second."""
        for station in self._stations:
            station.routes = {to: proxy.endpoint for (of, to), proxy in self.of_stations.items() if of == station.id}
        self._route_relay()

    def _proxy(self, target: LocalStation | LocalRelay, endpoint: str) -> Proxy:
        target.proxies.append(proxy := self.injector.proxy(endpoint))
        return proxy

    def route_host(self, name: str, credential: str) -> str:
        """Return the text of a host's credential with the routes through its proxies."""
        for station in self._stations:
            if (name, station.id) not in self.of_hosts:
                self.of_hosts[name, station.id] = self._proxy(station, station.hosts)
        return with_routes(credential, {each.hosts: self.of_hosts[name, each.id].endpoint for each in self._stations})

    def relays_of(self, name: str) -> list[str]:
        """Return the relays for the credential of a host that has its routes."""
        if self._web is None or not self._stations:
            return [] if self._web is None else [self._web.url]
        if (name, RELAY) not in self.of_hosts:
            self.of_hosts[name, RELAY] = self._proxy(self._web, self._web.endpoint)
        self._route_relay()
        return [f"{self.of_hosts[name, RELAY].endpoint.replace('tcp://', 'ws://')}/{name}"]

    def _route_relay(self) -> None:
        if self._web is not None:
            routes = {f"/{host}/{to}": proxy.endpoint for (host, to), proxy in self.of_hosts.items() if to != RELAY}
            self._web.route(routes | {f"/{station.id}": station.hosts for station in self._all_stations})

    def rename(self, old: str, new: str) -> None:
        """Give the links of the station `old` to the station `new`, which has replaced it at the same addresses."""
        for links in (self.of_hosts, self.of_stations):
            for one, other in [ends for ends in links if old in ends]:
                links[new if one == old else one, new if other == old else other] = links.pop((one, other))
        self._route_relay()

    def select(self, one: str | None, other: str | None) -> list[Proxy]:
        """Return the proxies that `LocalGroup.cut` means by these names; all of them for None. Raises UsageError."""
        links = {**self.of_hosts, **self.of_stations}
        if one is None:
            return list(links.values())
        if other is None:
            ends = [pair for pair in self.of_hosts if pair[0] == one] + [p for p in self.of_stations if one in p]
        else:
            ends = [pair for pair in ((one, other), (other, one)) if pair in links]
        if ends:
            return [links[pair] for pair in ends]
        if not self._stations:
            raise UsageError("this group's links cannot be cut, because it was created with proxies=False")
        hosts = ", ".join(dict.fromkeys(host for host, _ in self.of_hosts)) or "none"
        stations = ", ".join(station.id for station in self._stations)
        wanted = f"from {one!r} to {'a station' if other is None else repr(other)}"
        raise UsageError(f"there is no link {wanted}; pass the name of a host ({hosts}) or a station ({stations})")

    def connects(self, one: str, other: str) -> bool:
        """Return whether two stations can reach each other."""
        pairs = ((one, other), (other, one))
        return all(self.of_stations[pair].is_open for pair in pairs if pair in self.of_stations)
