"""Outcomes when stations are lost or restored, when a host expires by itself, and in a storm of random faults."""

from __future__ import annotations

import random
import signal
import threading
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack

import pytest

from examples.support.commands import station_command
from roamcast.mh_agent import Message
from roamcast.mss_station.testing import LocalGroup
from tests.integration.bridge.arrivals import EXPIRY_S, dispatching
from tests.support.waiting import until

pytestmark = pytest.mark.long

FAULTS = 12
OPEN = "SELECT id FROM roamcast.outbox WHERE outcome IS NULL"


@pytest.fixture
def start(database, tmp_path):
    """A function that starts three stations and a bridge, and returns the group and the dispatcher."""
    with ExitStack() as cleanup:

        def start(**options):
            group = cleanup.enter_context(LocalGroup(3, **options))
            return group, cleanup.enter_context(dispatching(group, database, tmp_path))

        yield start


def catch_up(dispatcher, phone):
    """Let the app finish all that waits for it, up to a new job, and return the earlier events."""
    last = dispatcher.store(phone.name)
    events = list(iter(phone.take, last))
    assert dispatcher.outcome(last) == "delivered"
    return events


def test_a_host_that_stays_away_too_long_has_its_job_discarded(start):
    _, dispatcher = start(settings={"ephemeral-away-max": "5s", "away-max": "5s", "clock-settle": "1s"})
    phone = dispatcher.new_phone()
    phone.agent.suspend()
    job = dispatcher.store(phone.name)
    assert dispatcher.outcome(job) == "discarded"
    phone.agent.resume()
    assert phone.take() == "Discontinuity"


def test_the_mark_that_a_lost_station_has_not_passed_on_comes_with_the_next_session(start):
    group, dispatcher = start()
    phone = dispatcher.new_phone("s2")
    job, unread = dispatcher.store(phone.name), dispatcher.store(phone.name)
    event = phone.receive()
    for station in ("s1", "s3"):
        group.cut(phone.name, station)
    group.cut("s2")
    event.ack()
    phone.agent.suspend()
    group.station("s2").kill()
    group.restore()
    until(lambda: all("s2" not in group.station(one).linked_peers() for one in ("s1", "s3")), "s2 is missed")
    station_command("stations", "retire", group.station("s1").directory, "s2", "--lost")
    dispatcher.deliver(dispatcher.new_phone("s3"))
    assert dispatcher.column("outcome", job) is None

    phone.agent.resume()
    assert dispatcher.outcome(job) == "delivered"
    assert dispatcher.column("outcome", unread) is None
    assert catch_up(dispatcher, phone) == [unread]
    assert dispatcher.outcome(unread) == "delivered"


def test_a_station_that_is_restored_among_its_peers_reports_the_jobs_from_before(start, tmp_path):
    group, dispatcher = start(proxies=False)
    phone, revoked, victim = dispatcher.new_phone("s2"), dispatcher.new_phone("s2"), group.station("s2")
    for each in (phone, revoked):
        each.agent.suspend()
    jobs, unread = [dispatcher.store(phone.name)], dispatcher.store(revoked.name)
    station_command("backup", victim.directory, tmp_path / "backup")
    jobs.append(dispatcher.store(phone.name))
    victim.kill()
    until(lambda: all("s2" not in group.station(one).linked_peers() for one in ("s1", "s3")), "s2 is missed")
    station_command("restore", tmp_path / "backup", victim.directory)
    victim.start()

    phone.agent.resume()
    until(lambda: "s2.2" in phone.agent.status["stations"], "the phone knows the new station")
    phone.move("s2.2")
    assert [dispatcher.column("outcome", job) for job in jobs] == [None, None]
    assert catch_up(dispatcher, phone) == jobs
    assert [dispatcher.outcome(job) for job in jobs] == ["delivered"] * 2
    group.admin.hosts.revoke(revoked.name)
    assert dispatcher.outcome(unread) == "gone"


def test_a_group_that_is_restored_from_a_backup_leaves_no_row_open_and_marks_no_lost_job(start, tmp_path):
    group, dispatcher = start(proxies=False)
    absent, reader, survivor = dispatcher.new_phone("s1"), dispatcher.new_phone("s2"), group.station("s1")
    absent.agent.suspend()
    kept, marked, read = (dispatcher.store(phone.name) for phone in (absent, reader, reader))
    station_command("backup", survivor.directory, tmp_path / "backup")
    forgotten, read_and_forgotten = dispatcher.store(absent.name), dispatcher.store(reader.name)
    assert reader.take() == marked
    assert dispatcher.outcome(marked) == "delivered"
    assert dispatcher.process.stop() == 0  # so that the following reports are lost too
    assert [reader.take(), reader.take()] == [read, read_and_forgotten]
    reader.agent.suspend()

    for station in group.stations:
        station.kill()
    station_command("restore", tmp_path / "backup", survivor.directory, "--alone")
    survivor.start()
    for phone in (absent, reader):
        phone.agent.resume()
    dispatcher.bridge()
    assert forgotten not in catch_up(dispatcher, absent)
    catch_up(dispatcher, reader)

    until(lambda: not dispatcher.sql(OPEN), "every row has its outcome")
    assert dispatcher.outcome(marked) == "delivered"
    assert dispatcher.outcome(forgotten) in ("lost", "unknown")
    assert {dispatcher.outcome(job) for job in (kept, read, read_and_forgotten)} <= {"delivered", "lost", "unknown"}


def test_no_mark_is_false_and_no_row_stays_open_in_a_storm(start, seed):
    group, dispatcher = start(settings={"spool-grace": "1s"})  # so that many jobs are reported from the disk
    phones = [dispatcher.new_phone(station.id) for station in [*group.stations] * 2]
    shown, is_calm, is_over = Counter(), threading.Event(), threading.Event()

    def read(phone, rng):
        while not is_over.is_set():
            if isinstance(event := phone.agent.receive(0.2), Message):
                shown[event.text] += 1
                dispatcher.seen.add((phone.name, event.text))
                is_calm.wait(3 if rng.random() < 0.01 else 0)  # lifetimes end in the agent meanwhile
            if event is not None:
                event.ack()

    def write(rng):
        while not is_calm.wait(0.02):
            dispatcher.insert(rng.choice(phones).name, rng.choice([None, None, 1, 4]))

    def strike(rng):
        roamer, sleeper = rng.sample(phones, 2)
        roamer.agent.move(rng.choice(group.stations).id)
        sleeper.agent.suspend()
        time.sleep(rng.uniform(0.3, 1.5))
        victim, fault = rng.choice(group.stations), rng.choice(["freeze", "kill", "kill", "bridge"])
        if fault == "freeze":
            victim.signal(signal.SIGSTOP)
            time.sleep(5)
            victim.signal(signal.SIGCONT)
        elif fault == "kill":
            victim.kill()
            time.sleep(rng.uniform(0, 1.5))
            victim.start()
        else:
            dispatcher.process.close()
            dispatcher.process = dispatcher.bridge()
        sleeper.agent.resume()
        time.sleep(0.7)

    with ThreadPoolExecutor(len(phones) + 1) as pool:
        tasks = [pool.submit(read, phone, random.Random(f"{seed} {at}")) for at, phone in enumerate(phones)]
        writer, rng = pool.submit(write, random.Random(f"{seed} jobs")), random.Random(seed)
        try:
            for _ in range(FAULTS):
                strike(rng)
            is_calm.set()
            writer.result()
            until(lambda: not dispatcher.sql(OPEN), "every row has its outcome", EXPIRY_S)
        finally:
            is_calm.set()
            is_over.set()
            for task in tasks:
                task.result()

    rows = dispatcher.sql("SELECT roamcast.utf8(body), extract(epoch FROM ttl)::int, outcome FROM roamcast.outbox")
    counts = Counter((ttl, outcome, shown[job]) for job, ttl, outcome in rows)
    print("jobs by ttl, outcome and times shown:", counts)
    possible = {(ttl, "expired", times) for ttl in (1, 4) for times in (0, 1)}
    assert counts.keys() <= {(None, "delivered", 1), (4, "delivered", 1), *possible}
    assert counts[None, "delivered", 1] and counts[1, "expired", 0], "the storm has tested nothing"
