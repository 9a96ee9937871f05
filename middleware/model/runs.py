"""Runs: consecutive messages of one host to the same destination, in one frame.

A run means the same as its messages in separate DATA or TOPIC_DATA frames. It saves their encoding, encryption and
system calls. The agent's driver forms runs from the frames that leave together (`mh_agent/network/pending.py`). A
pack, or a message with properties or a lifetime, travels alone. Runs serve a group that does not allow packs.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from typing import Final

from roamcast.middleware.model.fragments import FRAGMENT_BYTES
from roamcast.middleware.model.host_frames import RUN_MESSAGES_MAX, Data, DataRun, TopicData, TopicRun, UpFrame
from roamcast.middleware.model.payloads import is_bare
from roamcast.middleware.model.rows import Kind

HEADER_BYTES: Final = 160
MESSAGE_HEADER_BYTES: Final = 16
"""Upper bounds on the encoded size of a run without its messages, and of a message without its body."""

Message = Data | TopicData


def coalesce(frames: Iterable[UpFrame]) -> Iterator[UpFrame]:
    """Yield `frames` in order, with neighbours combined into runs. No run is larger than a fragment."""
    messages: list[Message] = []
    size = 0
    for frame in frames:
        if (type(frame) is Data or (type(frame) is TopicData and frame.kind is Kind.TOPIC)) and _is_plain(frame):
            size += MESSAGE_HEADER_BYTES + len(frame.body)
            has_room = size <= FRAGMENT_BYTES - HEADER_BYTES and len(messages) < RUN_MESSAGES_MAX
            if messages and not (has_room and _continues(messages[-1], frame)):
                yield _combine(messages)
                messages, size = [], MESSAGE_HEADER_BYTES + len(frame.body)
            messages.append(frame)
            continue
        if messages:
            yield _combine(messages)
            messages, size = [], 0
        yield frame
    if messages:
        yield _combine(messages)


def _is_plain(frame: Message) -> bool:
    return not frame.lifetime and frame.count == 1 and is_bare(frame.body)


def _continues(before: Message, frame: Message) -> bool:
    if frame.number != before.number + 1 or frame.cursor != before.cursor or frame.epoch != before.epoch:
        return False
    if isinstance(frame, Data):
        return isinstance(before, Data) and frame.to == before.to
    return isinstance(before, TopicData) and frame.topic == before.topic


def _combine(messages: list[Message]) -> UpFrame:
    first = messages[0]
    if len(messages) == 1:
        return first
    if isinstance(first, Data):
        return DataRun(first.epoch, first.number, first.cursor, first.to, tuple([each.body for each in messages]))
    stamped = [(each.body, each.timestamp) for each in messages if isinstance(each, TopicData)]
    return TopicRun(first.epoch, first.number, first.cursor, first.topic, tuple(stamped))


def expand(run: DataRun | TopicRun) -> Sequence[Message]:
    """Return the frames that `run` stands for."""
    epoch, cursor = run.epoch, run.cursor
    if isinstance(run, DataRun):
        return [Data(epoch, number, cursor, run.to, body) for number, body in enumerate(run.messages, run.number)]
    return [
        TopicData(epoch, number, cursor, Kind.TOPIC, run.topic, body, timestamp)
        for number, (body, timestamp) in enumerate(run.messages, run.number)
    ]
