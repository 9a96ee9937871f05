"""The queues of live messages: round-robin service, order, bounds, and the backlogs of full sockets."""

from __future__ import annotations

import pytest

from roamcast.middleware.model.settings import SECOND
from roamcast.mss_station.net.live_budget import FRAME_COST, SLICE, LiveBudget
from roamcast.mss_station.net.live_queues import (
    BYTES_MAX,
    FRAME_BYTES,
    FRAMES_MAX,
    RETRY_FIRST,
    RETRY_MAX,
    FairQueues,
    LiveOutput,
)

Queues = FairQueues[int, object]


def taken(queues: Queues) -> list[tuple[int, object]]:
    """Empty the queues, and return their messages in service order."""
    found = []
    while (host := queues.next_turn()) is not None:
        found.append((host, queues.pop_of(host)))
    assert queues.size == 0 and not queues._queues and not queues.senders, "nothing is left behind"
    return found


def test_hosts_take_turns_and_the_messages_of_each_keep_their_order() -> None:
    queues = Queues()
    for host, data in ((1, "a"), (1, "b"), (1, "c"), (2, "d"), (3, "e"), (3, "f")):
        assert queues.put(host, data, 1) == 0
    assert taken(queues) == [(1, "a"), (2, "d"), (3, "e"), (1, "b"), (3, "f"), (1, "c")]


def test_a_host_without_a_turn_in_this_round_goes_first() -> None:
    queues = Queues()
    for host in (1, 1, 2, 2):
        queues.put(host, "", 0)
    for host in (1, 2):
        assert queues.next_turn() == host
        queues.pop_of(host)
    queues.put(3, "", 0)
    assert [host for host, _ in taken(queues)] == [3, 1, 2]


def test_a_full_queue_drops_its_oldest_message() -> None:
    queues = Queues()
    assert sum(queues.put(1, i, 1) for i in range(FRAMES_MAX + 3)) == 3
    assert queues.put(2, 0, 1) == 0, "another host has a queue of its own"
    assert queues.pop_of(1) == 3


def test_bytes_are_bounded_and_no_host_gets_all_of_them() -> None:
    queues, length = Queues(), 1 << 20
    for host in range(1, 4):
        for _ in range(32):
            queues.put(host, "", length)
    assert queues.size <= BYTES_MAX
    hosts = [host for host, _ in taken(queues)]
    assert set(hosts) == {1, 2, 3} and hosts.count(1) <= BYTES_MAX // length // 2
    assert queues.put(4, "", BYTES_MAX) == 1, "one that never fits is dropped itself"
    assert taken(queues) == []


def test_the_overhead_of_small_messages_is_counted() -> None:
    queues = Queues()
    assert sum(queues.put(host, "", 0) for host in range(BYTES_MAX // FRAME_BYTES + 5)) == 5
    assert queues.size == BYTES_MAX


def test_all_or_some_messages_of_a_host_are_dropped() -> None:
    queues = Queues()
    for host, data in ((1, "old"), (1, "new"), (1, "old"), (2, "two")):
        queues.put(host, data, 3)
    assert (queues.drop(1, keep=lambda data: data == "new"), queues.drop(2), queues.drop(3)) == (2, 1, 0)
    assert taken(queues) == [(1, "new")]


@pytest.mark.parametrize("flooding", [1, 3, 50])
def test_a_host_below_its_fair_share_loses_nothing(flooding: int) -> None:
    queues = Queues()
    served = []
    for turn in range(2_000):
        for host in range(1, flooding + 1):
            queues.put(host, turn, 0)
        if turn % (2 * flooding + 2) == 0:
            queues.put(0, turn, 0)
        sender = queues.next_turn()
        assert sender is not None
        served.append((sender, queues.pop_of(sender)))
    sent = list(range(0, 2_000, 2 * flooding + 2))
    assert [turn for host, turn in served if host == 0] == sent


class Sockets:
    """A `LiveOutput` on connections that accept `room` more frames each."""

    def __init__(self, **room: int) -> None:
        self.room = room
        self.sent: dict[str, list[int]] = {key: [] for key in room}
        self.attempts = 0
        self.dropped: list[int] = []
        self.output = LiveOutput(self._write, self.dropped.append)
        self._budget = LiveBudget(lambda: 0)

    def _write(self, key: str, frame: bytes) -> bool:
        self.attempts += 1
        if not self.room[key]:
            return False
        self.room[key] -= 1
        self.sent[key].append(int(frame))
        return True

    def send(self, count: int, expires_at: int = 60 * SECOND) -> None:
        """Send `count` numbered frames to each connection."""
        for i in range(count):
            for key in self.room:
                self.output.send(key, b"%d" % i, 0, expires_at)

    def retry(self) -> int:
        """Run the next retry with one slice, and return its time."""
        now = self.output.retry_at
        assert now is not None
        self._budget.grant_slice(now)
        self.output.retry(now, self._budget)
        return now


def test_a_burst_waits_for_room_and_leaves_in_order_by_slices() -> None:
    sockets = Sockets(a=64, b=500, c=64)
    sockets.send(500)
    assert [len(sent) for sent in sockets.sent.values()] == [64, 500, 64]
    sockets.room.update(a=500, c=500)
    sockets.retry()
    sockets.retry()
    assert len(sockets.sent["a"]) == len(sockets.sent["c"]) == 64 + SLICE // FRAME_COST, "they take turns"
    while sockets.output.retry_at is not None:
        assert sockets.retry() == 0
    assert list(sockets.sent.values()) == [list(range(500))] * 3 and not sockets.dropped


def test_a_stalled_connection_is_retried_with_backoff_until_its_frames_expire() -> None:
    sockets = Sockets(a=0)
    sockets.send(50, expires_at=SECOND)
    times = []
    while sockets.output.retry_at is not None:
        times.append(sockets.retry())
    assert times[:4] == [0, RETRY_FIRST, 3 * RETRY_FIRST, 7 * RETRY_FIRST] and times[-1] - times[-2] == RETRY_MAX
    assert (sockets.attempts, sum(sockets.dropped), sockets.output.retries) == (len(times), 50, {})


def test_a_backlog_is_bounded_and_can_be_dropped() -> None:
    sockets = Sockets(a=0)
    sockets.send(FRAMES_MAX + 2)
    assert sum(sockets.dropped) == 2
    sockets.output.drop("a")
    sockets.room["a"] = 5
    sockets.retry()
    assert (sum(sockets.dropped), sockets.sent, sockets.output.retry_at) == (FRAMES_MAX + 2, {"a": []}, None)
