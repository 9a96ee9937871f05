"""Conditions on topics at quiescence: equal retained messages, equal subscriptions and correct presence.

The functions return one sentence for each condition that does not hold yet.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import replace

from roamcast.middleware.model.rows import PRESENCE
from roamcast.middleware.model.topics import Topics
from roamcast.middleware.model.writes import LastValue
from roamcast.middleware.simulator.checkers.delivery import DeliveryChecker
from roamcast.middleware.simulator.nodes.group import Group
from roamcast.middleware.state.host_rules import applied


def _values(group: Group) -> tuple[dict[int, LastValue], list[str]]:
    """Return the retained message of each topic, and a description of the differences between stations."""
    found: dict[int, tuple[int, LastValue]] = {}
    left = []
    serving = [slot for slot in group.slots if group.stations[slot].serves()]
    for slot in serving:
        group.stations[slot].disk.sync()
        for topic, value in group.stations[slot].disk.state.last.items():
            other, known = found.setdefault(topic, (slot, value))
            if replace(known, position=0) != replace(value, position=0) and topic < PRESENCE:
                left.append(f"topic {topic}: station {slot} has {value}, station {other} {known}")
            elif known.order != value.order:
                left.append(f"topic {topic}: station {slot} has {value.order}, station {other} {known.order}")
    for topic, (other, _) in found.items():
        lacking = [slot for slot in serving if topic not in group.stations[slot].disk.state.last]
        if lacking:
            left.append(f"topic {topic}: station {other} has a retained message, stations {lacking} have none")
    return {topic: value for topic, (_, value) in found.items()}, left


def _may_be_lacking(value: LastValue, checker: DeliveryChecker) -> bool:
    """Return whether subscribers may lack this very message: it has expired, or another station has refused it."""
    resends = checker.resends
    if resends is None or (label := resends.label_of((value.slot, value.n))) is None:
        return False
    lifetimes = checker.lifetimes
    return resends.is_disputed(label) or (lifetimes is not None and lifetimes.may_have_expired(checker.by_label[label]))


def _was_resent(value: LastValue, checker: DeliveryChecker) -> bool:
    resends = checker.resends
    label = None if resends is None else resends.label_of((value.slot, value.n))
    return resends is not None and label is not None and resends.was_resent(label)


def _outdated(topic: str, value: LastValue | None, checker: DeliveryChecker) -> list[str]:
    """Describe a retained message that a host has received, if it causally follows the one that the stations keep."""
    label = None if value is None or checker.resends is None else checker.resends.label_of((value.slot, value.n))
    newer = None if label is None else checker.topics.successor(topic, label)
    return [] if newer is None else [f"stations retain {label} on {topic}, although {newer} follows it"]


def values_differ(group: Group, checker: DeliveryChecker, names: Sequence[str], topics: Mapping[str, int]) -> list[str]:
    """Describe disagreements on retained messages among stations and the hosts `names`. `topics`: name -> number."""
    values, left = _values(group)
    if not topics or left:
        return left
    reported = {}
    resent = set()
    for name, number in topics.items():
        if (value := values.get(number)) is not None and not _may_be_lacking(value, checker):
            timestamp, slot, _ = value.order
            reported[name] = ((timestamp, slot), value.cleared)
            if _was_resent(value, checker):
                resent.add(name)
    for name, number in topics.items():
        left += _outdated(name, values.get(number), checker)
    for name in names:
        differing = checker.topics.differing(checker.current[name], reported, resent)
        left += [differing] if differing else []
    return left


def subscriptions_differ(group: Group, checker: DeliveryChecker, names: Sequence[str]) -> list[str]:
    """Describe the hosts among `names` whose subscriptions differ from those at their station."""
    left = []
    for slot in group.slots:
        core = group.stations[slot].core
        for session in core.station.channels.values() if core is not None else ():
            name = core.station.name_of(session.host_id.number) if core is not None else ""
            if core is None or name not in names:
                continue
            there = set(core.subscriptions.names(session.record))
            seen = checker.topics.of(checker.current[name])
            here = seen.subs.keys()
            # A subscription that has ended before the new device joined is not inherited, and no event says so.
            unsure = {topic for topic, one in seen.subs.items() if one.inherited_at is not None and not one.is_certain}
            if (there ^ here) - seen.may_have - unsure:
                left.append(f"{name} is subscribed to {sorted(there)} at {slot}, but its application to {sorted(here)}")
    return left


def replicated_subscriptions(group: Group, topics: Topics, name: str) -> list[set[str]]:
    """Return the topics to which the host `name` is subscribed according to the disk of each station."""
    number = group.named[name].number
    names = {host.number: host.name for host in group.hosts}
    found = []
    for slot in group.slots:
        state = group.stations[slot].disk.state.host_states.get(number)
        subs = {} if state is None else applied(dict(state.subs), state.changes)
        found.append({topics.name(topic, lambda owner: names.get(owner, "")) for topic in subs})
    return found


def presence_differs(group: Group) -> list[str]:
    """Describe the hosts whose published presence differs from their true state."""
    values, left = _values(group)
    for host in group.hosts:
        value = values.get(PRESENCE | host.number)
        attached = host.connection is not None and host.radio_on and not host.left
        online = value is not None and not value.is_offline
        if value is not None and online != attached:
            left.append(f"{host.name} is published as {'attached' if online else 'away'} ({value.order})")
        if value is None and attached:
            left.append(f"no station has published that {host.name} is attached")
    return left
