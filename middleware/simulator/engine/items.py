"""Substitutes for the wire codec: a fast payload encoding, and short descriptions of frames for the trace."""

from __future__ import annotations

import marshal
from functools import lru_cache
from typing import Any

from roamcast.middleware.model import payloads
from roamcast.middleware.model.host_frames import Msg
from roamcast.middleware.model.reports import ASKING_HEADER, tag_of
from roamcast.middleware.model.rows import Item, Kind

TRACED_FIELDS = ("epoch", "last", "last_epoch", "cursor", "last_number", "number", "at")


def encode_item(item: Item) -> bytes:
    """Encode a payload. Version 2 of marshal is used because it gives equal bytes for equal values."""
    plain = (item.slot, item.n, item.sender, item.incarnation32, item.number, int(item.kind), item.body)
    dates = (item.time, item.expires) if item.expires else ()
    fields: tuple[Any, ...] = (*plain, item.topic, item.hlc, *dates) if item.topic or dates else plain
    if item.count > 1:
        fields = (*plain, item.topic, item.hlc, item.time, item.expires, False, item.count)
    return marshal.dumps(fields, 2)


@lru_cache(maxsize=4096)
def decode_item(data: bytes) -> Item:
    """Decode the result of `encode_item`."""
    slot, n, sender, incarnation32, number, kind, body, *more = marshal.loads(data)
    return Item(slot, n, sender, incarnation32, number, Kind(kind), body, *more)


def with_request(body: bytes, value: str = "") -> bytes:
    """Return the payload of a message that asks for an arrival report. No other message has properties."""
    return payloads.join(f"{ASKING_HEADER}{value}".encode(), body)


def split_request(payload: bytes) -> tuple[bytes, int]:
    """Reverse `with_request`: return the body and the request's tag, which is 0 for any other message."""
    request, body = payloads.split(payload)
    return (body, tag_of(request[len(ASKING_HEADER) :].decode())) if request else (payload, 0)


def brief(frame: Any) -> str:
    """Return the type and the main counters of a host link frame."""
    match frame:
        case Msg(prev, last, entries):
            return f"MSG({prev},{last}]x{len(entries)}"
        case _:
            shown = [name for name in TRACED_FIELDS if hasattr(frame, name)]
            return f"{type(frame).__name__}({','.join(f'{name}={getattr(frame, name)}' for name in shown)})"
