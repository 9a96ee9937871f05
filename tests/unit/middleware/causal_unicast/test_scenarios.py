"""Ordering, duplicates, crashes and rollbacks of station mail, in directed scenarios."""

from __future__ import annotations

from roamcast.middleware.causal_unicast.effects import Arrived, MailPersist
from roamcast.middleware.causal_unicast.station import MailStation
from roamcast.middleware.model.mail_records import MailImage, PutHeldMail, PutInbox

A, B, C, D = range(4)


def test_a_third_station_waits_for_slow_mail(make_network):
    net = make_network(3)
    net.send(A, C, b"slow")
    net.send(A, B, b"one")
    net.send(A, B, b"two")
    net.arrive(b"one", b"two")
    net.send(B, C, b"after")
    net.arrive(b"after")
    assert net.delivered(C) == [] and net.held(C) == [b"after"]
    net.arrive(b"slow")
    assert net.delivered(C) == [b"slow", b"after"]


def test_the_same_s_record_arrives_by_two_paths(make_network):
    net = make_network(4)
    net.send(A, D, b"slow")
    net.send(A, B, b"to b")
    net.send(A, C, b"to c")
    net.arrive(b"to c")
    net.send(C, B, b"from c")
    net.arrive(b"to b", b"from c")
    assert net.records(B)[A, D] == 1
    net.send(B, D, b"after")
    net.arrive(b"after")
    assert net.delivered(D) == []
    net.arrive(b"slow")
    assert net.delivered(D) == [b"slow", b"after"]


def test_an_s_record_is_carried_through_two_intermediate_stations(make_network):
    net = make_network(4)
    net.send(A, D, b"slow")
    net.send(A, B, b"to b")
    net.arrive(b"to b")
    net.send(B, C, b"to c")
    net.arrive(b"to c")
    net.send(C, D, b"after")
    assert net.mails[b"after"].records == ((A, D, 1),)
    net.arrive(b"after")
    assert net.delivered(D) == []
    net.arrive(b"slow")
    assert net.delivered(D) == [b"slow", b"after"]


def test_reordered_mail_is_delivered_without_further_input(make_network):
    net = make_network(2)
    net.send(A, B, b"first")
    net.send(A, B, b"second")
    net.arrive(b"second", b"first")
    assert net.delivered(B) == [b"first", b"second"]
    assert sorted(net.acked(B, A)) == [1, 2]


def test_one_arrival_releases_a_chain_in_one_write(make_network):
    net = make_network(3)
    bodies = [b"%d" % number for number in range(8)]
    for body in bodies:
        net.send(A, C, body)
    net.send(A, B, b"to b")
    net.arrive(b"to b")
    net.send(B, C, b"last")
    net.arrive(b"last", *reversed(bodies[1:]))
    assert net.delivered(C) == []
    net.arrive(bodies[0])
    steps = [effect.writes for effect in net.effects if isinstance(effect, MailPersist)]
    assert len(steps) == 1
    assert sum(isinstance(write, PutInbox) for write in steps[0]) == 9
    assert net.delivered(C) == [*bodies, b"last"]
    assert [effect.item.position for effect in net.reported[C]] == list(range(1, 10))


def test_a_reply_follows_all_mail_in_the_inbox(make_network):
    net = make_network(3)
    net.send(A, B, b"first")
    net.send(A, B, b"second")
    net.arrive(b"second", b"first")
    answer = net.send(B, C, b"answer")
    assert dict(answer.vector)[A] == 2


def test_duplicates_of_delivered_held_and_late_mail_are_acknowledged(make_network):
    net = make_network(2)
    for body in (b"1", b"2", b"3"):
        net.send(A, B, body)
    net.arrive(b"3", b"3")
    assert net.held(B) == [b"3"] and net.acked(B, A) == [3, 3]
    net.arrive(b"1", b"1", b"3", b"2", b"2", b"1", b"3")
    assert net.delivered(B) == [b"1", b"2", b"3"]
    assert sorted(net.acked(B, A)) == [1, 1, 1, 2, 2, 3, 3, 3, 3]


def test_a_lost_acknowledgement_is_repeated(make_network):
    net = make_network(2)
    net.send(A, B, b"m")
    net.arrive(b"m")
    net.acks.clear()
    net.run(300_000)
    assert len([frame for _, _, frame in net.sent if frame == net.mails[b"m"]]) == 2
    net.arrive(b"m")
    net.acknowledge()
    assert net.images[A].outgoing[B] == {} and net.delivered(B) == [b"m"]
    assert net.up[A].next_deadline() is None


def test_a_crash_between_commit_and_transmission(make_network):
    net = make_network(2)
    net.crash_after[A] = 1  # the persist, and nothing behind it
    net.send(A, B, b"m")
    assert A not in net.up and b"m" not in net.mails
    net.start(A)
    net.arrive(b"m")
    assert net.delivered(B) == [b"m"]
    assert net.send(A, B, b"next").number == 2


def test_a_crash_before_the_commit_leaves_nothing(make_network):
    net = make_network(2)
    net.crash_after[A] = 0
    net.send(A, B, b"m")
    assert net.images[A] == MailImage()
    net.start(A)
    assert net.sent == []
    assert net.send(A, B, b"other").number == 1


def test_a_crash_between_delivery_and_the_application(make_network):
    """The inbox, V and R are written together, so the mail is available after the restart."""
    net = make_network(3)
    net.send(A, C, b"slow")
    net.send(A, B, b"m")
    net.crash_after[B] = 1
    net.arrive(b"m")
    assert B not in net.up and net.delivered(B) == [] and net.acked(B, A) == []
    net.start(B)
    assert [item.body for item in net.up[B].unread()] == [b"m"]
    assert net.records(B) == {(A, C): 1}
    net.arrive(b"m")  # repeated, since it was not acknowledged
    assert net.inbox(B) == [b"m"] and net.acked(B, A) == [2]
    net.send(B, C, b"after")
    net.arrive(b"after", b"slow")
    assert net.delivered(C) == [b"slow", b"after"]


def test_unconsumed_mail_is_offered_again_after_a_crash(make_network):
    net = make_network(2)
    for body in (b"1", b"2", b"3"):
        net.send(A, B, body)
        net.arrive(body)
    net.tick(B, MailStation.taken, 2)
    net.crash(B)
    net.start(B)
    assert [(item.position, item.body) for item in net.up[B].unread()] == [(3, b"3")]
    net.tick(B, MailStation.taken, 3)
    net.crash(B)
    net.start(B)
    assert net.up[B].unread() == ()
    net.send(A, B, b"4")
    net.arrive(b"4")
    assert net.reported[B][-1].item.position == 4


def test_held_mail_survives_a_crash_and_is_released_later(make_network):
    net = make_network(3)
    for body in (b"1", b"2", b"3"):
        net.send(A, B, body)
    net.arrive(b"3", b"2")
    net.crash(B)
    net.start(B)
    assert net.held(B) == [b"3", b"2"]
    net.arrive(b"1")
    assert net.delivered(B) == [b"1", b"2", b"3"] and net.held(B) == []


def test_an_empty_store_is_detected(make_network):
    """Otherwise its mail would be dropped as duplicates, and mail that it had acknowledged would be lost."""
    net = make_network(3)
    net.send(A, B, b"1")
    net.arrive(b"1")
    net.send(B, A, b"2")
    net.arrive(b"2")
    net.acknowledge()
    net.start(A, MailImage())
    assert net.up[B].is_older(A, net.up[A].sent_number, net.up[A].known_of(B))
    mail = net.send(A, B, b"3")
    net.deliver_frame(A, B, mail)
    assert net.delivered(B) == [b"1"], "dropped as a duplicate, which the handshake must prevent"


def test_an_older_store_is_detected_by_sent_or_by_acknowledged_mail(make_network):
    net = make_network(2)
    older = net.images[A].copy()
    net.send(B, A, b"1")
    net.arrive(b"1")
    net.acknowledge()
    net.start(A, older)
    assert net.up[A].sent_number == net.up[B].known_of(A) == 0
    assert net.up[B].is_older(A, net.up[A].sent_number, net.up[A].known_of(B)), "it had acknowledged mail 1"
    net = make_network(3)
    net.send(A, B, b"0")
    older = net.images[A].copy()
    net.send(A, C, b"1")
    net.send(A, B, b"2")
    net.arrive(b"2")
    net.start(A, older)
    assert net.held(B) == [b"2"]
    assert net.up[B].known_of(A) == 3, "held mail counts too"
    assert net.up[B].is_older(A, net.up[A].sent_number, net.up[A].known_of(B))


def test_a_current_store_is_not_reported_as_rolled_back(make_network):
    net = make_network(3)
    for source, target, body in [(A, B, b"1"), (B, C, b"2"), (C, A, b"3"), (A, C, b"4"), (B, A, b"5")]:
        net.send(source, target, body)
        net.arrive(body)
        net.acknowledge()
        net.crash(source)
        net.start(source)
        for one in net.slots:
            for other in net.slots:
                if one != other:
                    sent, known = net.up[other].sent_number, net.up[other].known_of(one)
                    assert not net.up[one].is_older(other, sent, known)


def test_late_mail_does_not_restore_a_deleted_s_record(make_network):
    """B knows that A's mail to C was delivered when D's late mail brings its s-record."""
    net = make_network(4)
    net.send(A, C, b"x")
    net.send(A, D, b"to d")
    net.arrive(b"to d")
    net.send(D, B, b"late")
    assert (A, C, 1) in net.mails[b"late"].records
    net.arrive(b"x")
    net.send(C, B, b"news")
    net.arrive(b"news")
    assert net.records(B) == {}
    net.arrive(b"late")
    assert (A, C) not in net.records(B)
    assert net.delivered(B) == [b"news", b"late"]


def test_a_long_outage_of_one_receiver_blocks_nothing_else(make_network):
    """R grows to at most (N-1)^2 s-records."""
    net = make_network(5)
    down = 4
    for count in range(30):
        for source in range(4):
            net.send(source, down, b"down %d %d" % (source, count))
            target = (source + 1 + count % 3) % 4
            net.send(source, target, b"m %d %d" % (source, count))
            net.settle(source, target)
    for slot in range(4):
        assert net.held(slot) == []
        assert len(net.records(slot)) <= 16
        assert {sender for sender, receiver in net.records(slot) if receiver == down} == set(range(4))
    for mails in [net.images[slot].outgoing[down] for slot in (3, 1, 0, 2)]:
        for mail in reversed(list(mails.values())):
            net.tick(down, MailStation.receive, mail.src, mail)
    got = net.delivered(down)
    assert len(got) == 120 and net.held(down) == []
    for source in range(4):
        mine = [body for body in got if body.startswith(b"down %d " % source)]
        assert mine == [b"down %d %d" % (source, count) for count in range(30)]


def test_star_traffic_costs_the_hub_one_s_record_per_leaf_and_direction(make_network):
    net = make_network(6)
    for count in range(10):
        for leaf in range(1, 6):
            net.send(0, leaf, b"out %d %d" % (leaf, count))
            net.send(leaf, 0, b"in %d %d" % (leaf, count))
        for leaf in range(1, 6):
            net.settle(0, leaf)
            net.settle(leaf, 0)
    assert set(net.records(0)) <= {(0, leaf) for leaf in range(1, 6)} | {(leaf, 0) for leaf in range(1, 6)}
    assert all(0 in key for leaf in range(1, 6) for key in net.records(leaf))


def test_mail_to_itself_takes_a_number_and_its_place(make_network):
    net = make_network(2)
    net.send(A, B, b"x")
    net.send(B, A, b"before")
    net.arrive(b"before")
    assert net.tick(A, MailStation.send, A, b"self") == 2
    steps = [effect for effect in net.effects if isinstance(effect, MailPersist | Arrived)]
    assert [type(effect) for effect in steps] == [MailPersist, Arrived]
    assert net.delivered(A) == [b"before", b"self"]
    assert net.records(A) == {(A, B): 1}
    net.arrive(b"x")
    assert dict(net.send(A, B, b"y").vector) == {A: 3, B: 1}
    net.arrive(b"y")
    assert net.delivered(B) == [b"x", b"y"]


def test_only_changes_are_written(make_network):
    """A large R is not rewritten with every mail."""
    net = make_network(8)
    for source in range(8):
        for target in range(8):
            if source != target:
                net.send(source, target, b"%d to %d" % (source, target))
    for source in range(7):
        net.arrive(b"%d to 7" % source)
    assert len(net.records(7)) > 20
    net.send(7, 0, b"next")
    (persist,) = (effect for effect in net.effects if isinstance(effect, MailPersist))
    assert len(persist.writes) == 3
    net.send(7, 1, b"more")
    net.settle(0, 7)
    net.send(0, 7, b"m")
    net.arrive(b"m")
    (persist,) = (effect for effect in net.effects if isinstance(effect, MailPersist))
    assert len(persist.writes) < 8 and not any(isinstance(write, PutHeldMail) for write in persist.writes)
