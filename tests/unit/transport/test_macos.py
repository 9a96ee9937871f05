"""File limits, sockets and wheels as macOS has them, imitated on any system."""

from __future__ import annotations

import os
import resource
import socket
import stat
from contextlib import ExitStack
from pathlib import Path
from types import SimpleNamespace

import pytest
from packaging.requirements import Requirement

from roamcast.transport import descriptors
from roamcast.transport.forks import CloseOnFork
from roamcast.transport.sockets import accepted
from roamcast.transport.sockets.file_limit import raise_file_limit

UNLIMITED = resource.RLIM_INFINITY


@pytest.mark.parametrize(
    ("soft", "hard", "kernel_max", "refusal", "expected"),
    [
        (256, UNLIMITED, 245_760, ValueError, 65_536),
        (256, UNLIMITED, 24_576, ValueError, 10_240),
        (256, UNLIMITED, 24_576, None, 24_576),
        (256, 10_240, 4_000, ValueError, 2_560),
        (256, 1_024, 24_576, ValueError, 1_024),
        (256, UNLIMITED, 0, PermissionError, 256),
        (20_000, UNLIMITED, 24_576, ValueError, 20_000),
    ],
)
def test_the_file_limit_rises_as_far_as_the_kernel_allows(
    monkeypatch: pytest.MonkeyPatch,
    soft: int,
    hard: int,
    kernel_max: int,
    refusal: type[Exception] | None,
    expected: int,
) -> None:
    limits = [soft, hard]

    def setrlimit(_: int, wanted: tuple[int, int]) -> None:
        if wanted[0] > kernel_max and refusal is not None:
            raise refusal
        limits[:] = min(wanted[0], kernel_max), wanted[1]

    monkeypatch.setattr(resource, "getrlimit", lambda _: tuple(limits))
    monkeypatch.setattr(resource, "setrlimit", setrlimit)
    assert raise_file_limit() == expected
    assert limits == [expected, hard]


@pytest.fixture
def without_inodes(monkeypatch: pytest.MonkeyPatch) -> None:
    def fstat(descriptor: int) -> SimpleNamespace:
        return SimpleNamespace(st_dev=0, st_ino=0, st_mode=os.fstat(descriptor).st_mode)

    monkeypatch.setattr(descriptors, "os", SimpleNamespace(fstat=fstat))


@pytest.mark.usefixtures("without_inodes")
@pytest.mark.parametrize("is_reused", [False, True])
def test_a_child_drops_only_the_registered_connection_without_inodes(is_reused: bool) -> None:
    with socket.create_server(("127.0.0.1", 0)) as listener, ExitStack() as stack:
        ours, other = (stack.enter_context(socket.create_connection(listener.getsockname(), 60)) for _ in range(2))
        registration = CloseOnFork(ours.fileno())
        stack.callback(registration.cancel)
        if is_reused:
            os.dup2(other.fileno(), ours.fileno())
        registration.drop()
        assert stat.S_ISSOCK(os.fstat(ours.fileno()).st_mode) is is_reused


@pytest.mark.usefixtures("without_inodes")
def test_a_reused_descriptor_is_recognised_without_inodes() -> None:
    with socket.create_server(("127.0.0.1", 0)) as listener, ExitStack() as stack:
        address = listener.getsockname()
        clients = [stack.enter_context(socket.create_connection(address, 60)) for _ in range(2)]
        first, second = (stack.enter_context(listener.accept()[0]) for _ in clients)
        connection = accepted.Accepted.find(first.fileno(), address[1])
        assert connection is not None and connection.is_open
        for successor in (second, listener, stack.enter_context(open(os.devnull))):
            os.dup2(successor.fileno(), first.fileno())
            assert not connection.is_open
            connection.shut_down()
        second.sendall(b"!")
        assert clients[1].recv(1) == b"!"


@pytest.mark.parametrize(
    ("system", "machine", "is_held_back"),
    [("darwin", "x86_64", True), ("darwin", "arm64", False), ("linux", "x86_64", False)],
)
def test_only_intel_macs_get_an_older_cryptography(system: str, machine: str, is_held_back: bool) -> None:
    lines = (Path(__file__).parents[3] / "constraints.txt").read_text().splitlines()
    pins = [Requirement(line.partition("#")[0]) for line in lines if line.startswith("cryptography")]
    (pin,) = (each for each in pins if each.marker.evaluate({"sys_platform": system, "platform_machine": machine}))
    assert ("48.0.1" in pin.specifier) is is_held_back
