"""A station beside a peer of an older release: it waits before it migrates its store, and pauses its hosts after."""

from __future__ import annotations

import socket
import threading
from collections.abc import Iterator
from contextlib import ExitStack, closing, contextmanager
from pathlib import Path

import pytest
import zmq

from roamcast.middleware.model.host_frames import NoSession, Uack, Wait
from roamcast.middleware.model.settings import MS
from roamcast.middleware.model.station_frames import Refusal
from roamcast.mss_station import Admin, Station
from roamcast.mss_station.cli import main
from roamcast.mss_station.errors import NotNow
from roamcast.mss_station.monitoring.health import Reason
from roamcast.mss_station.store import STORE_NAME, needs_migration
from roamcast.mss_station.store.opening import connect
from roamcast.mss_station.store.own_row import change_own
from roamcast.mss_station.store.schema import schema_checksum
from roamcast.mss_station.system.files import read_station
from roamcast.transport.sockets.context import new_context
from roamcast.transport.sockets.station import bind_stations
from roamcast.transport.sockets.zap import ZapResponder
from roamcast.transport.wire.peer import encode_peer

REFUSAL = encode_peer(Refusal("version", "'s2' uses station link 2.4 and 's1' uses 3.0; upgrade all stations"))


def give_format_9(directory: Path) -> None:
    with closing(connect(directory / STORE_NAME, "rw")) as connection:
        connection.execute("DROP TABLE run")
        connection.execute("DELETE FROM row_count WHERE name = 'run'")
        change_own(connection, schema_checksum=schema_checksum(connection, 9))
        connection.execute("PRAGMA user_version = 9")


@contextmanager
def older_peer(directory: Path) -> Iterator[None]:
    """Listen in the place of the station in `directory`, and refuse the version of every frame."""
    config, context, stop = read_station(directory), new_context(), threading.Event()
    zap = ZapResponder(context, lambda *_: "station:s1", lambda *_: None)
    router = bind_stations(context, config.bind_stations, config.keys)

    def serve() -> None:
        while not stop.is_set():
            readable, _, _ = zmq.select([zap.socket, router], [], [], 0.02)
            if zap.socket in readable:
                zap.answer()
            if router in readable:
                router.send_multipart([router.recv_multipart()[0], REFUSAL])

    thread = threading.Thread(target=serve)
    thread.start()
    try:
        yield
    finally:
        stop.set()
        thread.join()
        zap.close()
        context.destroy(0)


def frozen_peer(directory: Path) -> socket.socket:
    """Listen in the place of the station in `directory`, and never accept."""
    host, _, port = read_station(directory).bind_stations.removeprefix("tcp://").rpartition(":")
    return socket.create_server((host, int(port)))


@contextmanager
def starting(directory: Path, **options) -> Iterator[Station]:
    with Station(directory, **options) as station:
        thread = threading.Thread(target=station.run)
        thread.start()
        try:
            yield station
        finally:
            station.stop()
            thread.join()


@pytest.fixture
def pair(make_group, monkeypatch):
    """Two stopped stations with stores of format 9."""
    monkeypatch.setattr("roamcast.mss_station.net.version_probe.CONNECT_WAIT", 500 * MS)
    group = make_group(2)
    for name in group.names:
        give_format_9(group.path(name))
    return group


def test_a_station_migrates_its_store_only_when_the_older_peer_has_stopped(pair, until, caplog):
    caplog.set_level("INFO", "roamcast")
    path, reports = pair.path("s1"), []
    stored = (path / STORE_NAME).read_bytes()
    with ExitStack() as peer:
        peer.enter_context(older_peer(pair.path("s2")))
        with starting(path, on_health=reports.append) as station:
            until(lambda: Admin(path).health().reason is Reason.AWAITING_UPGRADE)
            assert "awaiting_upgrade: s2 runs an older release" in caplog.text
            assert reports[0] == Admin(path).health() and not station.ready.is_set()
            with pytest.raises(NotNow, match="stop all stations of the older release"):
                Admin(path).settings.set("presence", True)
        assert (path / STORE_NAME).read_bytes() == stored and needs_migration(path)
        with starting(path) as station:
            until(lambda: Admin(path).health().reason is Reason.AWAITING_UPGRADE)
            peer.close()
            until(station.ready.is_set)
    assert not needs_migration(path) and caplog.text.count("store_migrated: from format 9 to 10") == 1


REFUSED = """status; status --json; doctor; invite; keys rotate; stations list; stations retire s2 --lost; mail read;
mail send s2 x; topics list; topics add news; host-groups add crew ann; hosts enrol bob --out FILE; hosts revoke ann;
hosts erase ann; hosts rekey ann --out FILE; config set settings/presence on; config delete settings/away-max;
config apply open-signup; config sync; config declare-fresh"""
ANSWERED = "config list; config get settings/copies; hosts list; host-groups list; logs verify; backup FILE"


def test_every_request_to_a_waiting_station_gets_the_reason(make_group, until, tmp_path, capsys):
    group = make_group(2)
    group.enrol("ann")
    path = group.path("s1")
    give_format_9(path)

    def run(line: str) -> int:
        words = [str(tmp_path / "file") if word == "FILE" else word for word in line.split()]
        at = 1 if words[0] in ("status", "doctor", "invite", "backup") else 2
        return main([*words[:at], str(path), *words[at:]])

    with older_peer(group.path("s2")), starting(path):
        until(lambda: Admin(path).health().reason is Reason.AWAITING_UPGRADE)
        for line in REFUSED.split(";"):
            assert (run(line), "s2 runs an older release" in capsys.readouterr().err) == (3, True), line
        for line in ANSWERED.split(";"):
            assert run(line) == 0, line
        for call in (Admin(path).status, Admin(path).hosts.waiting, Admin(path).config.declare_fresh):
            with pytest.raises(NotNow, match="s2 runs an older release"):
                call()
    assert needs_migration(path)


@pytest.mark.parametrize("command", ["config set DIR settings/presence on", "compact DIR", "keys rotate DIR"])
def test_a_command_does_not_migrate_the_store_beside_an_older_peer(pair, command, capsys):
    arguments = [str(pair.path("s1")) if word == "DIR" else word for word in command.split()]
    with older_peer(pair.path("s2")):
        assert main(arguments) == 3
    assert "s2 runs an older release" in capsys.readouterr().err and needs_migration(pair.path("s1"))
    assert main(arguments) == 0 and not needs_migration(pair.path("s1"))


def test_a_frozen_peer_is_awaited_unless_the_station_runs_alone(pair, until):
    path = pair.path("s1")
    with frozen_peer(pair.path("s2")):
        with starting(path):
            until(lambda: "no answer comes from s2" in Admin(path).health().text)
        assert needs_migration(path)
        pair.start("s1", alone=True)


def test_a_peer_that_neither_accepts_nor_refuses_connections_counts_as_stopped(pair):
    with frozen_peer(pair.path("s2")) as listener, ExitStack() as queued:
        listener.listen(0)  # the kernel ignores further connections once its queue is full
        with pytest.raises(TimeoutError):
            for _ in range(8):
                queued.enter_context(socket.create_connection(listener.getsockname(), 0.5))
        pair.start("s1")
    assert not needs_migration(pair.path("s1"))


@pytest.mark.parametrize("together", [True, False])
def test_upgraded_stations_do_not_wait_for_each_other(pair, until, together, caplog):
    with starting(pair.path("s1")) as first:
        until(lambda: together or first.ready.is_set())
        with starting(pair.path("s2")):
            until(lambda: all(Admin(pair.path(name)).health().ready for name in pair.names))
    assert "awaiting_upgrade" not in caplog.text and "went_back" not in caplog.text


def test_a_migrated_station_serves_no_host_while_an_older_peer_runs(make_group, until):
    group = make_group(2)
    group.configure("copies", "1")
    ann, admin = group.enrol("ann"), Admin(group.path("s1"))
    group.start("s1", alone=True)
    host = group.host(ann, 1)
    welcome = host.attach()
    again = {"last_epoch": 1, "c": welcome.at}
    with older_peer(group.path("s2")):
        host.receive(NoSession)
        host.broadcast(1, b"early")
        assert "s2 runs an older release" in host.receive(Wait).reason
        assert admin.health().reason is Reason.AWAITING_UPGRADE and not admin.status().details["attached"]
    host.receive(NoSession)
    assert host.attach(2, **again).last_number == 0
    host.broadcast(1, b"late", 2)
    assert host.receive(Uack).last_number == 1 and admin.health().ready
