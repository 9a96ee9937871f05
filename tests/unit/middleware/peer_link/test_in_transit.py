"""Copies of payloads that are still in transit are dropped until their mark is echoed."""

from __future__ import annotations

from dataclasses import replace

import pytest

from roamcast.middleware.model import station_frames as sf
from roamcast.middleware.model.mail_frames import MailBatch
from roamcast.middleware.model.mail_records import Mail
from roamcast.middleware.model.rows import SpoolItem
from roamcast.middleware.model.settings import SECOND
from roamcast.middleware.peer_link.in_transit import InTransit, payload_keys
from tests.vectors.examples import PEER_EXAMPLES


def send(transit: InTransit, frame: sf.StationFrame) -> sf.StationFrame | None:
    new = transit.without_copies(frame)
    if new is not None:
        transit.add(payload_keys(new))
    return new


def echo_of_mark(transit: InTransit, now: int) -> sf.MarkEcho:
    return sf.MarkEcho(transit.take_mark(now).time)


def mails(*numbers: int) -> MailBatch:
    return MailBatch(1, 2, tuple(Mail(1, 2, ((1, number),), (), b"x") for number in numbers))


def bodies(*numbers: int) -> sf.Body:
    return sf.Body(1, 0, tuple(SpoolItem(1, number, b"x", 1) for number in numbers), ())


def snapshot(position: int) -> sf.Snapshot:
    return replace(PEER_EXAMPLES["snapshot"], request=sf.SnapshotReq(9, (position, 7)))


@pytest.mark.parametrize(
    "make", [mails, bodies, snapshot, lambda i: sf.SpoolPart((1, 1), 1, i, 3, ()), lambda n: sf.Keep(1, (n,))]
)
def test_an_echo_releases_only_what_was_sent_before_its_mark(make) -> None:
    transit = InTransit(0)
    assert send(transit, make(1))
    echo = echo_of_mark(transit, SECOND)
    assert send(transit, make(2)) and not send(transit, make(1))
    transit.confirm(echo, 2 * SECOND)
    assert send(transit, make(1)) and not send(transit, make(2))


@pytest.mark.parametrize("make", [mails, bodies])
def test_the_new_part_of_a_frame_is_sent(make) -> None:
    transit = InTransit(0)
    send(transit, make(2))
    assert send(transit, make(1, 2, 3)) == make(1, 3)


def test_an_adopted_spool_is_in_transit_until_its_last_part_has_arrived() -> None:
    transit = InTransit(0)
    parts = [sf.AdoptPart((1, 1, 1), i, 2, ()) for i in range(2)]
    echoes = []
    for i, part in enumerate(parts):
        send(transit, part)
        echoes.append(echo_of_mark(transit, i * SECOND))
    transit.confirm(echoes[0], 2 * SECOND)
    assert not send(transit, parts[0])
    transit.confirm(echoes[1], 3 * SECOND)
    assert send(transit, parts[0])


def test_an_echo_of_an_unknown_mark_is_ignored() -> None:
    transit = InTransit(SECOND)
    send(transit, mails(1))
    transit.confirm(sf.MarkEcho(99 * SECOND), SECOND)
    assert not send(transit, mails(1)) and transit.round_trip == SECOND


def test_an_idle_link_is_measured_once_and_then_gets_no_marks() -> None:
    transit = InTransit(2 * SECOND)
    transit.confirm(echo_of_mark(transit, SECOND), SECOND + 300)
    assert transit.round_trip == 300 and transit.next_deadline() is None
