"""The control socket between commands and a running station."""

from __future__ import annotations

import contextlib
import json
import select
import socket
import stat
import sys
import tempfile
import threading
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from roamcast.mss_station.system import control
from roamcast.mss_station.system.clock import Clock
from roamcast.mss_station.system.control import (
    CLIENTS_MAX,
    REQUEST_BYTES_MAX,
    ControlError,
    NotRunning,
    TooManyClients,
    ask,
)
from roamcast.mss_station.system.control_server import IDLE_S, Client, ControlServer
from roamcast.mss_station.system.loop import EventLoop


def connect(client: socket.socket, directory: Path) -> None:
    with control.socket_address(directory) as address:
        client.connect(address)


def bind(listener: socket.socket, directory: Path) -> None:
    with control.socket_address(directory) as address:
        listener.bind(address)


class Loop:
    """A control server in a thread, which answers each request with that request."""

    def __init__(self, directory: Path) -> None:
        self.loop = EventLoop(Clock())
        self.server = ControlServer(directory, self.loop, self.handle)
        self.asked = 0
        self.thread = threading.Thread(target=self.run)
        self.thread.start()

    def run(self) -> None:
        while self.loop.run_once():
            pass

    def handle(self, client: Client, request: dict[str, Any]) -> None:
        self.asked += 1
        client.answer({"ok": True, "asked": request, "large": "x" * request.get("size", 0)})

    def close(self) -> None:
        self.loop.stop()
        self.thread.join()
        self.server.close()
        self.loop.close()


@pytest.fixture
def loop(tmp_path: Path) -> Iterator[Loop]:
    loop = Loop(tmp_path)
    yield loop
    loop.close()


def test_a_request_is_answered(loop: Loop, tmp_path: Path) -> None:
    assert ask(tmp_path, {"command": "status"})["asked"] == {"command": "status"}


def test_a_large_answer_arrives_whole(loop: Loop, tmp_path: Path) -> None:
    assert len(ask(tmp_path, {"size": 5_000_000})["large"]) == 5_000_000


def test_only_the_owner_may_open_the_socket(loop: Loop, tmp_path: Path) -> None:
    assert stat.S_IMODE((tmp_path / "control").stat().st_mode) == 0o600


def raw(directory: Path, data: bytes) -> bytes:
    with socket.socket(socket.AF_UNIX) as connection:
        connect(connection, directory)
        try:
            connection.sendall(data)
            return connection.recv(1_000)
        except OSError:
            return b""


def test_malformed_requests_are_refused_and_others_are_served(loop: Loop, tmp_path: Path) -> None:
    assert b'"ok": false' in raw(tmp_path, b"nonsense\n")
    assert b'"ok": false' in raw(tmp_path, b"[1]\n")
    assert raw(tmp_path, b"x" * (2 * REQUEST_BYTES_MAX)) == b""
    assert ask(tmp_path, {"command": "status"})["ok"]


def served_again(directory: Path) -> bool:
    """Return whether a request succeeds once the server has noticed a disconnection."""
    end = time.monotonic() + 10
    while time.monotonic() < end:
        with contextlib.suppress(ControlError, TooManyClients):
            return bool(ask(directory, {})["ok"])
    return False


def test_clients_beyond_the_limit_are_refused(loop: Loop, tmp_path: Path) -> None:
    clients = [socket.socket(socket.AF_UNIX) for _ in range(CLIENTS_MAX)]
    for client in clients:
        connect(client, tmp_path)
        client.sendall(b"{}\n")
        client.recv(1_000)
    with pytest.raises(TooManyClients, match=f"{CLIENTS_MAX} commands are connected to this station"):
        ask(tmp_path, {})
    clients.pop().close()
    assert served_again(tmp_path)
    for client in clients:
        client.close()


@pytest.mark.skipif(sys.platform != "linux", reason="needs Linux: other systems refuse a client if the backlog is full")
def test_a_full_listen_backlog_is_reported(tmp_path: Path) -> None:
    with socket.socket(socket.AF_UNIX) as listener, contextlib.ExitStack() as clients:
        bind(listener, tmp_path)
        listener.listen(0)
        with contextlib.suppress(BlockingIOError):
            while True:
                client = clients.enter_context(socket.socket(socket.AF_UNIX))
                client.setblocking(False)
                connect(client, tmp_path)
        with pytest.raises(TooManyClients, match="too many commands wait"):
            ask(tmp_path, {})


@pytest.mark.full
def test_a_client_that_does_not_read_its_answers_is_throttled_and_others_are_served(loop: Loop, tmp_path: Path) -> None:
    with socket.socket(socket.AF_UNIX) as greedy:
        connect(greedy, tmp_path)
        greedy.sendall(b"".join(b'{"size": 1000000, "n": %d}\n' % n for n in range(200)))
        assert all(ask(tmp_path, {})["ok"] for _ in range(20))
        assert loop.asked <= 20 + 3
        with greedy.makefile("rb") as lines:
            assert [json.loads(lines.readline())["asked"]["n"] for _ in range(200)] == list(range(200))


class Bench:
    """A server whose loop, clock and answers the test controls."""

    def __init__(self, directory: Path) -> None:
        self.now = 0.0
        self.asked: list[tuple[Client, str]] = []
        self.directory = directory
        self.loop = EventLoop(Clock())
        self.loop.add_deadline(lambda: 0)
        self.server = ControlServer(directory, self.loop, self.handle, lambda: self.now)

    def handle(self, client: Client, request: dict[str, Any]) -> None:
        self.asked.append((client, request["name"]))

    def turn(self) -> None:
        """Run enough iterations to accept a client, read its requests and answer them."""
        for _ in range(5):
            self.loop.run_once()

    def client(self, *names: str) -> socket.socket:
        client = socket.socket(socket.AF_UNIX)
        connect(client, self.directory)
        client.sendall(b"".join(b'{"name": "%s"}\n' % name.encode() for name in names))
        self.turn()
        client.setblocking(False)
        return client


@pytest.fixture
def bench(tmp_path: Path) -> Iterator[Bench]:
    bench = Bench(tmp_path)
    yield bench
    bench.server.close()
    bench.loop.close()


def test_a_request_is_handled_after_the_previous_one_is_answered(bench: Bench) -> None:
    with bench.client("one", "two"):
        (first,) = bench.asked
        first[0].answer({"ok": True})
        bench.turn()
        assert [name for _, name in bench.asked] == ["one", "two"]


def test_a_client_that_goes_with_requests_left_is_noticed(bench: Bench) -> None:
    gone: list[bool] = []
    client = bench.client("one", "two")
    bench.asked[0][0].begin_session(lambda: gone.append(True))
    client.close()
    bench.turn()
    assert gone == [True] and len(bench.asked) == 1


def test_silent_and_stalled_clients_are_disconnected_and_waiting_ones_are_not(bench: Bench) -> None:
    silent, waits, stays, deaf, answered = (
        bench.client(*names) for names in ([], ["waits"], ["stays"], ["deaf"], ["answered"])
    )
    for client, name in bench.asked:
        if name in ("stays", "deaf"):
            client.begin_session(lambda: None)
        if name != "waits":
            client.answer({"ok": True, "large": "x" * (5_000_000 if name == "deaf" else 1)})
    bench.turn()
    for now, hung_up in ((IDLE_S, []), (IDLE_S + 1, [silent, deaf, answered])):
        bench.now = now
        bench.turn()
        assert [one for one in (silent, waits, stays, deaf, answered) if ended(one)] == hung_up
    bench.asked[0][0].answer({"ok": True})
    bench.turn()
    assert json.loads(waits.recv(1_000)) == {"ok": True}, "waiting for an answer is not idling"
    for client in (silent, waits, stays, deaf, answered):
        client.close()


def ended(client: socket.socket) -> bool:
    """Return whether the server has closed the connection, without reading from it."""
    poll = select.poll()
    poll.register(client, 0)
    return bool(poll.poll(0))


def test_a_missing_station_raises_not_running(tmp_path: Path) -> None:
    with pytest.raises(NotRunning):
        ask(tmp_path, {})


def test_the_socket_of_a_killed_station_is_no_obstacle(tmp_path: Path) -> None:
    left = socket.socket(socket.AF_UNIX)
    bind(left, tmp_path)
    left.close()
    with pytest.raises(NotRunning):
        ask(tmp_path, {})
    loop = Loop(tmp_path)
    assert ask(tmp_path, {})["ok"]
    loop.close()
    assert not (tmp_path / "control").exists()


def test_a_long_path_works(tmp_path: Path) -> None:
    deep = tmp_path / ("d" * 120)
    deep.mkdir()
    loop = Loop(deep)
    assert ask(deep, {})["ok"]
    loop.close()


@pytest.fixture
def deep(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """A relative path that is too long in bytes but not in characters, on a system without /proc."""
    monkeypatch.setattr(control, "DESCRIPTORS", tmp_path / "no-proc")
    monkeypatch.chdir(tmp_path)
    (path := Path("駅" * 40)).mkdir()
    return path


@pytest.mark.parametrize("temporary", [None, "駅" * 40, "missing"], ids=["usual", "long", "missing"])
def test_a_long_path_works_without_proc(deep: Path, monkeypatch: pytest.MonkeyPatch, temporary: str | None) -> None:
    monkeypatch.setattr(tempfile, "tempdir", temporary)
    with pytest.raises(NotRunning):
        ask(deep, {})
    with contextlib.closing(Loop(deep)):
        assert ask(deep, {})["ok"]
        with control.socket_address(deep) as address:
            folder = Path(address).parents[1]
            assert stat.S_IMODE(folder.stat().st_mode) == 0o700
        assert not folder.exists()
        assert list(deep.iterdir()) == [deep / "control"]


def test_a_long_path_that_cannot_be_shortened_is_named_as_the_cause(
    deep: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(control, "LINK_PARENTS", ["missing"])
    with pytest.raises(control.ControlError, match="at most 100 bytes"):
        ask(deep, {})
    with contextlib.closing(EventLoop(Clock())) as loop, pytest.raises(control.ControlError, match="at most 100 bytes"):
        ControlServer(deep, loop, lambda *_: None)
