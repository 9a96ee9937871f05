"""A check of denials goes on without one slow peer, but only if the other marks cover every confirmed change."""

from __future__ import annotations

import pytest

from roamcast.middleware.model.settings import SECOND
from roamcast.mss_station.services.catching_up import DELETIONS_WAIT, OwedMarks
from tests.unit.middleware.lan_update.conftest import Lan

WAIT_S = DELETIONS_WAIT // SECOND
KEYS = [f"k{number}" for number in range(200)]


class Scene:
    """Node a checks. The packets of c carry one entry, and each takes a second."""

    def __init__(self, names="abc"):
        self.lan = Lan(*names, entries_max=1)
        self.lan.lose = self._hold_back
        self.held = []
        self.marks = OwedMarks()
        self.catch_up = self.lan.up["a"].catch_up

    def _hold_back(self, source, target, packet):
        if source == "c":
            self.held.append((source, target, packet))
        return source == "c"

    def write(self, name, keys):
        self.lan.act(name, lambda node: [node.put(key, b"1") for key in keys])
        self.lan.deliver()

    def queue_relays(self):
        """Let c queue the entries of b for a, which gets them from b too. Its own relays would cancel those of c."""
        self.lan.lose = lambda *flight: self._hold_back(*flight) or flight[:2] == ("a", "c")
        self.write("b", KEYS)
        self.lan.act("a", lambda node: [self.catch_up.peers["c"].session.cancel(key) for key in KEYS])
        self.lan.lose = self._hold_back
        for flight in self.lan.packets("a", "c")[-1:]:
            self.lan.deliver_packet("a", "c", flight)

    def fetch(self):
        return self.lan.act("a", lambda node: self.catch_up.fetch())

    def run(self, seconds):
        for _ in range(seconds):
            self.lan.deliver()
            self.marks.note(self.catch_up, self.lan.now)
            held, self.held = self.held, []
            for flight in held:
                self.lan.deliver_packet(*flight)
            self.lan.run(SECOND)

    def is_over(self, ticket):
        self.lan.deliver()
        return self.marks.suffice(self.catch_up, ticket, self.lan.now)

    def duration_s(self, ticket):
        began = self.lan.now
        while not self.is_over(ticket):
            self.run(1)
            assert self.lan.now < began + 1_000 * SECOND
        return (self.lan.now - began) // SECOND


def test_a_peer_in_step_whose_mark_queues_behind_its_relays_is_left_out():
    scene = Scene()
    scene.queue_relays()
    ticket = scene.fetch()
    assert scene.duration_s(ticket) == WAIT_S
    assert scene.catch_up.expected() == ["b", "c"] and not scene.catch_up.behind()
    assert not scene.catch_up.has_fetched(ticket)


def test_the_wait_runs_from_the_oldest_unanswered_ask():
    scene = Scene()
    scene.queue_relays()
    for _ in range(20):
        scene.fetch()
        scene.run(1)
    assert scene.duration_s(scene.fetch()) == WAIT_S - 20
    for _ in range(2 * WAIT_S):
        assert scene.duration_s(scene.fetch()) == 0
        scene.run(1)


def test_a_peer_that_keeps_answering_is_never_left_out():
    scene = Scene()
    for _ in range(3 * WAIT_S):
        assert not scene.is_over(scene.fetch())
        scene.run(1)


def test_a_new_link_begins_the_wait_anew():
    scene = Scene()
    scene.queue_relays()
    scene.duration_s(scene.fetch())
    scene.lan.act("a", lambda node: scene.catch_up.linked("c"))
    assert scene.duration_s(scene.fetch()) == WAIT_S


def test_a_change_that_the_slow_peer_has_begun_to_send_is_awaited():
    scene = Scene()
    scene.write("c", ["grant", *KEYS])
    assert scene.duration_s(scene.fetch()) > WAIT_S
    assert scene.lan.get("a", "grant")


@pytest.mark.parametrize("names", ["abc", "abcd"])
def test_a_slow_peer_is_awaited_if_the_second_copy_of_its_change_may_be_at_a_node_that_is_down(names):
    scene = Scene(names)
    scene.queue_relays()
    scene.lan.stop("b")
    scene.lan.act("a", lambda node: scene.catch_up.unreachable("b"))
    ticket = scene.fetch()
    assert scene.duration_s(ticket) > WAIT_S
    assert "c" in scene.catch_up.answered(ticket)


def test_the_check_finds_a_confirmed_change_of_the_peer_that_it_leaves_out():
    scene = Scene()
    scene.queue_relays()
    scene.duration_s(scene.fetch())
    late = []
    scene.lan.lose = lambda *flight: (
        scene._hold_back(*flight) if flight[:2] == ("c", "a") else flight[:2] == ("b", "a") and not late.append(flight)
    )
    scene.write("c", ["grant"])
    scene.run(1)
    assert scene.lan.get("b", "grant") and not scene.lan.get("a", "grant")
    ticket = scene.fetch()
    assert not scene.is_over(ticket)
    while not scene.is_over(ticket):
        scene.lan.deliver_packet(*late.pop(0))
    assert scene.lan.get("a", "grant") and not scene.catch_up.has_fetched(ticket)


def test_the_only_peer_is_never_left_out():
    scene = Scene("ac")
    ticket = scene.fetch()
    for _ in range(2 * WAIT_S):
        scene.lan.act("a", lambda node: scene.catch_up.delayed("c"))
        scene.marks.note(scene.catch_up, scene.lan.now)
        scene.lan.run(SECOND)
        assert not scene.is_over(ticket)
