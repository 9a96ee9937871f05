"""Each mutant of the agent's core has a scenario that passes on the real code and fails on the mutant."""

from __future__ import annotations

import pytest

from roamcast.middleware.mobile_host.core import AgentCore
from roamcast.middleware.mobile_host.effects import Connect, SendUp
from roamcast.middleware.model.host_frames import Ack, Ask, Data, LiveMsg, Msg, Seen
from roamcast.middleware.model.rows import Item, Kind
from roamcast.middleware.model.settings import SECOND
from tests.mutation.patches.mobile_host import MUTANTS
from tests.unit.middleware.mobile_host.connection_steps import report
from tests.unit.middleware.mobile_host.timer_steps import next_timer


def left(rig, kind: type) -> list:
    """Return the frames of the last tick that were sent before the crash."""
    return [effect.frame for effect in rig.effects if isinstance(effect, SendUp) and isinstance(effect.frame, kind)]


def number_late(rig, make_item) -> bool:
    """A number whose DATA was sent is not assigned to another message."""
    rig.attach()
    for crash_at in (1, 2):
        rig.tick(lambda core: core.submit(b"first"), crash_at=crash_at)
        used = [frame.number for frame in left(rig, Data)]
        rig.crash()
        if rig.submit(b"second") in used:
            return False
    return True


def welcome_late(rig, make_item) -> bool:
    """A session whose acknowledgement has left is the one that the next HELLO names."""
    rig.tick(AgentCore.start)
    rig.tick(lambda core: core.receive(rig.welcome(at=-4)), crash_at=2)
    acknowledged = left(rig, Ack)
    rig.crash()
    return not acknowledged or (rig.hello.last_epoch, rig.hello.cursor) == (1, -4)


def cursor_late(rig, make_item) -> bool:
    """A crash does not undo a position that was acknowledged to the station."""
    rig.attach(window=4)
    rig.msg(0, 1, (1, make_item(2, 1)))
    delivered = rig.take()
    rig.tick(lambda core: core.ack(delivered.token), crash_at=1)
    reported = [frame.cursor for frame in left(rig, Ack)]
    rig.crash()
    return not reported or rig.hello.cursor >= reported[-1]


def own_not_dropped(rig, make_item) -> bool:
    """A message that appeared in the stream is stored: after a loss of state it is neither unknown nor resent."""
    rig.attach()
    rig.submit()
    rig.msg(0, 1, (1, make_item(1, 1, "me", rig.disk.incarnation & 0xFFFFFFFF, 1)))
    rig.reattach(at=5)
    return left(rig, Data) == []


def live_last(rig, make_item) -> bool:
    """A live message is not delivered before an earlier message that was lost and is replayed."""
    rig.attach()
    rig.receive(LiveMsg(1, (7, 2), "other", 7, Kind.BROADCAST, "", SECOND, 1, b"x"))
    return rig.take() is None


def live_age(rig, make_item) -> bool:
    """Time in buffers counts towards the deadline."""
    rig.attach()
    rig.receive(LiveMsg(0, (7, 2), "other", 7, Kind.BROADCAST, "", SECOND, 1, b"x"))
    rig.receive(LiveMsg(0, (8, 2), "other", 7, Kind.BROADCAST, "", SECOND, 2, b"y"), after=2 * SECOND)
    return rig.take() is None


def prev_ignored(rig, make_item) -> bool:
    """A lost frame is noticed."""
    rig.attach()
    rig.msg(1, 2, (2, make_item(2, 2)))
    return rig.take() is None


def msg_before_welcome(rig, make_item) -> bool:
    """A frame of a session whose WELCOME was lost moves nothing."""
    rig.attach()
    rig.tick(lambda core: core.link_lost("cut"), after=10 * SECOND)
    rig.receive(Msg(9, 12, ()))
    rig.tick(after=2 * SECOND)
    return rig.hello.cursor == 0


def buffer_kept(rig, make_item) -> bool:
    """A message that was buffered at the end of a session is delivered once."""
    rig.attach()
    rig.msg(0, 1, (1, make_item(2, 1)))
    rig.reattach(at=5)
    rig.msg(5, 6, (6, make_item(2, 1)))
    return rig.bodies() == [b"2.1"]


def delivered_forgotten(rig, make_item) -> bool:
    """A delivered but unacknowledged message is not delivered again."""
    rig.attach()
    rig.msg(0, 1, (1, make_item(2, 1)))
    rig.take()
    rig.reattach(at=5)
    rig.msg(5, 6, (6, make_item(2, 1)))
    return rig.take() is None


def late_ack_lost(rig, make_item) -> bool:
    """An acknowledgement without a session survives the process."""
    rig.attach()
    rig.msg(0, 1, (1, make_item(2, 1)))
    delivered = rig.take()
    rig.tick(lambda core: core.link_lost("cut"), after=10 * SECOND)
    rig.ack(delivered)
    rig.crash()
    rig.attach(at=5)
    rig.msg(5, 6, (6, make_item(2, 1)))
    return rig.take() is None


def epoch_late(rig, make_item) -> bool:
    """No epoch is reused after a crash: a delayed HELLO from before it would pass for the newer one."""
    rig.tick(AgentCore.start)
    rig.tick(after=2 * SECOND)
    used = rig.hello.epoch
    rig.crash()
    return rig.hello.epoch > used


def seen_not_saved(rig, make_item) -> bool:
    """A crash does not undo what SEEN has reported."""
    rig.attach(passed=((2, 0),))
    rig.msg(0, 1, (1, make_item(2, 1)))
    rig.ack(rig.take())
    rig.receive(Ask(rig.epoch))
    reported = left(rig, Seen)[-1].seen
    rig.crash()
    rig.receive(Ask(rig.epoch))
    return left(rig, Seen)[-1].seen == reported


def retained_not_awaited(rig, make_item) -> bool:
    """An unacknowledged retained message comes again with its SUB after a crash."""
    rig.attach()
    rig.tick(lambda core: core.submit(b"", "t", Kind.SUB))
    own = Item(1, 5, "me", rig.disk.incarnation & 0xFFFFFFFF, 1, Kind.SUB, b"", "t")
    rig.msg(0, 1, (1, own), (1, Item(2, 3, "other", 7, 1, Kind.RETAINED, b"value", "t")))
    rig.ack(rig.take())
    rig.crash()
    return rig.hello.cursor == 0


def end_not_saved(rig, make_item) -> bool:
    """The end of a subscription is delivered even if the process dies and no station repeats it."""
    rig.attach(ended=((1, 5, "t"),))
    rig.crash()
    rig.attach(at=3)
    return rig.take() is not None


def impatient(rig, make_item) -> bool:
    """A host attaches although every station takes 10 s to answer."""
    rig.tick(AgentCore.start)
    for _ in range(10):
        if dials := rig.of(Connect):
            report(rig, dials[-1], "established")
            if rig.core.next_deadline() > rig.now + 10 * SECOND:
                return True
        next_timer(rig)
    return False


SCENARIOS = (
    number_late,
    welcome_late,
    cursor_late,
    own_not_dropped,
    prev_ignored,
    msg_before_welcome,
    buffer_kept,
    delivered_forgotten,
    late_ack_lost,
    epoch_late,
    seen_not_saved,
    retained_not_awaited,
    end_not_saved,
    live_last,
    live_age,
    impatient,
)
WITHOUT_TOKEN = (cursor_late, delivered_forgotten, late_ack_lost)
"""The rules of the cursor and of replay by id, which a valid token makes redundant."""


def test_every_mutant_has_a_scenario():
    assert {scenario.__name__ for scenario in SCENARIOS} == {mutant.name for mutant in MUTANTS}


@pytest.mark.parametrize("scenario", SCENARIOS, ids=lambda scenario: scenario.__name__)
def test_rule_is_needed(make_rig, make_item, scenario):
    grants = scenario not in WITHOUT_TOKEN
    assert scenario(make_rig(grants=grants), make_item)
    assert not scenario(make_rig(frozenset({scenario.__name__}), grants), make_item)
