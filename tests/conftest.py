"""Shared test set-up: check which copy of the code is imported; provide seeds and a stub resolver."""

from __future__ import annotations

import gc
import importlib
import os
import signal
import socket
import sys
import sysconfig
import threading
import zlib
from collections.abc import Generator, Iterator
from contextlib import suppress
from pathlib import Path
from typing import Any

import hypothesis
import pytest

from roamcast.transport.signal_handlers import restoring_handlers

if signal.getsignal(signal.SIGINT) is signal.SIG_IGN:
    # A shell makes background jobs ignore SIGINT, and the processes that tests start would inherit that.
    signal.signal(signal.SIGINT, signal.default_int_handler)
if signal.getsignal(signal.SIGHUP) is signal.SIG_IGN:
    # So does nohup with SIGHUP. A handler that does nothing protects the run too, and is not inherited.
    signal.signal(signal.SIGHUP, lambda *_: None)

os.environ.pop("NOTIFY_SOCKET", None)  # stations of tests must not notify the machine's service manager

pytest_plugins = ["tests.tiers.selection"]

FOLDERS = ("analytics", "mh_agent", "middleware", "mss_station", "transport")
RUN_SEED = os.environ.get("ROAMCAST_SEED") or "0"

# Hypothesis draws the same examples in every run, unless a seed is chosen. Its time limits fail on a busy machine.
hypothesis.settings.register_profile(
    "roamcast",
    derandomize=RUN_SEED == "0",
    database=None,
    deadline=None,
    suppress_health_check=[hypothesis.HealthCheck.too_slow],
)
hypothesis.settings.load_profile("roamcast")


@pytest.hookimpl(tryfirst=True)
def pytest_configure(config: pytest.Config) -> None:
    config.addinivalue_line("markers", "seeded: the test's input depends on ROAMCAST_SEED")
    config.addinivalue_line("markers", "spark: the test starts Spark, so it runs in the stage that shares one JVM")
    if RUN_SEED != "0":
        config.option.hypothesis_seed = RUN_SEED


def pytest_itemcollected(item: pytest.Function) -> None:
    has_own_seeds = hasattr(item, "callspec") and "seed" in item.callspec.params
    if ("seed" in item.fixturenames and not has_own_seeds) or hypothesis.is_hypothesis_test(item.obj):
        item.add_marker("seeded")
    if "spark" in item.fixturenames:
        item.add_marker("spark")


@pytest.hookimpl(wrapper=True)
def pytest_collection() -> Generator[None, Any, Any]:
    """Keep the garbage collector away from the modules and tests, which live until the run ends."""
    gc.set_threshold(200_000)
    try:
        return (yield)
    finally:
        gc.freeze()
        gc.set_threshold(10_000)


@pytest.fixture(autouse=True)
def restore_signal_handlers() -> Iterator[None]:
    """A test that runs a program's `main` in this process must not make the run ignore Ctrl-C."""
    with restoring_handlers():
        yield


@pytest.hookimpl(wrapper=True)
def pytest_report_to_serializable() -> Generator[None, Any, Any]:
    """Escape lone surrogates in a report. A parallel run cannot pass them between its processes, and would abort."""
    return _encodable((yield))


def _encodable(value: Any) -> Any:
    if isinstance(value, str):
        return value.encode(errors="backslashreplace").decode()
    if isinstance(value, dict):
        return {key: _encodable(item) for key, item in value.items()}
    return type(value)(map(_encodable, value)) if type(value) in (list, tuple) else value


@pytest.fixture
def seed(request: pytest.FixtureRequest) -> int:
    """A seed that depends only on the test's name and ROAMCAST_SEED."""
    value = zlib.crc32(f"{RUN_SEED} {request.node.name}".encode()) % 1_000_000
    print(f"seed {value}; repeat with ROAMCAST_SEED={RUN_SEED}")
    return value


def pytest_sessionstart(session: pytest.Session) -> None:
    """Under tox, refuse to test the checkout in place of the installed wheel."""
    if os.environ.get("ROAMCAST_UNDER_TEST") == "wheel":
        found = Path(importlib.import_module("roamcast.middleware").__file__ or "")
        if not found.is_relative_to(sysconfig.get_path("purelib")):
            raise pytest.UsageError(f"the installed wheel is to be tested, but roamcast comes from {found}")


@pytest.fixture(scope="session", autouse=True)
def only_the_namespace_is_imported() -> Iterator[None]:
    """Fail the last test of a run in which a folder was imported bare: there would be two copies of its classes."""
    yield
    bare = [name for name in FOLDERS if name in sys.modules]
    assert not bare, f"imported without the namespace: {bare}"


class StubDns:
    """Stands in for `getaddrinfo`, so that no query leaves the process."""

    def __init__(self) -> None:
        self.records: dict[str, list[str]] = {}
        self.asked: list[str] = []
        self.answering = threading.Event()
        """Lookups of names block while this is clear."""
        self.answering.set()
        self._real = socket.getaddrinfo

    def getaddrinfo(self, host: str, port: int, *args: Any, **options: Any) -> list[Any]:
        with suppress(socket.gaierror):
            return self._numeric(host, port)
        self.asked.append(host)
        self.answering.wait()
        if host not in self.records:
            raise socket.gaierror(socket.EAI_NONAME, "Name or service not known")
        return [found for address in self.records[host] for found in self._numeric(address, port)]

    def _numeric(self, host: str, port: int) -> list[Any]:
        return self._real(host, port, type=socket.SOCK_STREAM, flags=socket.AI_NUMERICHOST)


@pytest.fixture
def dns(monkeypatch: pytest.MonkeyPatch) -> Iterator[StubDns]:
    stub = StubDns()
    monkeypatch.setattr(socket, "getaddrinfo", stub.getaddrinfo)
    yield stub
    stub.answering.set()


@pytest.fixture
def closed_endpoint() -> Iterator[str]:
    """An endpoint that refuses connections. Its port stays bound, so that no other process can listen there."""
    with socket.socket() as reserved:
        reserved.bind(("127.0.0.1", 0))
        yield f"tcp://127.0.0.1:{reserved.getsockname()[1]}"


@pytest.fixture
def ipv6() -> None:
    """Skip the test on a machine without an IPv6 loopback address."""
    try:
        socket.create_server(("::1", 0), family=socket.AF_INET6).close()
    except OSError:
        pytest.skip("needs the address ::1: enable IPv6 on the loopback interface")
