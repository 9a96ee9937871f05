"""A station on a system that does not count a connection's bytes says so, serves its hosts, and bounds its growth."""

from __future__ import annotations

import errno
import os
import socket
import termios
from contextlib import closing

import pytest

from roamcast.mh_agent import Agent
from roamcast.middleware.model.host_frames import Ping
from roamcast.middleware.model.settings import MIB
from roamcast.mss_station.net import guard
from roamcast.mss_station.system.memory import resident_bytes, return_free_memory
from roamcast.transport.sockets import accepted
from roamcast.transport.sockets.accepted import can_measure_connections
from roamcast.transport.wire.host import encode_up
from tests.integration.station.conftest import PATIENCE_S, until
from tests.integration.station.raw_connections import PART, assert_served, closed
from tests.support.kernels import needs_byte_counts
from tests.support.wire_hosts import MORE, WireHost

pytestmark = pytest.mark.usefixtures("short_timers")


@pytest.fixture(autouse=True)
def new_trial():
    can_measure_connections.cache_clear()
    yield
    can_measure_connections.cache_clear()


def report_zeros(monkeypatch):
    real = socket.socket.getsockopt

    def getsockopt(self, *option):
        is_info = option[:2] == (socket.IPPROTO_TCP, getattr(socket, "TCP_INFO", None))
        return bytes(option[2]) if is_info else real(self, *option)

    monkeypatch.setattr(socket.socket, "getsockopt", getsockopt)


def refuse_the_output_queue(monkeypatch):
    real = accepted.fcntl.ioctl

    def ioctl(descriptor, request, *more):
        if request == termios.TIOCOUTQ:
            raise OSError(errno.ENOTTY, os.strerror(errno.ENOTTY))
        return real(descriptor, request, *more)

    monkeypatch.setattr(accepted.fcntl, "ioctl", ioctl)


def lack_the_option(monkeypatch):
    monkeypatch.delattr(socket, "TCP_INFO", raising=False)


@pytest.mark.parametrize("imitate", [report_zeros, refuse_the_output_queue, lack_the_option])
def test_the_station_warns_once_and_still_identifies_its_hosts(make_group, monkeypatch, caplog, imitate):
    imitate(monkeypatch)
    group = make_group(1)
    credential = group.enrol("ann")
    station = group.start("s1")
    ann = group.host(credential, 1)
    ann.attach()
    monkeypatch.setattr(guard, "FIRST_FRAME_WAIT", 0)
    station.call(lambda engine: engine.hosts._guard.expire())
    assert_served(ann)
    assert closed(station) == {}
    assert caplog.text.count("connections_unmeasured") == 1
    assert station.status()["station"]["measures_connections"] is False


@needs_byte_counts
def test_a_linux_kernel_causes_no_warning(make_group, caplog):
    assert make_group(1).start("s1").status()["station"]["measures_connections"] is True
    assert "connections_unmeasured" not in caplog.text


@needs_byte_counts
def test_a_loopback_interface_that_is_down_does_not_turn_the_limits_off(monkeypatch):
    def connect(*_):
        raise OSError(errno.ENETUNREACH, os.strerror(errno.ENETUNREACH))

    monkeypatch.setattr(socket.socket, "connect", connect)
    assert can_measure_connections()


@pytest.mark.skipif(not resident_bytes(), reason="needs Linux, for the size of the process")
def test_an_endless_message_is_cut_off_and_other_hosts_lose_nothing(make_group, monkeypatch, caplog):
    report_zeros(monkeypatch)
    refuse_the_output_queue(monkeypatch)
    group = make_group(1)
    group.configure("connection-memory-max", "32MiB")
    credentials = group.enrol("ann"), group.enrol("eve")
    return_free_memory()
    group.start("s1")
    with Agent(credentials[0]) as ann:
        for is_identified in (True, False):
            ann.send("ann", "before")
            with closing(WireHost(credentials[1])) as eve:
                if is_identified:
                    eve.send(encode_up(Ping(1, 0)))
                    assert eve.tcp.recv(1)
                with pytest.raises(ConnectionError):
                    for _ in range(400 * MIB // len(PART)):
                        eve.send(PART, 1, MORE)
            ann.send("ann", "after")
            assert [ann.receive(PATIENCE_S).text for _ in range(2)] == ["before", "after"]
    until(lambda: "has grown by over connection-memory-max" in caplog.text)
