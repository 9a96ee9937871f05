"""Hosts continue while a station is killed, restarted, frozen or destroyed."""

from __future__ import annotations

import shutil
from collections.abc import Callable

import pytest

from examples.demo.auditing import VERDICTS, upload
from examples.demo.history import Event
from examples.support.commands import station_command
from roamcast.analytics import cli as audit_cli
from tests.support.harness import Bench, until

TOPIC = "news"
SIZE = 1_000
PLACES = {"a": "s1", "b": "s2", "c": "s3", "sleeper": "s1"}
AWAKE = ["a", "b", "c"]


def begin(make_bench: Callable[..., Bench], **settings: str) -> Bench:
    """Start three stations. All hosts are subscribed to TOPIC, and the sleeper is suspended."""
    bench = make_bench()
    for name, value in {"spool-grace": "100ms", **settings}.items():
        bench.configure(name, value)
    station_command("topics", "add", bench.station("s1").directory, TOPIC)
    bench.cluster.start()
    station_command("config", "sync", bench.station("s1").directory)
    bench.hosts(PLACES)
    for host in PLACES:
        bench.ask(host, "subscribe", topic=TOPIC)
    bench.wait_progress(lambda progress: len(progress.changes) == len(PLACES), "all hosts are subscribed")
    for host in PLACES:
        bench.wait_stored(host)
    bench.ask("sleeper", "suspend")
    return bench


def publish(bench: Bench, host: str, retain: bool = False) -> None:
    """Have `host` send a message on TOPIC."""
    bench.ask(host, "send", count=1, to=None, size=SIZE, topic=TOPIC, retain=retain)


def events(bench: Bench, host: str, kind: str) -> list[Event]:
    """Return the events of one kind on TOPIC in the application log of `host`."""
    return [event for event in bench.history().events[host] if event.kind == kind and event.topic == TOPIC]


def exchange(bench: Bench, hosts: list[str]) -> None:
    """Have each of `hosts` publish and broadcast, and wait until all of them have every broadcast sent so far."""
    for host in hosts:
        publish(bench, host)
        bench.send(host)
    until(lambda: not any(bench.status(host)["backlog"] for host in hosts), "the agents have the messages")
    progress = bench.progress()
    due = {host: progress.missing_at(host) for host in hosts}
    bench.wait_progress(
        lambda progress: not any(uids & progress.missing_at(host) for host, uids in due.items()),
        f"{hosts} receive each other's messages",
    )


def drain(bench: Bench) -> None:
    """Assert that all hosts receive everything once, stay subscribed, and leave no entry at any station."""
    bench.quiet()
    bench.ask("sleeper", "resume")
    exchange(bench, list(PLACES))
    published = sorted(event.uid for host in PLACES for event in events(bench, host, "sent"))
    for host in PLACES:
        assert sorted(event.uid for event in events(bench, host, "delivered")) == published, host
    assert bench.progress().changes == {(host, TOPIC): ["subscribed"] for host in PLACES}

    def drained() -> bool:
        statuses = [station.status() for station in bench.cluster.members]
        return not any(status["rows"] or status["backlog"]["entries"] for status in statuses)

    until(drained, "the logs and backlogs are empty")


def finish(bench: Bench, verdicts: tuple[str, ...] = ("clean",)) -> None:
    """Assert that no host has missed a message, and that the audit reaches one of the verdicts."""
    verdict = bench.settle()
    assert (verdict.gaps, verdict.gone, verdict.missed, verdict.repeated) == (0, 0, 0, 0)
    uploaded = bench.home / "uploaded"
    upload(bench.cluster.members, bench.home / "journals", uploaded)
    code = audit_cli.main([f"--logs={uploaded}", f"--out={bench.home / 'audit'}", "--date=all", "--engine=local"])
    assert VERDICTS[code] in verdicts


def test_hosts_continue_while_their_station_is_dead(make_bench: Callable[..., Bench]) -> None:
    """The sleeper gets its backlog from a survivor's disk. Both hosts move back when the station returns."""
    bench = begin(make_bench)
    bench.load(AWAKE, rate=10)
    exchange(bench, AWAKE)
    until(lambda: bench.station("s2").status()["backlog"]["entries"], "the sleeper's messages are on disk")
    bench.station("s1").kill()
    exchange(bench, AWAKE)
    bench.move("sleeper", "s2")
    bench.ask("sleeper", "resume")
    exchange(bench, list(PLACES))
    bench.cluster.start()
    for host in ("a", "sleeper"):
        bench.place(host, "s1")
    drain(bench)
    finish(bench)


@pytest.mark.long
@pytest.mark.parametrize("copies", ["1", "auto"])
def test_hosts_continue_during_a_rolling_restart(make_bench: Callable[..., Bench], copies: str) -> None:
    bench = begin(make_bench, copies=copies)
    bench.load(AWAKE, rate=10)
    for host in AWAKE:
        station = bench.station(PLACES[host])
        bench.place(host, station.id)
        assert station.stop() == 0
        exchange(bench, AWAKE)
        bench.cluster.start()
    drain(bench)
    finish(bench)


def test_a_frozen_station_does_not_restore_an_older_retained_message(make_bench: Callable[..., Bench]) -> None:
    """The first message waits unread in the station's socket, while its sender repeats and replaces it elsewhere."""
    bench = begin(make_bench)
    bench.place("a", "s1")
    frozen = bench.station("s1")
    uplink = bench.host_proxy("a", "s1")
    inbound = [uplink, bench.station_proxy("s2", "s1"), bench.station_proxy("s3", "s1")]
    stored = frozen.status()["streams"][0]["stored"]
    frozen.freeze()
    forwarded = uplink.bytes_up
    publish(bench, "a", retain=True)
    until(lambda: uplink.bytes_up > forwarded + SIZE, "the message is in the station's socket")
    for proxy in inbound:  # the station must read it before it learns that the host has left
        proxy.blackhole(down=False)
    publish(bench, "a", retain=True)
    until(lambda: len(events(bench, "b", "delivered")) == 2, "b has both messages")
    newer = events(bench, "a", "sent")[-1].uid
    frozen.thaw()
    until(lambda: frozen.status()["streams"][0]["stored"] > stored, "s1 has stored the first message")
    for proxy in inbound:
        proxy.heal()
    until(lambda: bench.station("s2").status()["failover"]["duplicates"], "s2 has suppressed the duplicate")
    bench.place("a", "s1")
    drain(bench)
    for host, station in (("a", "s1"), ("b", "s2")):
        bench.place(host, station)
        bench.ask(host, "unsubscribe", topic=TOPIC)
        bench.ask(host, "subscribe", topic=TOPIC)
        retained = until(lambda host=host: events(bench, host, "retained"), f"{host} has the retained message")
        assert [event.uid for event in retained] == [newer]
    finish(bench)


def test_a_destroyed_disk_loses_nothing(make_bench: Callable[..., Bench]) -> None:
    """The sleeper returns only after the station of its last session has been declared lost."""
    bench = begin(make_bench)
    bench.load(AWAKE, rate=10)
    exchange(bench, AWAKE)
    destroyed = bench.station("s1")
    destroyed.kill()
    shutil.rmtree(destroyed.directory)
    destroyed.retired = True
    exchange(bench, AWAKE)
    bench.wait_unlinked("s2", "s1")
    station_command("stations", "retire", bench.station("s2").directory, "s1", "--lost")
    until(lambda: all(len(station.status()["peers"]) == 1 for station in bench.cluster.members), "s1 is removed")
    drain(bench)
    finish(bench, ("clean", "undecided"))  # the destroyed station's log is missing
