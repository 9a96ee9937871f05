"""The faults that end with the same stations and stores. The run heals the links afterwards."""

from __future__ import annotations

from tests.soak.faults import frozen, killed, partitioned, restarted
from tests.soak.small.stage import Stage


def kill(stage: Stage) -> None:
    members = stage.group.members
    stations = stage.rng.sample(members, stage.rng.randint(1, len(members)) if stage.chance(0.3) else 1)
    stage.show(f"killing {', '.join(station.id for station in stations)}")
    with killed(*stations):
        _last(stage, is_single=len(stations) == 1)


def restart(stage: Stage) -> None:
    for station in stage.rng.sample(stage.group.members, len(stage.group.members)):
        stage.show(f"restarting {station.id}")
        with restarted(station):
            stage.pause(0.1)


def freeze(stage: Stage) -> None:
    station = stage.rng.choice(stage.group.members)
    stage.show(f"freezing {station.id}")
    with frozen(station):
        _last(stage)


def isolate(stage: Stage) -> None:
    station, silent = stage.rng.choice(stage.group.members), stage.chance()
    stage.show(f"cutting {station.id} from its peers{' silently' * silent}")
    stage.until_healing.enter_context(partitioned(stage.group, station, silent=silent))
    _last(stage)


def one_link(stage: Stage) -> None:
    (one, other), silent = stage.rng.sample(stage.group.members, 2), stage.chance()
    stage.show(f"cutting {one.id} from {other.id}{' silently' * silent}")
    stage.until_healing.enter_context(partitioned(stage.group, one, other, silent=silent))
    stage.pause(1.5)


def one_way(stage: Stage) -> None:
    station = stage.rng.choice(stage.group.members)
    peers = stage.group.peers_of(station)
    links = stage.group.links.of_stations
    is_mute, drops = stage.chance(), stage.chance()
    for peer in stage.rng.sample(peers, stage.rng.randint(1, len(peers))):
        source, target = (station.id, peer.id) if is_mute else (peer.id, station.id)
        if drops:
            stage.show(f"holding all data from {source} to {target}")
            links[source, target].blackhole(up=True, down=False)
            links[target, source].blackhole(up=False, down=True)
        else:
            stage.show(f"refusing connections from {source} to {target}")
            links[source, target].refuse()
            links[source, target].cut()
    stage.pause(1.5)


def _last(stage: Stage, is_single: bool = True) -> None:
    """Let an outage last. Where failover must hide it, require that the hosts carry on."""
    stage.pause()
    if is_single and stage.survives_an_outage:
        stage.converse()
