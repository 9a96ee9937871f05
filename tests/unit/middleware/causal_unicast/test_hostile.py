"""Malformed station mail is rejected with a code, changes nothing and is not acknowledged."""

from __future__ import annotations

from dataclasses import replace

import pytest

from roamcast.middleware.causal_unicast.station import MailStation
from roamcast.middleware.model.mail_records import COUNT_MAX, Mail, MailAcks

A, B, C, D = range(4)
GOOD = Mail(A, B, ((A, 5), (C, 3)), ((A, C, 4), (C, A + D, 2)), b"body")
MANY = tuple((sender, receiver, 1) for sender in range(10) for receiver in range(10) if sender != receiver)

MALFORMED = {
    "of somebody else": (replace(GOOD, src=C), "mail-foreign"),
    "to somebody else": (replace(GOOD, dst=C), "mail-misdirected"),
    "too large": (replace(GOOD, body=bytes(2000)), "mail-too-large"),
    "no number": (replace(GOOD, vector=((C, 3),), records=()), "mail-header"),
    "number 0": (replace(GOOD, vector=((A, 0), (C, 3)), records=()), "mail-header"),
    "number below 0": (replace(GOOD, vector=((A, -4), (C, 3)), records=()), "mail-header"),
    "number beyond 2^63": (replace(GOOD, vector=((A, COUNT_MAX + 1), (C, 3))), "mail-header"),
    "number far beyond the last": (replace(GOOD, vector=((A, 1 << 40), (C, 3))), "mail-header"),
    "count of another one far beyond": (replace(GOOD, vector=((A, 5), (C, 1 << 40))), "mail-header"),
    "count of this station beyond its own": (replace(GOOD, vector=((A, 5), (B, 1), (C, 3))), "mail-ahead"),
    "vector with a slot twice": (replace(GOOD, vector=((A, 5), (A, 6), (C, 3))), "mail-header"),
    "vector not ascending": (replace(GOOD, vector=((C, 3), (A, 5))), "mail-header"),
    "vector with an unknown slot": (replace(GOOD, vector=((A, 5), (C, 3), (9, 1))), "mail-unknown-slot"),
    "vector with a slot below 0": (replace(GOOD, vector=((-1, 1), (A, 5), (C, 3))), "mail-header"),
    "record of a station to itself": (replace(GOOD, records=((C, C, 1),)), "mail-header"),
    "record to the sender": (replace(GOOD, records=((C, A, 1),)), "mail-header"),
    "record of an unknown slot": (replace(GOOD, records=((9, C, 1),)), "mail-unknown-slot"),
    "record to an unknown slot": (replace(GOOD, records=((C, 9, 1),)), "mail-unknown-slot"),
    "record of the mail itself": (replace(GOOD, records=((A, B, 5),)), "mail-header"),
    "record beyond its vector": (replace(GOOD, records=((C, D, 4),)), "mail-header"),
    "record 0": (replace(GOOD, records=((C, D, 0),)), "mail-header"),
    "record below 0": (replace(GOOD, records=((C, D, -1),)), "mail-header"),
    "two records of a pair": (replace(GOOD, records=((C, D, 1), (C, D, 2))), "mail-header"),
    "records not ascending": (replace(GOOD, records=((C, D, 1), (A, D, 2))), "mail-header"),
    "more than (N-1)^2 records": (replace(GOOD, records=MANY), "mail-header"),
}


@pytest.mark.parametrize("case", MALFORMED)
def test_malformed_mail_is_refused(make_network, case):
    net = make_network(4, body_bytes_max=1000)
    mail, code = MALFORMED[case]
    before = net.images[B].copy()
    net.deliver_frame(A, B, mail)
    assert net.rejected(B) == [code]
    assert net.images[B] == before and net.acked(B, A) == []
    net.deliver_frame(A, B, GOOD)
    assert net.acked(B, A) == [5]


def test_valid_mail_is_accepted(make_network):
    net = make_network(4)
    net.deliver_frame(A, B, GOOD)
    assert net.rejected(B) == [] and net.delivered(B) == [b"body"]


def test_unknown_senders_and_acknowledgements_of_unsent_mail_are_refused(make_network):
    net = make_network(2)
    net.deliver_frame(7, B, replace(GOOD, src=7))
    net.deliver_frame(B, B, GOOD)
    assert net.rejected(B) == ["mail-unknown-slot"] * 2
    net.send(A, B, b"m")
    for numbers in [(2,), (1, 2), (0,), (-1,)]:
        net.deliver_frame(B, A, MailAcks(numbers))
    assert net.rejected(A) == ["mail-ahead"] * 4
    assert list(net.images[A].outgoing[B]) == [1]
    net.deliver_frame(B, A, MailAcks(()))
    net.deliver_frame(B, A, MailAcks((1, 1)))
    net.deliver_frame(B, A, MailAcks((1,)))
    assert net.images[A].outgoing[B] == {} and len(net.rejected(A)) == 4


def test_an_acknowledgement_from_the_wrong_station_deletes_nothing(make_network):
    net = make_network(3)
    net.send(A, B, b"m")
    net.deliver_frame(C, A, MailAcks((1,)))
    assert list(net.images[A].outgoing[B]) == [1] and net.images[A].acknowledged == {}


def test_mail_that_names_a_new_slot_is_accepted_once_the_slot_is_known(make_network):
    """Another station can learn of the join earlier, and name the slot in its headers."""
    net = make_network(3)
    of_new_station = Mail(7, B, ((7, 1),), (), b"hello")
    of_a = Mail(A, B, ((A, 1), (7, 2)), ((7, B, 1), (7, C, 2)), b"reply")
    net.deliver_frame(7, B, of_new_station)
    net.deliver_frame(A, B, of_a)
    assert net.delivered(B) == [] and net.acked(B, A) == net.acked(B, 7) == []
    net.tick(B, MailStation.add, 7)
    net.deliver_frame(A, B, of_a)
    net.deliver_frame(7, B, of_new_station)
    assert net.delivered(B) == [b"hello", b"reply"] and net.acked(B, 7) == net.acked(B, A) == [1]


def test_false_counts_can_suppress_another_stations_mail(make_network):
    """A documented limit: plausible but inflated counts make real mail look like duplicates."""
    net = make_network(3)
    net.deliver_frame(A, B, Mail(A, B, ((A, 1), (C, 1)), (), b"lie"))
    net.send(C, B, b"true")
    net.arrive(b"true")
    assert net.delivered(B) == [b"lie"]
