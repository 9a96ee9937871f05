"""`claim_fair` and `fair=True` take senders in turn."""

from __future__ import annotations

import random
import time
from collections import deque
from functools import partial
from types import SimpleNamespace

import pytest

from roamcast.mss_station.backend.bridge import send
from roamcast.mss_station.backend.bridge.workers import loop
from tests.integration.bridge.tables import claim, fail
from tests.support.waiting import until

claim_fair = partial(claim, function="claim_fair")


def test_senders_form_a_queue_and_leave_nothing_behind(tables, seed):
    rng, queue, waiting = random.Random(seed), deque(), {sender: deque() for sender in "abcdefgh"}
    bodies = deque(f"{rng.choice('aaaabbbcdefgh')}{number}" for number in range(150))
    while bodies or queue:
        arrivals = [bodies.popleft() for _ in range(min(len(bodies), rng.randrange(7)))]
        tables.add(" ".join(arrivals))
        for body in arrivals:
            queue += [] if waiting[body[0]] else [body[0]]
            waiting[body[0]].append(body)
        count = rng.randint(1, 4)
        served = [queue.popleft() for _ in range(min(count, len(queue)))]
        assert claim_fair(tables.db, count).split() == [waiting[sender].popleft() for sender in served]
        queue += [sender for sender in served if waiting[sender]]
    assert tables.all("TABLE roamcast.heads") == []


def test_a_held_sender_is_passed_over_and_its_new_rows_gain_no_turn(tables):
    tables.add("a1 a2 b1")
    holder = tables.connect()
    assert claim_fair(holder, 1) == "a1"
    tables.add("a3 b2 b3")
    assert (claim_fair(tables.db), claim(tables.db, 1)) == ("b1", "b2")
    holder.rollback()
    assert [claim_fair(tables.db) for _ in range(4)] == ["a1 b3", "a2", "a3", ""]


@pytest.mark.long("due")
@pytest.mark.parametrize(
    ("arguments", "following"),
    [("1", "b1 a2"), ("8, '0 s'", "b1 a1"), ("8, '1 hour'", "b1")],
    ids=["set aside", "due", "delayed"],
)
def test_a_failure_uses_up_the_senders_turn(tables, arguments, following):
    tables.add("a1 a2 b1")
    with tables.db.transaction():
        assert claim_fair(tables.db, 1) == "a1"
        fail(tables.db, "a1", arguments)
    assert claim_fair(tables.db) == following


@pytest.mark.long("a")
@pytest.mark.parametrize("flooders", ["a", "abcde"])
def test_a_late_row_waits_for_one_turn_of_each_flooder(tables, flooders):
    senders = []

    def handle(db, row):
        senders.append(row.sender)
        if len(senders) == 7:
            tables.add("z1")

    tables.add(" ".join(f"{sender}{number}" for sender in flooders for number in range(300)))
    tables.start_worker(handle, fair=True)
    until(lambda: "z" in senders, "the late row is handled")
    assert sorted(senders[7 : senders.index("z")]) == list(flooders)


def test_a_row_that_loses_its_transaction_makes_nobody_wait_for_a_pause(tables, monkeypatch):
    pauses = []
    monkeypatch.setattr(loop, "time", SimpleNamespace(monotonic=time.monotonic, sleep=pauses.append))
    tables.add("a1 b1")
    tables.start_worker(
        lambda db, row: db.execute("ROLLBACK") if row.sender == "a" else send(db, row.text, to="b"), fair=True
    )
    assert (until(tables.sent, "the other row is answered"), pauses) == ("b1", [])
