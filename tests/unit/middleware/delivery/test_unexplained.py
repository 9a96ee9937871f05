"""Station 1 accepts a subscription whose permission the other stations lack."""

from __future__ import annotations

import pytest

from roamcast.middleware.model.catch_up import CatchUpState
from roamcast.middleware.model.effects import Persist
from roamcast.middleware.model.host_frames import Leave, Uack, Wait
from roamcast.middleware.model.settings import SECOND
from roamcast.middleware.model.topics import Topic, Topics
from roamcast.middleware.station.core import StationCore
from tests.unit.middleware.conftest import Net, record_ticks
from tests.unit.middleware.custody.on_topics import SUB, TOPIC, UNSUB, configure, subscribe
from tests.unit.middleware.membership.conftest import Membership

SETTLED = CatchUpState(has_peers=True)
BEHIND = CatchUpState(has_peers=True, is_behind=True)


class Group(Membership, Net):
    """The subscriber `a` is attached at station 1, and the publisher `p` at station 2."""

    def __init__(self, **settings):
        super().__init__(1, 2, 3, **settings)
        self.a, self.p = self.enrol("a"), self.enrol("p", 2)
        self.prime(1, is_granted=True)
        self.prime(2)
        self.prime(3)
        self.a.arrive(1)
        self.p.arrive(2)

    def prime(self, slot, state=SETTLED, is_granted=False):
        self.tick(slot, lambda core: core.set_catch_up(state))
        configure(self, slot, deny=[] if is_granted else [self.a])

    def subscribe_and_move(self):
        subscribe(self, self.a)
        self.a.ack()
        self.a.arrive(2)
        self.p.publish(TOPIC, "t", b"news")
        self.p.send(b"direct", "a")
        self.deliver()

    def after_checks(self):
        """Pass every check that a station wants, and return what the subscriber has received since its SUB."""
        for slot in self.cores:
            self.tick(slot, lambda core: core.begin_denial_check() and core.end_denial_check())
        self.deliver()
        return self.a.got[1:]

    def assert_waits_for_the_grant(self, slot):
        assert self.after_checks() == []
        assert self.cores[slot].awaited_sources() == [1]
        configure(self, slot)
        assert self.a.got[1:3] == [b"news", b"direct"]
        assert not self.disks[slot].unexplained


@pytest.fixture
def group():
    group = Group()
    group.subscribe_and_move()
    return group


def test_only_the_subscriber_pauses_and_no_check_runs(group):
    assert not group.cores[2].begin_denial_check()
    subscribe(group, group.p)
    assert group.p.got == [b"+t"]
    assert group.cores[2].hosts_with_denials == 1
    group.assert_waits_for_the_grant(2)


def test_the_record_is_one_write_with_the_delivery():
    group = Group()
    ticks = record_ticks(group)
    subscribe(group, group.a)
    commits = [{type(w).__name__ for w in each.writes} for tick in ticks for each in tick if isinstance(each, Persist)]
    assert ["PlaceRow" in commit for commit in commits if "PutUnexplained" in commit] == [True, True]


@pytest.mark.parametrize("slot", [2, 3])
def test_the_pause_outlasts_a_restart_and_a_move(group, slot):
    group.run(20 * SECOND)
    group.restart(slot)
    group.prime(slot)
    group.a.arrive(slot)
    group.assert_waits_for_the_grant(slot)


def test_a_station_that_has_no_configuration_yet_records_the_subscription():
    group = Group()
    group.restart(3)
    group.subscribe_and_move()
    group.prime(3)
    group.a.arrive(3)
    group.assert_waits_for_the_grant(3)


def test_the_outdated_permissions_of_a_station_that_is_behind_explain_nothing():
    group = Group()
    group.prime(3, BEHIND, is_granted=True)
    group.subscribe_and_move()
    group.prime(3, BEHIND)
    group.prime(3)
    group.a.arrive(3)
    group.assert_waits_for_the_grant(3)


def test_a_permission_that_outlasts_the_catch_up_explains_the_subscription():
    group = Group()
    group.prime(3, BEHIND, is_granted=True)
    group.subscribe_and_move()
    group.tick(3, lambda core: core.set_catch_up(SETTLED))
    assert not group.disks[3].unexplained


def test_a_joining_station_finds_the_subscription_in_its_snapshot(group):
    group.join(2, 4)
    group.run(10 * SECOND)
    group.restart(4)
    group.prime(4, BEHIND)
    group.a.arrive(4)
    group.prime(4)
    group.assert_waits_for_the_grant(4)


def test_a_successor_keeps_the_subscription(group):
    group.a.cut()
    group.p.cut()
    group.hand_over(2, 3)
    group.end(2, 3)
    group.after_checks()
    group.a.arrive(3)
    group.assert_waits_for_the_grant(3)


def test_a_repeated_subscription_waits_for_a_source_that_responds(group):
    assert [type(frame) for frame in group.a.publish(SUB, "t")] == [Wait]
    group.tick(2, lambda core: core.review_unexplained(silent=[1]))
    assert isinstance(group.a.received[-1], Uack)


def test_the_paused_host_repeats_its_subscription_and_sends(group):
    group.tick(2, lambda core: core.review_unexplained(silent=[1]))
    group.a.publish(SUB, "t")
    group.a.publish(SUB, "u")
    group.a.send(b"sent", "p")
    group.deliver()
    assert group.p.got == [b"sent"]
    group.tick(3, lambda core: core.source_answered(2, core.review_unexplained()))
    group.a.arrive(3)
    group.assert_waits_for_the_grant(3)
    assert group.a.got[3:] == [b"+t", b"+u"]


ENDS = {
    "answer": lambda group: group.tick(2, lambda core: core.source_answered(1, core.review_unexplained())),
    "loss": lambda group: (group.lose_station(1), group.tick(2, StationCore.review_unexplained)),
    "removal": lambda group: group.tick(2, lambda core: core.set_topics(Topics(before=core.station.topics))),
    "unsubscription": lambda group: group.a.publish(UNSUB, "t"),
}


@pytest.mark.parametrize("end", ENDS)
def test_the_usual_check_follows_the_end_of_the_wait(group, end):
    ENDS[end](group)
    group.deliver()
    assert group.a.got == [b"+t"]
    assert group.after_checks()[:2] == [b"~t", b"direct"]
    group.tick(3, StationCore.review_unexplained)
    assert not group.disks[2].unexplained | group.disks[3].unexplained


def test_the_end_of_the_subscription_answers_its_repetition(group):
    subscribe(group, group.a)
    ENDS["answer"](group)
    assert group.after_checks() == [b"~t", b"direct"]


def test_an_answer_covers_no_later_subscription():
    group = Group()
    serial = group.cores[2].review_unexplained()
    group.subscribe_and_move()
    group.tick(2, lambda core: core.source_answered(1, serial))
    group.assert_waits_for_the_grant(2)


def test_a_revocation_after_the_grant_does_not_wait_for_the_source(group):
    group.assert_waits_for_the_grant(2)
    configure(group, 2, deny=[group.a])
    group.p.send(b"later", "a")
    assert group.after_checks()[2:] == [b"~t", b"later"]


def test_a_topic_that_is_unknown_has_not_been_removed():
    group = Group()
    group.tick(3, lambda core: core.set_topics(Topics([Topic(8, "u")])))
    group.subscribe_and_move()
    group.a.arrive(3)
    group.a.publish(SUB, "t")
    group.assert_waits_for_the_grant(3)


def test_the_record_ends_with_its_host(group):
    group.a.transmit(Leave(group.a.last_epoch))
    group.deliver()
    group.tick(3, StationCore.review_unexplained)
    assert not group.disks[3].unexplained


def test_the_paused_host_does_not_expire_for_the_backlog_that_it_cannot_read():
    group = Group(away_max=10 * SECOND, clock_settle=0)
    group.subscribe_and_move()
    group.p.write(b"x" * 200, to="a")
    group.run(120 * SECOND)
    assert not group.disks[2].host_states[group.a.number].has_expired
