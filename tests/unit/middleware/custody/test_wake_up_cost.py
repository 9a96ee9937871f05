"""A host that attaches, fetches its messages and leaves costs no run of the timers, and no search of the log."""

from __future__ import annotations

import pytest

from roamcast.middleware.model.backlog import MemoryBacklog
from roamcast.middleware.model.host_frames import Detach
from roamcast.middleware.model.settings import SECOND
from roamcast.middleware.station.core import StationCore
from tests.unit.middleware.custody.on_topics import configure


@pytest.fixture
def routine(monkeypatch) -> list[bool]:
    """For each frame from a host, whether a driver may omit the timers, and need not run them at once either."""
    verdicts, receive = [], StationCore.receive_host

    def recording(core, *arguments):
        receive(core, *arguments)
        verdicts.append(core.is_routine and core.next_deadline() > core.station.now)

    monkeypatch.setattr(StationCore, "receive_host", recording)
    return verdicts


@pytest.mark.parametrize("presence", [False, True])
def test_only_presence_needs_the_timers_after_a_detach(net, pair, routine, presence):
    a, _ = pair
    configure(net, presence=presence)
    net.run(SECOND)
    a.transmit(Detach(a.epoch))
    assert routine[-1] != presence


def test_a_hello_is_routine_unless_the_host_must_wait(net, pair):
    a, _ = pair
    for slot, is_routine in ((1, True), (2, False)):
        core, seen = net.cores[slot], []
        expire = core.expire
        core.expire = lambda core=core, seen=seen, expire=expire: (seen.append(core.is_routine), expire())
        a.hello(slot)
        assert seen == [is_routine]
        a.ack()


def test_a_mailbox_without_acknowledged_messages_is_read_without_a_search(net, pair, monkeypatch):
    a, b = pair
    a.transmit(Detach(a.epoch))
    b.write(b"first", b"second", to="a")
    net.run(30 * SECOND)
    assert net.spooled(1, a) == [b"first", b"second"]
    searches, search = [], MemoryBacklog.of_stream
    monkeypatch.setattr(MemoryBacklog, "of_stream", lambda *arguments: searches.append(arguments) or search(*arguments))
    a.attach(1)
    assert a.entries()[-2:] == [b"first", b"second"] and not searches
