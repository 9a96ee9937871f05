"""The rate and the splitting of webhook requests, in virtual time."""

from __future__ import annotations

import math
from datetime import UTC, datetime
from random import Random

import pytest

from roamcast.mss_station.net.webhook import retry_after_s
from roamcast.mss_station.net.webhook_schedule import RETRY_AFTER_MAX_S, Request, Schedule


def hosts(count, prefix="h"):
    return {f"{prefix}{number}": True for number in range(count)}


class Sender:
    def __init__(self, seed):
        self.schedule = Schedule(Random(seed).random)
        self.now = 0.0
        self.new, self.attempts, self.reported = [], [], []

    def run(self, end, answer, retry_after=0.0):
        schedule = self.schedule
        while True:
            new_due = max(schedule.new_due(), self.now) if self.new else math.inf
            self.now = min(new_due, max(schedule.repetition_due(), self.now), end)
            if self.now == end:
                return
            request = Request(self.new.pop(0)) if new_due == self.now else schedule.take(self.now)
            self.attempts.append(self.now)
            if (status := answer(request.hosts)) == 204:
                schedule.accepted()
                self.reported += request.hosts
            else:
                schedule.failed(request, self.now, status, retry_after)


@pytest.mark.parametrize("status", [500, 400, 503, 429, None])
def test_the_rate_falls_during_an_outage_and_nothing_is_lost(seed, status):
    sender = Sender(seed)
    for minute in range(20):
        sender.new += [hosts(500, f"a{minute}-"), hosts(500, f"b{minute}-")]
        sender.run(60 * (minute + 1), lambda _: status)
    assert sum(at < 80 for at in sender.attempts) <= 12
    assert sum(at >= 600 for at in sender.attempts) <= 2 * math.ceil(600 / 45)
    sender.run(sender.now + 61, lambda _: 204)
    assert len(sender.reported) == len(set(sender.reported)) == 20_000 and not sender.schedule.waiting


@pytest.mark.parametrize("bad", [{0}, {499}, {0, 1, 250}, set(range(5, 500, 50))])
def test_hosts_that_are_always_rejected_hold_back_no_other(seed, bad):
    def answer(listed):
        return 204 if listed.keys().isdisjoint(f"h{number}" for number in bad) else 500

    sender = Sender(seed)
    sender.new.append(hosts(500))
    sender.run(600, answer)
    assert len(sender.reported) == 500 - len(bad)
    sender.run(3600, answer)
    sender.new.append({"later": True})
    sender.run(sender.now + 0.001, answer)
    assert sender.reported[-1] == "later"


@pytest.mark.parametrize("asked, waited", [(120, 120), (10**9, RETRY_AFTER_MAX_S)])
def test_retry_after_holds_back_all_requests(seed, asked, waited):
    sender = Sender(seed)
    sender.new += [hosts(1, "a"), hosts(1, "b")]
    sender.run(waited + 1, lambda _: 429, asked)
    assert sender.attempts == [0, waited]


def test_nothing_is_sent_after_gone(seed):
    sender = Sender(seed)
    sender.new += [hosts(1, "a"), hosts(1, "b")]
    sender.run(10**6, lambda _: 410)
    assert sender.attempts == [0]


def test_two_stations_do_not_repeat_in_step(seed):
    senders = [Sender(seed), Sender(seed + 1)]
    for sender in senders:
        sender.new.append(hosts(1))
        sender.run(100, lambda _: 503)
    assert set(senders[0].attempts) & set(senders[1].attempts) == {0}


@pytest.mark.parametrize(
    "header, seconds",
    [
        (" 120 ", 120),
        ("Mon, 02 Mar 2026 08:01:30 GMT", 90),
        ("Mon Mar  2 08:01:30 2026", 90),
        ("Mon, 02 Mar 2026 07:00:00 GMT", 0),
        ("9" * 5000, math.inf),
        *((text, 0) for text in ("", "soon", "-5", "nan", "²", "Mon, 02 Mar 99999999999 08:01:30 GMT")),
    ],
    ids=lambda value: str(value)[:30],
)
def test_retry_after_is_a_number_or_a_date(header, seconds):
    assert retry_after_s(header, datetime(2026, 3, 2, 8, tzinfo=UTC)) == seconds
