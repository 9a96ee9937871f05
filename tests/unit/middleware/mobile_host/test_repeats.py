"""The rows by which a host recognises a resent message: their stored forms, their limit and their removal."""

from dataclasses import replace

import pytest

from roamcast.middleware.mobile_host.fingerprints import UNSTABLE_MAX, fingerprint_of, row_of, split_rows
from roamcast.middleware.mobile_host.optional_facts import Remembered
from roamcast.middleware.mobile_host.state import from_plain, to_plain
from roamcast.middleware.model.host_frames import Grant, Pong
from tests.unit.middleware.mobile_host.rig import item

LOST = Grant((0,), (0,), 0)
"""The grant of a station that lacks every message."""


def test_a_resend_has_the_same_fingerprint_and_no_other_message_has():
    first = replace(item(2, 5), topic="news")
    changes = {"sender": "\u96ea", "incarnation32": 2**32 - 1, "number": 2**63 - 1, "body": b"", "topic": ""}
    others = [replace(first, **{name: value}) for name, value in changes.items()]
    rows = [row_of(one) for one in (first, replace(first, slot=1_023, n=2**48), *others)]
    assert fingerprint_of(rows[0]) == fingerprint_of(rows[1]) and len(set(map(fingerprint_of, rows))) == 1 + len(others)
    assert from_plain(to_plain(fact := Remembered(tuple(rows)))) == fact
    with pytest.raises(ValueError, match="incomplete"):
        split_rows(b"".join(rows)[:-1])


def test_a_message_that_release_0_6_0_has_remembered_is_not_delivered_again(rig):
    rig.attach()
    values = ("other", 7, 1, 2_188_894_714, 2, 1)  # `item(2, 1)`, as that release has stored it
    rig.disk.apply(from_plain([6, -1, 3, [[-1, value] for value in values], []]))
    rig.crash()
    rig.attach(grant=LOST)
    rig.msg(0, 2, (1, replace(item(2, 1), slot=1)), (2, item(1, 2)))
    assert rig.bodies() == [b"1.2"]


def test_the_newest_messages_are_remembered_until_every_station_has_them(rig):
    rig.attach()
    items = [item(2, n, number=n) for n in range(1, UNSTABLE_MAX + 3)]
    rig.msg(0, len(items), *enumerate(items, 1))
    rig.ack(rig.take_all()[-1])
    assert list(rig.disk.unstable) == list(map(row_of, items[2:]))
    rig.receive(Pong(len(items), stable=(0, 0, len(items) - 1)))
    rig.submit()  # saves that too
    assert list(rig.disk.unstable) == [row_of(items[-1])]
    rig.reattach(grant=LOST)
    rig.msg(0, 2, *((n, replace(one, slot=1)) for n, one in enumerate(items[-2:], 1)))
    assert rig.bodies() == [items[-2].body]
