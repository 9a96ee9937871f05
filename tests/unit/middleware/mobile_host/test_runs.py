"""Taking several messages of a pack at once must deliver and save the same as taking them one by one."""

from __future__ import annotations

import random
from dataclasses import fields

import pytest

from roamcast.mh_agent.delivery.acknowledgements import Acknowledgements, Request
from roamcast.mh_agent.events import event_of, messages_of
from roamcast.middleware.mobile_host.core import AgentCore
from roamcast.middleware.mobile_host.effects import Run
from roamcast.middleware.model import packs, payloads
from roamcast.middleware.model.rows import Item, Kind, entry
from roamcast.transport.wire.properties import encode_properties
from tests.unit.middleware.mobile_host.rig import Rig, item

REQUEST = Request(None, None, None, 0)


def entries_of(rng):
    """Return a stream of packs and single messages, with their positions."""
    entries, number = [], 0
    for n in range(1, 9):
        count = rng.choice((1, 2, 3, 7))
        number += count
        properties = rng.choice((b"", encode_properties({"lang": "en"}, None)))
        bodies = [payloads.join(properties, rng.choice((b"", b"%d" % i, payloads.MARKER))) for i in range(count)]
        body = packs.pack(bodies) if count > 1 else bodies[0]
        topic = rng.choice(("", "news"))
        kind, hlc = (Kind.TOPIC, 1_000 * n) if topic else (Kind.MAIL, 0)
        entries.append((n, Item(1, n, "bob", 7, number, kind, body, topic=topic, hlc=hlc, time=n, count=count)))
    return entries


def public(event):
    return {one.name: getattr(event, one.name) for one in fields(event) if not one.name.startswith("_")}


def read(core, count, at_once):
    """Return up to `count` deliveries, each with the fields of its event."""
    acks, taken = Acknowledgements(), []
    while len(taken) < count and (delivery := core.take(count - len(taken) if at_once else 1)) is not None:
        if isinstance(delivery, Run):
            known = core.redelivery.check(delivery.first, len(delivery.bodies))
            tickets = acks.deliver_run(delivery, REQUEST, known)
            messages = messages_of(delivery, print, tickets, known)
            assert [ticket.content for ticket in tickets] == list(delivery)
            assert [ticket.redelivered for ticket in tickets] == [message.redelivered for message in messages]
            taken += zip(delivery, map(public, messages), strict=True)
        else:
            taken.append(
                (delivery, public(event_of(delivery)) | {"redelivered": bool(core.redelivery.check(delivery))})
            )
    return taken


def history(seed, at_once):
    """Read, acknowledge and restart at random. Return what the application saw, and the saved state after each step."""
    rng, rig, seen = random.Random(seed), Rig(boot="one"), []
    entries = entries_of(rng)
    for _ in range(4):
        rig.attach()
        rig.msg(0, len(entries), *entries[entry(rig.disk.token.acked, 1) :])
        tokens = []
        for _ in range(3):
            taken = []
            rig.tick(lambda core, taken=taken: taken.extend(read(core, rng.randint(1, 9), at_once)))
            tokens += [delivery.token for delivery, _ in taken]
            for token in rng.sample(tokens, min(2, len(tokens))):
                rig.tick(lambda core, token=token: core.ack(token))
            seen.append((taken, rig.core.status(), rig.disk.snapshot()))
        if rng.random() < 0.5:
            rig.tick(AgentCore.detach)
        rig.crash()
    return seen


@pytest.mark.parametrize("seed", range(40))
def test_runs_give_the_same_events_and_the_same_state_as_single_deliveries(seed):
    singly = history(seed, at_once=False)
    assert any(taken for taken, _, _ in singly)
    assert history(seed, at_once=True) == singly


def test_a_pack_leaves_the_core_in_one_step():
    rig = Rig()
    rig.attach()
    rig.msg(0, 1, (1, Item(1, 1, "bob", 7, 3, Kind.MAIL, packs.pack([b"a", b"b", b"c"]), count=3)))
    assert [(one.number, one.body) for one in rig.core.take(100)] == [(1, b"a"), (2, b"b"), (3, b"c")]


@pytest.mark.parametrize(("singles", "is_full"), [(126, False), (127, True)])
def test_the_oldest_pack_counts_as_one_message_in_the_window(singles, is_full):
    rig = Rig()
    rig.attach(window=512)
    entries = [Item(1, n, "bob", 7, 128 * n, Kind.MAIL, packs.pack([b""] * 128), count=128) for n in range(1, 5)]
    entries += [item(1, 5 + step, number=1 + step) for step in range(singles)]
    rig.msg(0, len(entries), *enumerate(entries, 1))
    assert len(rig.take_all()) == 512 + singles
    assert rig.core.session.is_window_full == is_full
