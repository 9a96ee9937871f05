"""The hosts and topics of a run, and the routine work on them."""

from __future__ import annotations

import itertools
import random
from collections.abc import Callable, Sequence

from examples.support.cluster import Station
from roamcast.mss_station.testing import wait_for
from tests.soak.operations.fleet import BACKENDS
from tests.soak.operations.group import is_ready
from tests.soak.operations.stage import Stage

ALERTS = "alerts"
"""A topic for `@phones` throughout."""
MOVING = ("news", "weather")
"""Topics that pass from one host group to the next, so that their subscribers are permitted at all times."""
OFFERS = "offers"
"""A topic for `@premium`, which loses members."""
NEWCOMERS = 5
NAMES_MAX = 1_000
"""In one request over HTTP."""


def vault(episode: int) -> str:
    """A topic and its host group. Phones join the host group only after it has lost the topic."""
    return f"vault-{episode}"


def populate(stage: Stage) -> None:
    """Enrol the hosts, create the topics, and subscribe the phones."""
    operator, scenario, members = stage.operator, stage.scenario, stage.group.members
    first = members[0]
    phones = [f"phone-{number}" for number in range(scenario.phones)]
    for name in BACKENDS:
        operator.enrol(first, name, "backend")
    stage.crowd += [f"crowd-{number}" for number in range(scenario.crowd)]
    operator.enrol_many(first, stage.crowd + phones)
    if len(members) == 1:  # the configuration then takes clearly longer to move than the message log
        for start in range(0, scenario.crowd, NAMES_MAX):
            operator.add_members(first, "customers", stage.crowd[start : start + NAMES_MAX])
    operator.erase(first, *stage.take_from_crowd(scenario.crowd // 30))
    operator.add_members(first, "premium", phones[::2])
    operator.add_topic(first, OFFERS, "@premium")
    for topic in (ALERTS, *MOVING):
        operator.add_topic(first, topic, "@phones")
    for topic in map(vault, range(len(scenario.episodes))):
        operator.add_members(first, topic, BACKENDS)
        operator.add_topic(first, topic, f"@{topic}")
    operator.sync(members)
    topics = (ALERTS, OFFERS, *MOVING)
    for name, station in zip((*BACKENDS, *phones), itertools.cycle(members)):
        stage.fleet.open(station, name, () if name in BACKENDS else topics)
    wait_for(lambda: len(stage.history.notices) >= len(phones) * len(topics), "the answers to the subscriptions")


def steady_sign_up(stage: Stage) -> Callable[[], None]:
    """Return a step that enrols a further host at a ready station, as behind a load balancer."""
    numbers, rng = itertools.count(), random.Random(f"{stage.scenario.seed} sign-ups")

    def sign_up() -> None:
        if is_ready(station := rng.choice(stage.group.members)):
            stage.operator.enrol(station, f"steady-{next(numbers)}")

    return sign_up


def sign_up_burst(stage: Stage, stations: Sequence[Station]) -> list[str]:
    """Enrol many hosts, and then a few newcomers who will get agents. Return those."""
    names = [f"burst-{stage.episode}-{number}" for number in range(stage.scenario.burst)]
    stage.operator.enrol_many(stage.rng.choice(stations), names)
    stage.crowd += names
    newcomers = [f"newcomer-{stage.episode}-{number}" for number in range(NEWCOMERS)]
    for name in newcomers:
        stage.meanwhile(stage.operator.enrol, stage.rng.choice(stations), name)
    stage.finish_steps()
    return newcomers


def move_permissions(stage: Stage, at: Station) -> None:
    """Pass the `MOVING` topics to a new host group, which has all phones with agents."""
    operator, readers = stage.operator, f"readers-{stage.episode}"
    for topic in MOVING:
        operator.set_receivers(at, topic, *stage.history.receivers[topic], f"@{readers}")
    operator.add_members(at, readers, stage.rng.sample(stage.crowd, stage.scenario.burst) + stage.fleet.phones)
    for topic in MOVING:
        operator.set_receivers(at, topic, f"@{readers}")


def close_vault(stage: Stage, stations: Sequence[Station]) -> None:
    """Make two changes of which the second alone would open a topic to the phones."""
    name = vault(stage.episode)
    stage.operator.set_receivers(stage.rng.choice(stations), name, "@backend")
    stage.operator.sync(stations)
    stage.operator.add_members(stage.rng.choice(stations), name, stage.fleet.phones)


def withdraw(stage: Stage, stations: Sequence[Station]) -> None:
    """Take a permission from one phone, erase another, and replace the device of a third."""
    operator, rng, phones = stage.operator, stage.rng, stage.fleet.phones
    premium = rng.choice(sorted(stage.history.groups["premium"]))
    erased, rekeyed = rng.sample([name for name in phones if name != premium], 2)
    stage.show(f"dropping {premium} from @premium, erasing {erased}, rekeying {rekeyed}")
    stage.meanwhile(operator.drop_member, rng.choice(stations), "premium", premium)
    stage.meanwhile(operator.erase, rng.choice(stations), erased, *stage.take_from_crowd(20))
    stage.fleet.discard(rekeyed)
    operator.rekey(at := rng.choice(stations), rekeyed)
    stage.fleet.open(at, rekeyed)
    stage.finish_steps()


def write_to(stage: Stage, names: Sequence[str]) -> None:
    for backend, name in itertools.product(BACKENDS, names):
        with stage.fleet.device(backend) as device:
            device.send(to=name)


def besiege(stage: Stage, station: Station, newcomers: Sequence[str]) -> None:
    """Begin all kinds of requests at a station that is catching up, about hosts that it may lack."""

    def enrol_again(name: str) -> None:
        stage.operator.enrol(station, name)
        write_to(stage, [name])

    for name in newcomers:
        stage.meanwhile(enrol_again, name)
    for change in (stage.operator.enrol, stage.operator.rekey, stage.operator.erase):
        for name in stage.take_from_crowd(2, newest=stage.scenario.burst // 2):
            stage.meanwhile(change, station, name)
    stage.meanwhile(stage.operator.back_up, station)


def visits(stage: Stage, station: Station, recipients: Sequence[str]) -> Callable[[], None]:
    """Return a step in which hosts move to a station. A backend writes to `recipients`, and phones try the vault."""
    backend, phones = stage.rng.choice(BACKENDS), stage.rng.sample(stage.fleet.phones, 4)

    def visit() -> None:
        with stage.fleet.device(backend) as device:
            device.move(station.id)
            for name in recipients:
                device.send(to=name)
        for name in phones:
            with stage.fleet.device(name) as device:
                if not device.is_asleep:
                    device.move(station.id)
                    device.subscribe(vault(stage.episode))

    return visit
