"""Check that the stations of a healed group agree, and that their logs drain."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field

from examples.demo.worker import unpack
from roamcast.mh_agent import Agent, Message, Presence
from roamcast.mss_station.testing import GroupError
from roamcast.mss_station.testing.group import wait_attached
from roamcast.mss_station.testing.waiting import TIMEOUT_S
from tests.soak.small.group import TOPICS, Group, expect
from tests.soak.small.hosts import NAMES, Hosts

SUBSCRIPTIONS = (*TOPICS, *map(Presence.topic, NAMES))


@dataclass
class View:
    """The events that a new subscriber gets at one station."""

    retained: dict[str, tuple[int, str]] = field(default_factory=dict)
    """Topic -> the time in the stamp of its retained message, and the uid."""
    presence: dict[str, tuple[bool, int]] = field(default_factory=dict)
    """Host -> whether it is online, and its attempt."""


def converge(group: Group, hosts: Hosts) -> View:
    """Wait until all stations have one view, and then until their logs are empty. Raises GroupError."""
    sleeper = NAMES[-1]
    hosts.ask("suspend", [sleeper])
    probe = group.agent("probe")
    views: dict[str, View] = {}

    def compare() -> Iterable[str]:
        views.update({station.id: _view_at(probe, station.id) for station in group.members})
        return differences(views, {host: host != sleeper for host in NAMES})

    expect(compare, "the stations agree")
    probe.close()
    hosts.ask("resume", [sleeper])
    expect(lambda: _remains(group), "the logs drain")
    group.wait_healthy()
    return views[group.members[0].id]


def differences(views: Mapping[str, View], online: Mapping[str, bool]) -> Iterable[str]:
    """Describe where the stations' views differ from each other, or from the hosts' true presence."""
    first, expected = next(iter(views.items()))
    for station, view in views.items():
        if view != expected:
            yield f"{station} has {view}, but {first} has {expected}"
        for host, is_online in online.items():
            if view.presence.get(host, (False, 0))[0] != is_online:
                yield f"{station} reports {host} as {'offline' if is_online else 'online'}"


def _view_at(probe: Agent, station: str) -> View:
    while True:
        wait_attached(probe, station)
        epoch = probe.status["epoch"]
        view = _subscribe(probe)
        if (probe.status["station"], probe.status["epoch"]) == (station, epoch):
            return view


def _subscribe(probe: Agent) -> View:
    for topic in SUBSCRIPTIONS:
        probe.subscribe(topic)
        probe.unsubscribe(topic)
    probe.send(probe.name, "end")
    view = View()
    while (event := probe.receive(timeout=TIMEOUT_S)) is not None:
        if isinstance(event, Presence) and event.retained:
            view.presence[event.host] = (event.online, event.attempt)
        elif isinstance(event, Message) and event.retained:
            view.retained[event.topic] = (event.stamp[0], unpack(event))
        elif isinstance(event, Message) and event.sender == probe.name:
            event.ack()
            return view
    raise GroupError(f"a new subscriber gets no answer: {probe.status}")


def _remains(group: Group) -> Iterable[str]:
    for station in group.members:
        status = group.status_of(station)
        if status["rows"] or status["backlog"]["entries"]:
            yield f"{station.id} has {status['rows']} entries in its log, {status['backlog']['entries']} in its backlog"
