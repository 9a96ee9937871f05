"""The single-item algorithm of Saitoh et al., step by step: each rule, and the effect of omitting it."""

from __future__ import annotations

from roamcast.middleware.simulator.reference.single_item import (
    INITIAL,
    Dequeued,
    Message,
    Send,
    SingleItemNode,
    Step,
    Store,
)
from tests.mutation.harness import use_mutants

OLD = Message(1, 2, "old")
NEW = Message(5, 2, "new")


def node(myname: int, nodes: int, stored: Message, *mutants: str) -> SingleItemNode:
    use_mutants(mutants)
    return SingleItemNode(myname, range(nodes), stored)


def steps(core: SingleItemNode, first: Step | None) -> list[Step]:
    """Return `first` and all following steps until the node is idle."""
    done: list[Step] = []
    step = first
    while step is not None:
        done.append(step)
        step = core.resume()
    return done


def idle_node(myname: int, nodes: int, stored: Message, *mutants: str) -> SingleItemNode:
    """Return a node that has recovered and is idle."""
    core = node(myname, nodes, stored, *mutants)
    steps(core, core.resume())
    return core


def destinations(done: list[Step]) -> list[int]:
    return [step.dst for step in done if isinstance(step, Send)]


def test_a_recovering_node_sends_its_stored_item_to_all_others() -> None:
    core = node(1, 4, NEW)
    assert steps(core, core.resume()) == [Send(NEW, 0), Send(NEW, 2), Send(NEW, 3)]
    assert not core.busy
    silent = node(1, 4, NEW, "no_recovery")
    assert steps(silent, silent.resume()) == []


def test_a_single_node_is_idle_at_once_and_keeps_its_updates() -> None:
    core = idle_node(0, 1, INITIAL)
    assert steps(core, core.request("x", 7)) == [Dequeued(), Store(Message(7, 0, "x"))]


def test_an_update_is_stored_before_it_is_sent_and_names_its_author() -> None:
    core = idle_node(0, 3, OLD)
    made = Message(9, 0, "x")
    assert steps(core, core.request("x", 9)) == [Dequeued(), Store(made), Send(made, 1), Send(made, 2)]


def test_an_update_by_a_slow_clock_is_newer_than_what_is_stored() -> None:
    core = idle_node(0, 2, NEW)
    assert Store(Message(6, 0, "x")) in steps(core, core.request("x", -1_000))
    back = idle_node(0, 2, NEW, "single_item_raw_clock")
    assert Store(Message(-1_000, 0, "x")) in steps(back, back.request("x", -1_000))


def test_a_newer_item_is_stored_and_sent_to_all_but_the_sender() -> None:
    core = idle_node(1, 4, OLD)
    assert steps(core, core.receive(0, NEW)) == [Dequeued(), Store(NEW), Send(NEW, 2), Send(NEW, 3)]
    redundant = idle_node(1, 4, OLD, "sender_told")
    assert destinations(steps(redundant, redundant.receive(0, NEW))) == [0, 2, 3]
    mute = idle_node(1, 4, OLD, "no_relay")
    assert destinations(steps(mute, mute.receive(0, NEW))) == []


def test_an_older_item_is_answered_to_its_sender_alone() -> None:
    core = idle_node(1, 4, NEW)
    assert steps(core, core.receive(3, OLD)) == [Dequeued(), Send(NEW, 3)]
    mute = idle_node(1, 4, NEW, "no_answer")
    assert steps(mute, mute.receive(3, OLD)) == [Dequeued()]


def test_an_equal_item_is_ignored() -> None:
    core = idle_node(1, 4, NEW)
    assert steps(core, core.receive(3, NEW)) == [Dequeued()]


def test_equal_timestamps_are_ordered_by_author() -> None:
    one, other = Message(5, 1, "one"), Message(5, 2, "other")
    core = idle_node(0, 3, one)
    assert Store(other) in steps(core, core.receive(2, other))
    assert Store(one) not in steps(core, core.receive(1, one))
    assert core.myinfo == other
    torn = idle_node(0, 3, one, "stamp_alone")
    steps(torn, torn.receive(2, other))
    assert torn.myinfo == one


def test_the_queue_is_not_processed_during_a_send() -> None:
    core = node(0, 3, OLD)
    assert core.resume() == Send(OLD, 1)
    assert core.receive(2, NEW) is None
    assert core.request("x", 9) is None
    assert (len(core.queue), core.myinfo) == (2, OLD)


def test_an_update_ends_the_pass_under_way_and_the_next_covers_the_rest() -> None:
    core = node(0, 4, OLD)
    first = core.resume()
    core.receive(2, NEW)
    assert steps(core, first) == [Send(OLD, 1), Dequeued(), Store(NEW), Send(NEW, 3), Send(NEW, 1)]


def test_the_queue_is_emptied_before_anything_is_sent() -> None:
    core = node(0, 4, OLD)
    first = core.resume()
    core.receive(2, NEW)
    core.request("x", 9)
    mine = Message(9, 0, "x")
    expected = [
        Send(OLD, 1),
        Dequeued(),
        Store(NEW),
        Dequeued(),
        Store(mine),
        Send(mine, 2),
        Send(mine, 3),
        Send(mine, 1),
    ]
    assert steps(core, first) == expected


def test_older_information_that_came_in_mid_pass_is_answered_after_it() -> None:
    def play(*mutants: str) -> list[int]:
        core = node(0, 4, NEW, *mutants)
        first = core.resume()
        core.receive(1, OLD)
        return destinations(steps(core, first))

    assert play() == [1, 2, 3, 1]
    assert play("range_late") == [1, 2, 3]


def test_a_pass_of_answers_may_follow_the_pass_under_way() -> None:
    """All nodes have the same item. The published theorem 2 allows N - 1 = 3 sends, but there are 1 + 2 + 2."""
    core = node(0, 4, NEW)
    first = core.resume()
    core.receive(2, OLD)
    core.receive(3, OLD)
    assert destinations(steps(core, first)) == [1, 2, 3, 2, 3]


def test_an_author_with_a_rolled_back_store_receives_its_own_update() -> None:
    """Node 2 has lost its own update. Node 1 receives it from node 0 and the old item from node 2 in one batch."""

    def play(*mutants: str) -> list[Step]:
        core = node(1, 3, OLD, *mutants)
        first = core.resume()
        core.receive(0, NEW)
        core.receive(2, INITIAL)
        return steps(core, first)

    assert Send(NEW, 2) in play()
    assert Send(NEW, 2) not in play("source_left_out")


def test_updates_that_trickle_in_do_not_hold_up_the_last_node() -> None:
    """Nodes 1 to 4 come up in turn, each with a newer item, just before node 0 would send to node 5."""

    def play(*mutants: str) -> list[int]:
        core = node(0, 6, INITIAL, *mutants)
        dsts: list[int] = []
        step = core.resume()
        while step is not None:
            if isinstance(step, Send):
                dsts.append(step.dst)
                sender = {4: 1, 7: 2, 10: 3, 13: 4}.get(len(dsts))
                if sender is not None:
                    core.receive(sender, Message(sender, sender))
            step = core.resume()
        return dsts

    assert play().index(5) == 4
    assert play("fixed_order").index(5) == 16
