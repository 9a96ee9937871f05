"""The hosts and topics of a run, and the routine work on them."""

from __future__ import annotations

import itertools
import random
from collections.abc import Callable, Sequence

from examples.support.cluster import Station
from roamcast.mss_station.testing import wait_for
from tests.soak.operations.context import Context
from tests.soak.operations.fleet import BACKENDS
from tests.soak.operations.group import is_ready

ALERTS = "alerts"
"""A topic for `@phones` throughout."""
MOVING = ("news", "weather")
"""Topics that pass from one host group to the next, so that their subscribers are permitted at all times."""
OFFERS = "offers"
"""A topic for `@premium`, which loses members."""
ROOM = "room"
"""A topic and its host group, which gains one member and loses one in each trial."""
NEW_HOSTS = 5
NAMES_MAX = 1_000
"""In one request over HTTP."""


def vault(episode: int) -> str:
    """A topic and its host group. Phones join the host group only after it has lost the topic."""
    return f"vault-{episode}"


def populate(context: Context) -> None:
    """Enrol the hosts, create the topics, and subscribe the phones."""
    operator, scenario, members = context.operator, context.scenario, context.group.members
    first = members[0]
    phones = [f"phone-{number}" for number in range(scenario.phones)]
    for name in BACKENDS:
        operator.enrol(first, name, "backend")
    context.crowd += [f"crowd-{number}" for number in range(scenario.crowd)]
    operator.enrol_many(first, context.crowd + phones)
    if len(members) == 1:  # the configuration then takes clearly longer to move than the message log
        for start in range(0, scenario.crowd, NAMES_MAX):
            operator.add_members(first, "customers", context.crowd[start : start + NAMES_MAX])
    operator.erase(first, *context.take_from_crowd(scenario.crowd // 30))
    operator.add_members(first, "premium", phones[::2])
    operator.add_topic(first, OFFERS, "@premium")
    for topic in (ALERTS, *MOVING):
        operator.add_topic(first, topic, "@phones")
    for topic in (ROOM, *map(vault, range(len(scenario.episodes)))):
        operator.add_members(first, topic, BACKENDS)
        operator.add_topic(first, topic, f"@{topic}")
    operator.sync(members)
    topics = (ALERTS, OFFERS, *MOVING)
    for name, station in zip((*BACKENDS, *phones), itertools.cycle(members)):
        context.fleet.open(station, name, () if name in BACKENDS else topics)
    wait_for(lambda: len(context.history.notices) >= len(phones) * len(topics), "the answers to the subscriptions")


def steady_sign_up(context: Context) -> Callable[[], None]:
    """Return a step that enrols a further host at a ready station, as behind a load balancer."""
    numbers, rng = itertools.count(), random.Random(f"{context.scenario.seed} sign-ups")

    def sign_up() -> None:
        if is_ready(station := rng.choice(context.group.members)):
            context.operator.enrol(station, f"steady-{next(numbers)}")

    return sign_up


def sign_up_burst(context: Context, stations: Sequence[Station]) -> list[str]:
    """Enrol many hosts, and then a few more that will get agents. Return those."""
    names = [f"burst-{context.episode}-{number}" for number in range(context.scenario.burst)]
    context.operator.enrol_many(context.rng.choice(stations), names)
    context.crowd += names
    new_hosts = [f"newcomer-{context.episode}-{number}" for number in range(NEW_HOSTS)]
    for name in new_hosts:
        context.in_background(context.operator.enrol, context.rng.choice(stations), name)
    context.finish_steps()
    return new_hosts


def move_permissions(context: Context, at: Station) -> None:
    """Pass the `MOVING` topics to a new host group, which has all phones with agents."""
    operator, readers = context.operator, f"readers-{context.episode}"
    for topic in MOVING:
        operator.set_receivers(at, topic, *context.history.receivers[topic], f"@{readers}")
    operator.add_members(at, readers, context.rng.sample(context.crowd, context.scenario.burst) + context.fleet.phones)
    for topic in MOVING:
        operator.set_receivers(at, topic, f"@{readers}")


def close_vault(context: Context, stations: Sequence[Station]) -> None:
    """Make two changes of which the second alone would open a topic to the phones."""
    name = vault(context.episode)
    context.operator.set_receivers(context.rng.choice(stations), name, "@backend")
    context.operator.sync(stations)
    context.operator.add_members(context.rng.choice(stations), name, context.fleet.phones)


def withdraw(context: Context, stations: Sequence[Station]) -> None:
    """Take a permission from one phone, erase another, and replace the device of a third."""
    operator, rng, phones = context.operator, context.rng, context.fleet.phones
    premium = rng.choice(sorted(context.history.groups["premium"]))
    erased, rekeyed = rng.sample([name for name in phones if name != premium], 2)
    context.show(f"dropping {premium} from @premium, erasing {erased}, rekeying {rekeyed}")
    context.in_background(operator.drop_member, rng.choice(stations), "premium", premium)
    context.in_background(operator.erase, rng.choice(stations), erased, *context.take_from_crowd(20))
    context.fleet.discard(rekeyed)
    operator.rekey(at := rng.choice(stations), rekeyed)
    context.fleet.open(at, rekeyed)
    context.finish_steps()


def write_to(context: Context, names: Sequence[str]) -> None:
    for backend, name in itertools.product(BACKENDS, names):
        with context.fleet.device(backend) as device:
            device.send(to=name)


def send_mixed_requests(context: Context, station: Station, new_hosts: Sequence[str]) -> None:
    """Begin all kinds of requests at a station that is catching up, about hosts that it may lack."""

    def enrol_again(name: str) -> None:
        context.operator.enrol(station, name)
        write_to(context, [name])

    for name in new_hosts:
        context.in_background(enrol_again, name)
    for change in (context.operator.enrol, context.operator.rekey, context.operator.erase):
        for name in context.take_from_crowd(2, newest=context.scenario.burst // 2):
            context.in_background(change, station, name)
    context.in_background(context.operator.back_up, station)


def visits(context: Context, station: Station, recipients: Sequence[str]) -> Callable[[], None]:
    """Return a step in which hosts move to a station. A backend writes to `recipients`, and phones try the vault."""
    backend, phones = context.rng.choice(BACKENDS), context.rng.sample(context.fleet.phones, 4)

    def visit() -> None:
        with context.fleet.device(backend) as device:
            device.move(station.id)
            for name in recipients:
                device.send(to=name)
        for name in phones:
            with context.fleet.device(name) as device:
                if not device.is_asleep:
                    device.move(station.id)
                    device.subscribe(vault(context.episode))

    return visit
