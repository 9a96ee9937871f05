"""The faults that end with the same stations and stores. The run heals the links afterwards."""

from __future__ import annotations

from tests.soak.faults import frozen, killed, partitioned, restarted
from tests.soak.small.context import Context


def kill(context: Context) -> None:
    members = context.group.members
    stations = context.rng.sample(members, context.rng.randint(1, len(members)) if context.chance(0.3) else 1)
    context.show(f"killing {', '.join(station.id for station in stations)}")
    with killed(*stations):
        _wait_out(context, is_single=len(stations) == 1)


def restart(context: Context) -> None:
    for station in context.rng.sample(context.group.members, len(context.group.members)):
        context.show(f"restarting {station.id}")
        with restarted(station):
            context.pause(0.1)


def freeze(context: Context) -> None:
    station = context.rng.choice(context.group.members)
    context.show(f"freezing {station.id}")
    with frozen(station):
        _wait_out(context)


def isolate(context: Context) -> None:
    station, silent = context.rng.choice(context.group.members), context.chance()
    context.show(f"cutting {station.id} from its peers{' silently' * silent}")
    context.until_healing.enter_context(partitioned(context.group, station, silent=silent))
    _wait_out(context, is_single=len(context.group.members) > 2)  # the hosts of a parted pair stay where they are


def one_link(context: Context) -> None:
    (one, other), silent = context.rng.sample(context.group.members, 2), context.chance()
    context.show(f"cutting {one.id} from {other.id}{' silently' * silent}")
    context.until_healing.enter_context(partitioned(context.group, one, other, silent=silent))
    context.pause(1.5)


def one_way(context: Context) -> None:
    station = context.rng.choice(context.group.members)
    peers = context.group.peers_of(station)
    links = context.group.links.of_stations
    is_mute, drops = context.chance(), context.chance()
    for peer in context.rng.sample(peers, context.rng.randint(1, len(peers))):
        source, target = (station.id, peer.id) if is_mute else (peer.id, station.id)
        if drops:
            context.show(f"holding all data from {source} to {target}")
            links[source, target].blackhole(up=True, down=False)
            links[target, source].blackhole(up=False, down=True)
        else:
            context.show(f"refusing connections from {source} to {target}")
            links[source, target].refuse()
            links[source, target].cut()
    context.pause(1.5)


def _wait_out(context: Context, is_single: bool = True) -> None:
    """Wait for the duration of an outage. Where failover must hide it, require that the hosts carry on."""
    context.pause()
    if is_single and context.survives_an_outage:
        context.exchange_messages()
