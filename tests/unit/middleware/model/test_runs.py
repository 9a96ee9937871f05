"""Runs stand for exactly the frames that they were formed from."""

import random

from roamcast.middleware.model.fragments import FRAGMENT_BYTES
from roamcast.middleware.model.host_frames import RUN_MESSAGES_MAX, Ack, Data, DataRun, TopicData, TopicRun
from roamcast.middleware.model.rows import Kind
from roamcast.middleware.model.runs import coalesce, expand
from roamcast.transport.limits import INT64_MAX, INT64_MIN, TOPIC_BYTES_MAX
from roamcast.transport.wire.host import encode_up
from roamcast.transport.wire.host_fast import decode_up


def random_frames(rng):
    """Yield frames of which neighbours mostly agree, and sometimes differ in one field."""
    fields = {"epoch": 1, "cursor": 0, "to": "bob", "kind": None, "size": 10}
    choices = {
        "epoch": (1, 2),
        "cursor": (0, 5),
        "to": ("bob", "eve", None),
        "kind": (None, Kind.TOPIC, Kind.TOPIC, Kind.RETAINED, Kind.SUB),
        "size": (0, 10, 1_000, 5_000),
    }
    number = 0
    for _ in range(2_000):
        if rng.random() < 0.1:
            name = rng.choice(list(choices))
            fields[name] = rng.choice(choices[name])
        number += 2 if rng.random() < 0.02 else 1
        epoch, cursor, to, kind, size = fields.values()
        if rng.random() < 0.02:
            yield Ack(epoch, cursor)
        if kind is None:
            yield Data(epoch, number, cursor, to, rng.randbytes(size))
        else:
            yield TopicData(epoch, number, cursor, kind, to or "all", rng.randbytes(size), rng.choice((0, number)))


def test_coalescing_and_expanding_gives_the_same_frames(seed):
    frames = list(random_frames(random.Random(seed)))
    sent = [decode_up(encode_up(frame)) for frame in coalesce(frames)]
    assert {DataRun, TopicRun} <= set(map(type, sent))
    expanded = [expand(frame) if isinstance(frame, DataRun | TopicRun) else [frame] for frame in sent]
    assert [frame for part in expanded for frame in part] == frames


def test_a_lone_message_stays_a_data_frame():
    frames = [Data(1, 1, 0, "bob", b"x"), Ack(1, 0), Data(1, 2, 0, "bob", b"x")]
    assert list(coalesce(frames)) == frames


def test_small_messages_fill_runs_to_the_count_limit():
    runs = coalesce(Data(1, number, 0, None, b"") for number in range(1, 101))
    assert [len(run.messages) for run in runs] == [RUN_MESSAGES_MAX, 100 - RUN_MESSAGES_MAX]


def test_no_run_is_larger_than_a_fragment():
    topic = "t" * TOPIC_BYTES_MAX
    for size in range(0, 2_100, 7):
        numbers = range(INT64_MAX - 100, INT64_MAX)
        frames = (TopicData(INT64_MAX, n, INT64_MIN, Kind.TOPIC, topic, bytes(size), INT64_MAX) for n in numbers)
        assert all(len(encode_up(frame)) <= FRAGMENT_BYTES for frame in coalesce(frames))
