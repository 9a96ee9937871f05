"""The faults that need an operator, who follows the manual."""

from __future__ import annotations

import shutil
from collections.abc import Iterable
from pathlib import Path

from examples.support.cluster import Station, invite
from examples.support.commands import CommandFailed, station_command
from roamcast.mss_station import Error
from roamcast.mss_station.store import STORE_NAME
from roamcast.mss_station.system.markers import rollback_reason
from roamcast.mss_station.testing import wait_for
from tests.soak.faults import killed
from tests.soak.small.group import expect
from tests.soak.small.hosts import NAMES
from tests.soak.small.stage import Stage

WENT_BACK = 3
"""The exit code of a station that finds its store rolled back."""


def destroy(stage: Stage) -> None:
    """Lose a station that has no backup, declare it lost, and replace it."""
    group = stage.group
    station = stage.rng.choice(group.members)
    peer = stage.rng.choice(group.peers_of(station))
    _lose(stage, station)
    stage.show(f"declaring {station.id} lost at {peer.id}")
    station_command("stations", "retire", peer.directory, station.id, "--lost")
    stage.pause(0.3)
    if stage.chance():
        stage.show(f"rejoining in the directory of {station.id}")
        for file in station.directory.glob(f"{STORE_NAME}*"):
            file.unlink()
        group.replace(station, "join", station.directory, invite(peer), "--rejoin")
    else:
        _remove(stage, station)
        join(stage)


def restore(stage: Stage) -> None:
    """Lose a station, and restore its backup."""
    station = stage.rng.choice(stage.group.members)
    backup = _back_up(stage, station)
    _lose(stage, station)
    stage.show(f"restoring {station.id}")
    if stage.chance():
        shutil.rmtree(station.directory)
    stage.group.replace(station, "restore", backup, station.directory)


def disaster(stage: Stage) -> None:
    """Lose all stations, restore the backup of one, and add a second."""
    group = stage.group
    station = stage.rng.choice(group.members)
    backup = _back_up(stage, station)
    stage.show(f"destroying all stations, and restoring {station.id} alone")
    stage.discards = True
    for each in group.members:
        group.destroy(each)
        group.keep_lost(each)
    for peer in group.peers_of(station):
        _remove(stage, peer)
    shutil.rmtree(station.directory)
    group.replace(station, "restore", backup, station.directory, "--alone")
    join(stage)


def rollback(stage: Stage) -> None:
    """Start a station from an old copy of its directory. It must stop or catch up."""
    group = stage.group
    station = stage.rng.choice(group.members)
    peers = group.peers_of(station)
    is_quiet, keeps_newer = (bool(peers) and stage.chance(0.4) for _ in range(2))
    if is_quiet:
        _vacate(stage, station)
    older, newer = (group.directory / f"{station.id}.{name}" for name in ("older", "newer"))
    stage.show(f"copying {station.id}{', which has no hosts' * is_quiet}")
    group.snapshot(station, older)
    stage.pause(0.5)
    if is_quiet and stage.chance(0.6):
        _wait_collected(stage, peers[0])
    stage.converse()
    stage.show(f"starting {station.id} from the copy")
    station.kill()
    station.directory.rename(newer)
    older.rename(station.directory)
    station.spawn()
    if _catches_up(stage, station):
        stage.show(f"{station.id} has caught up")
    elif keeps_newer:
        stage.show(f"{station.id} has stopped; starting its newer directory")
        shutil.rmtree(station.directory)
        newer.rename(station.directory)
        station.start()
    else:
        stage.show(f"{station.id} has stopped; recovering it")
        stage.discards = stage.copies == 1
        group.keep_lost(station, newer)
        group.wait_unlinked(station)
        group.replace(station, "recover", station.directory)
    shutil.rmtree(newer, ignore_errors=True)


def join(stage: Stage) -> None:
    sponsor = stage.rng.choice(stage.group.members)
    stage.show(f"{stage.group.spares[0].id} joins at {sponsor.id}")
    stage.group.join(sponsor)
    stage.group.start()


def retire(stage: Stage) -> None:
    station, peer = stage.rng.sample(stage.group.members, 2)
    stage.show(f"retiring {station.id} at {peer.id}")
    station_command("stations", "retire", peer.directory, station.id)
    station.retired = True
    if code := station.wait_end():
        raise CommandFailed(f"{station.id} retired with code {code}:\n{station.output()[-2000:]}")
    station.kill()  # closes the proxies in front of it


def rekey(stage: Stage) -> None:
    """Replace a host's device. Where failover must hide an outage, the station that enrolled the host is down."""
    group, hosts = stage.group, stage.hosts
    host = stage.rng.choice(NAMES)
    slot = group.admin.hosts.get(host).slot
    down = [each for each in group.members if each.slot == slot and stage.survives_an_outage]
    station = stage.rng.choice([each for each in group.members if each not in down])
    stage.show(f"replacing the device of {host} at {station.id}" + "".join(f", without {each.id}" for each in down))
    worker = hosts.worker_of[host]
    worker.kill()
    with killed(*down):
        hosts.give_new_device(host, station.admin.hosts.rekey(host).credential)
        worker.start()
        # The checker takes both devices for one sender. So the new one stays quiet until all stations have the messages
        # of the old one.
        hosts.load(name for name in worker.hosts if name != host)
        hosts.wait_attached([host])


def rotate(stage: Stage) -> None:
    station = stage.rng.choice(stage.group.members)
    stage.show(f"rotating the keys of {station.id}")
    key = _link_key(station, station)
    station_command("keys", "rotate", station.directory)
    expect(lambda: (s.id for s in stage.group.members if _link_key(s, station) == key), "the old key is dropped at")


def _link_key(at: Station, of: Station) -> str:
    return at.admin.config.get(f"stations/{of.id}").value["keys"][0]


def _back_up(stage: Stage, station: Station) -> Path:
    backup = stage.group.directory / f"{station.id}.backup"
    stage.show(f"backing up {station.id}")
    station_command("backup", station.directory, backup)
    stage.pause(0.4)
    return backup


def _lose(stage: Stage, station: Station) -> None:
    """Destroy a station, mostly after it has been cut off for a while, and wait until its peers miss it."""
    group = stage.group
    stage.discards = stage.copies == 1
    if group.peers_of(station) and stage.chance(0.7):
        stage.show(f"cutting {station.id} from its peers")
        group.cut(station.id, silent=True)
        stage.pause(0.4)
        if stage.chance():
            host = stage.rng.choice(NAMES)
            stage.show(f"holding all data from {station.id} to {host}")
            group.links.of_hosts[host, station.id].blackhole(up=False, down=True)
        stage.pause(0.2)
    stage.show(f"destroying {station.id}")
    group.destroy(station)
    group.keep_lost(station)
    stage.pause(0.8)
    for proxy in group.links.select(station.id, None) if group.peers_of(station) else ():
        proxy.cut()  # saves the wait for the connections' own timeout
    group.wait_unlinked(station)


def _remove(stage: Stage, station: Station) -> None:
    station.retired = True
    shutil.rmtree(station.directory)
    stage.group.reconnect(station)


def _vacate(stage: Stage, station: Station) -> None:
    """Keep the hosts from a station, and wait until it has nothing left to say about them."""
    for host in NAMES:
        stage.group.cut(host, station.id)
    stage.converse()
    stage.pause(0.4)


def _wait_collected(stage: Stage, station: Station) -> None:
    """Wait until a station has settled an entry that it has yet to write. It then never sends that entry again."""

    def streams(count: str) -> int:
        return sum(stream[count] for stream in stage.group.status_of(station)["streams"])

    stored = streams("stored")
    wait_for(lambda: streams("settled") > stored, f"a collection at {station.id}")


def _catches_up(stage: Stage, station: Station) -> bool:
    """Return True if a rolled-back station works, and False if it stops as it should. Raises GroupError otherwise."""

    def is_starting() -> Iterable[str]:
        status = station.status()  # None while the station starts or exits
        if station.running and not (status and status["health"]["ready"]):
            yield station.id

    try:
        expect(is_starting, "the old copy stops or is ready")
        stage.converse(unless=lambda: not station.running)
        stage.group.wait_replicated()
        return True
    except Error:
        if station.running:
            raise
    if station.wait_end() != WENT_BACK or rollback_reason(station.directory) is None:
        raise CommandFailed(f"{station.id} has exited without noting a rollback:\n{station.output()[-2000:]}")
    station.kill()  # closes the proxies in front of it
    stage.hosts.load(stage.hosts.present)
    return False
