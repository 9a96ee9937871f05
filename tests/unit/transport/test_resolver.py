"""Name lookups run in the background, and their addresses are offered in turn."""

from __future__ import annotations

import threading
from typing import Any

import pytest

from roamcast.transport.sockets import address_cycle
from roamcast.transport.sockets.address_cycle import AddressCycle
from roamcast.transport.sockets.resolver import Lookup


def finish_lookups() -> None:
    for thread in threading.enumerate():
        if thread.name == "roamcast lookup":
            thread.join(20)


def take(cycle: AddressCycle, count: int) -> list[str | None]:
    taken = []
    for _ in range(count):
        finish_lookups()
        taken.append(cycle.next())
    finish_lookups()
    return taken


@pytest.mark.parametrize("endpoint", ["tcp://127.0.0.1:1", "tcp://[::1]:1", "tcp://[fe80::1%eth0]:1"])
def test_a_numeric_address_needs_no_lookup(dns: Any, endpoint: str) -> None:
    lookup = Lookup(endpoint)
    assert (lookup.done, lookup.addresses, dns.asked) == (True, (endpoint,), [])


def test_a_lookup_does_not_block_and_alternates_the_families(dns: Any) -> None:
    dns.records["a.test"] = ["::1", "::2", "127.0.0.1", "127.0.0.1"]
    dns.answering.clear()
    done = threading.Event()
    lookup = Lookup("tcp://a.test:1", done.set)
    assert not lookup.done
    dns.answering.set()
    assert done.wait(20)
    assert lookup.addresses == ("tcp://[::1]:1", "tcp://127.0.0.1:1", "tcp://[::2]:1")


@pytest.mark.parametrize("host", ["missing.test", "a..b", "a" * 64, "a\x1b[2J", "a\0b"])
def test_a_failed_lookup_names_the_host_in_printable_form(dns: Any, host: str) -> None:
    lookup = Lookup(f"tcp://{host}:1")
    finish_lookups()
    assert lookup.done and lookup.addresses == ()
    assert repr(host) in lookup.error and lookup.error.isprintable()


def test_a_cycle_survives_a_dns_outage_and_follows_a_change(dns: Any, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(address_cycle, "LOOKUP_INTERVAL_S", 0)
    dns.records["a.test"] = ["::1", "127.0.0.1"]
    cycle = AddressCycle("tcp://a.test:1")
    two_rounds = ["tcp://[::1]:1", "tcp://127.0.0.1:1"] * 2
    assert take(cycle, 4) == two_rounds
    dns.records.clear()
    assert take(cycle, 4) == two_rounds and "a.test" in cycle.error
    dns.records["a.test"] = ["127.0.0.2"]
    assert take(cycle, 4)[1:] == ["tcp://127.0.0.2:1"] * 3 and cycle.error is None


def test_a_cycle_runs_one_lookup_at_a_time(dns: Any, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(address_cycle, "LOOKUP_INTERVAL_S", 0)
    dns.answering.clear()
    cycle = AddressCycle("tcp://a.test:1")
    assert [cycle.next() for _ in range(5)] == [None] * 5
    dns.answering.set()
    finish_lookups()
    assert dns.asked == ["a.test"]


def test_a_route_keeps_its_source_address(dns: Any) -> None:
    dns.records["a.test"] = ["::1", "127.0.0.1"]
    assert take(AddressCycle("tcp://127.0.0.2:0;a.test:1"), 2) == ["tcp://127.0.0.2:0;127.0.0.1:1"] * 2
