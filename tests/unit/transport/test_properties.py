"""Headers and replies on the wire: an element of their own, which no body can imitate."""

from __future__ import annotations

import pytest
from cbor2 import dumps, loads

from roamcast.middleware.model import payloads
from roamcast.middleware.model.host_frames import Data, DataRun, LiveData, LiveMsg, TopicData
from roamcast.middleware.model.reports import ASKING_HEADER, tag_of
from roamcast.middleware.model.rows import Item, Kind
from roamcast.middleware.model.runs import coalesce, expand
from roamcast.transport.codec import DOWN, UP, decode_item, encode_item
from roamcast.transport.errors import DecodeError
from roamcast.transport.wire.properties import decode_properties, encode_properties, split_request

PROPERTIES = encode_properties({"type": "job"}, ("ada", 7, 3))
IMITATION = payloads.join(PROPERTIES, b"body")
CARRIERS = {
    "data": (lambda body: Data(1, 2, 3, "bob", body), UP.encode, UP.decode),
    "topic-data": (lambda body: TopicData(1, 2, 3, Kind.TOPIC, "t", body), UP.encode, UP.decode),
    "live-data": (lambda body: LiveData(1, 2, None, False, 9, body), UP.encode, UP.decode),
    "live-msg": (lambda body: LiveMsg(1, (2, 3), "ada", 4, Kind.MAIL, "", 5, 6, body), DOWN.encode, DOWN.decode),
    "item": (lambda body: Item(1, 2, "ada", 3, 4, Kind.MAIL, body), encode_item, decode_item),
    "topic item": (lambda body: Item(1, 2, "ada", 3, 4, Kind.TOPIC, body, "t", 5), encode_item, decode_item),
}


@pytest.mark.parametrize("body", [b"", b"body", payloads.MARKER, IMITATION])
@pytest.mark.parametrize("properties", [b"", PROPERTIES])
@pytest.mark.parametrize("carrier", CARRIERS)
def test_the_body_travels_unchanged_beside_the_properties(carrier, properties, body):
    make, encode, decode = CARRIERS[carrier]
    frame = make(payloads.join(properties, body))
    plain = loads(encode(frame))
    assert body in plain
    assert (plain[-1] == [["type", "job"], ["ada", 7, 3]]) == bool(properties)
    assert payloads.split(decode(encode(frame)).body) == (properties, body)


def test_runs_carry_no_properties_and_no_imitation():
    bodies = [b"1", b"2", IMITATION, payloads.join(b"", IMITATION), b"5", b"6"]
    frames = list(coalesce(Data(1, number, 0, None, body) for number, body in enumerate(bodies, 1)))
    assert [type(frame) for frame in frames] == [DataRun, Data, Data, DataRun]
    (foreign,) = expand(UP.decode(dumps([96, 1, 1, 0, None, [IMITATION]])))
    assert payloads.split(foreign.body) == (b"", IMITATION)


@pytest.mark.parametrize(
    "properties",
    [
        [["name"], None],
        [["", "value"], None],
        [["n" * 129, ""], None],
        [["name", b"value"], None],
        [["a", "x" * 4_096, "b", "x" * 4_095], None],
        [["a", ""] * 65, None],
        [[], ["ada", 1 << 32, 1]],
        [[], ["ada", 1]],
        [[]],
        {"name": "value"},
    ],
)
def test_invalid_properties_are_refused(properties):
    with pytest.raises(DecodeError):
        UP.decode(dumps([3, 1, 1, 0, None, b"", properties]))


def test_empty_properties_mean_none_and_the_last_repeated_header_counts():
    for empty in (None, [[], None]):
        assert UP.decode(dumps([3, 1, 1, 0, None, b"x", empty])).body == b"x"
    assert decode_properties(dumps([["a", "1", "a", "2"], None])) == ({"a": "2"}, None)


@pytest.mark.parametrize("body", [b"body", IMITATION])
@pytest.mark.parametrize(("headers", "in_reply_to"), [({}, None), ({"a": "1", "z": "2"}, None), ({}, ("ada", 7, 3))])
def test_the_request_for_a_report_is_removed_and_nothing_else(headers, in_reply_to, body):
    asking = payloads.join(encode_properties({ASKING_HEADER: "tag"} | headers, in_reply_to), body)
    assert split_request(asking) == (payloads.join(encode_properties(headers, in_reply_to), body), tag_of("tag"))


@pytest.mark.parametrize("headers", [{}, {"subject": ASKING_HEADER}, {f"p{ASKING_HEADER}": "", "a": ""}])
def test_no_other_text_asks_for_a_report(headers):
    payload = payloads.join(encode_properties(headers, None), encode_properties({ASKING_HEADER: ""}, None))
    assert split_request(payload) == (payload, 0)
