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
from tests.soak.small.context import Context
from tests.soak.small.group import expect
from tests.soak.small.hosts import NAMES

ROLLED_BACK = 3
"""The exit code of a station that finds its store rolled back."""


def destroy(context: Context) -> None:
    """Lose a station that has no backup, declare it lost, and replace it."""
    group = context.group
    station = context.rng.choice(group.members)
    peer = context.rng.choice(group.peers_of(station))
    _lose(context, station)
    context.show(f"declaring {station.id} lost at {peer.id}")
    station_command("stations", "retire", peer.directory, station.id, "--lost")
    context.pause(0.3)
    if context.chance():
        context.show(f"rejoining in the directory of {station.id}")
        for file in station.directory.glob(f"{STORE_NAME}*"):
            file.unlink()
        group.replace(station, "join", station.directory, invite(peer), "--rejoin")
    else:
        _remove(context, station)
        join(context)


def restore(context: Context) -> None:
    """Lose a station, and restore its backup."""
    station = context.rng.choice(context.group.members)
    backup = _back_up(context, station)
    _lose(context, station)
    context.show(f"restoring {station.id}")
    if context.chance():
        shutil.rmtree(station.directory)
    context.group.replace(station, "restore", backup, station.directory)


def disaster(context: Context) -> None:
    """Lose all stations, restore the backup of one, and add a second."""
    group = context.group
    station = context.rng.choice(group.members)
    backup = _back_up(context, station)
    context.show(f"destroying all stations, and restoring {station.id} alone")
    context.discards = True
    for each in group.members:
        group.destroy(each)
        group.keep_lost(each)
    for peer in group.peers_of(station):
        _remove(context, peer)
    shutil.rmtree(station.directory)
    group.replace(station, "restore", backup, station.directory, "--alone")
    join(context)


def rollback(context: Context) -> None:
    """Start a station from an old copy of its directory. It must stop or catch up."""
    group = context.group
    station = context.rng.choice(group.members)
    peers = group.peers_of(station)
    is_quiet, keeps_newer = (bool(peers) and context.chance(0.4) for _ in range(2))
    if is_quiet:
        _keep_hosts_away(context, station)
    older, newer = (group.directory / f"{station.id}.{name}" for name in ("older", "newer"))
    context.show(f"copying {station.id}{', which has no hosts' * is_quiet}")
    group.snapshot(station, older)
    context.pause(0.5)
    if is_quiet and context.chance(0.6):
        _wait_collected(context, peers[0])
    context.exchange_messages()
    context.show(f"starting {station.id} from the copy")
    station.kill()
    station.directory.rename(newer)
    older.rename(station.directory)
    station.spawn()
    if _catches_up(context, station):
        context.show(f"{station.id} has caught up")
    elif keeps_newer:
        context.show(f"{station.id} has stopped; starting its newer directory")
        shutil.rmtree(station.directory)
        newer.rename(station.directory)
        station.start()
    else:
        context.show(f"{station.id} has stopped; recovering it")
        context.discards = context.copies == 1
        group.keep_lost(station, newer)
        group.wait_unlinked(station)
        group.replace(station, "recover", station.directory)
    shutil.rmtree(newer, ignore_errors=True)


def join(context: Context) -> None:
    sponsor = context.rng.choice(context.group.members)
    context.show(f"{context.group.spares[0].id} joins at {sponsor.id}")
    context.group.join(sponsor)
    context.group.start()


def retire(context: Context) -> None:
    station, peer = context.rng.sample(context.group.members, 2)
    context.show(f"retiring {station.id} at {peer.id}")
    station_command("stations", "retire", peer.directory, station.id)
    station.retired = True
    if code := station.wait_end():
        raise CommandFailed(f"{station.id} retired with code {code}:\n{station.output()[-2000:]}")
    station.kill()  # closes the proxies in front of it


def rekey(context: Context) -> None:
    """Replace a host's device. Where failover must hide an outage, the station that enrolled the host is down."""
    group, hosts = context.group, context.hosts
    host = context.rng.choice(NAMES)
    slot = group.admin.hosts.get(host).slot
    down = [each for each in group.members if each.slot == slot and context.survives_an_outage]
    station = context.rng.choice([each for each in group.members if each not in down])
    context.show(f"replacing the device of {host} at {station.id}" + "".join(f", without {each.id}" for each in down))
    worker = hosts.worker_of[host]
    worker.kill()
    with killed(*down):
        hosts.give_new_device(host, station.admin.hosts.rekey(host).credential)
        worker.start()
        # The checker takes both devices for one sender. So the new one stays quiet until all stations have the messages
        # of the old one.
        hosts.load(name for name in worker.hosts if name != host)
        hosts.wait_attached([host])


def rotate(context: Context) -> None:
    station = context.rng.choice(context.group.members)
    context.show(f"rotating the keys of {station.id}")
    key = _link_key(station, station)
    station_command("keys", "rotate", station.directory)
    expect(lambda: (s.id for s in context.group.members if _link_key(s, station) == key), "the old key is dropped at")


def _link_key(at: Station, of: Station) -> str:
    return at.admin.config.get(f"stations/{of.id}").value["keys"][0]


def _back_up(context: Context, station: Station) -> Path:
    backup = context.group.directory / f"{station.id}.backup"
    context.show(f"backing up {station.id}")
    station_command("backup", station.directory, backup)
    context.pause(0.4)
    return backup


def _lose(context: Context, station: Station) -> None:
    """Destroy a station, mostly after it has been cut off for a while, and wait until its peers miss it."""
    group = context.group
    context.discards = context.copies == 1
    if group.peers_of(station) and context.chance(0.7):
        context.show(f"cutting {station.id} from its peers")
        group.cut(station.id, silent=True)
        context.pause(0.4)
        if context.chance():
            host = context.rng.choice(NAMES)
            context.show(f"holding all data from {station.id} to {host}")
            group.links.of_hosts[host, station.id].blackhole(up=False, down=True)
        context.pause(0.2)
    context.show(f"destroying {station.id}")
    group.destroy(station)
    group.keep_lost(station)
    context.pause(0.8)
    for proxy in group.links.select(station.id, None) if group.peers_of(station) else ():
        proxy.cut()  # saves the wait for the connections' own timeout
    group.wait_unlinked(station)


def _remove(context: Context, station: Station) -> None:
    station.retired = True
    shutil.rmtree(station.directory)
    context.group.reconnect(station)


def _keep_hosts_away(context: Context, station: Station) -> None:
    """Cut all hosts from a station, and wait until it writes no more entries about them."""
    for host in NAMES:
        context.group.cut(host, station.id)
    context.exchange_messages()
    context.pause(0.4)


def _wait_collected(context: Context, station: Station) -> None:
    """Wait until a station has settled an entry that it has yet to write. It then never sends that entry again."""

    def streams(count: str) -> int:
        return sum(stream[count] for stream in context.group.status_of(station)["streams"])

    stored = streams("stored")
    wait_for(lambda: streams("settled") > stored, f"a collection at {station.id}")


def _catches_up(context: Context, station: Station) -> bool:
    """Return True if a rolled-back station works, and False if it stops as it should. Raises GroupError otherwise."""

    def is_starting() -> Iterable[str]:
        status = station.status()  # None while the station starts or exits
        if station.running and not (status and status["health"]["ready"]):
            yield station.id

    try:
        expect(is_starting, "the old copy stops or is ready")
        context.exchange_messages(unless=lambda: not station.running)
        context.group.wait_replicated()
        return True
    except Error:
        if station.running:
            raise
    if station.wait_end() != ROLLED_BACK or rollback_reason(station.directory) is None:
        raise CommandFailed(f"{station.id} has exited without noting a rollback:\n{station.output()[-2000:]}")
    station.kill()  # closes the proxies in front of it
    context.hosts.load(context.hosts.present)
    return False
