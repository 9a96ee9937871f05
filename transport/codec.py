"""The encoders and decoders of all links. The agent imports only `wire.host`, which keeps its start-up short."""

from __future__ import annotations

from roamcast.transport.wire.host import DOWN, UP, decode_down, encode_down, encode_up
from roamcast.transport.wire.host_fast import decode_item, decode_up, encode_item, encode_msg
from roamcast.transport.wire.join import (
    JOIN,
    JOIN_ANSWER,
    decode_join,
    decode_join_answer,
    encode_join,
    encode_join_answer,
)
from roamcast.transport.wire.peer import PEER, decode_peer, encode_peer

__all__ = [
    "DOWN",
    "JOIN",
    "JOIN_ANSWER",
    "PEER",
    "UP",
    "decode_down",
    "decode_item",
    "decode_join",
    "decode_join_answer",
    "decode_peer",
    "decode_up",
    "encode_down",
    "encode_item",
    "encode_join",
    "encode_join_answer",
    "encode_msg",
    "encode_peer",
    "encode_up",
]
