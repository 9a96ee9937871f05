"""Codec of the link between a joining station and its sponsor, whose frames are in `middleware/model/join_frames.py`.

Each direction has its own table, so a station that is not a member yet can send nothing but a small JOIN.
"""

from __future__ import annotations

from typing import Final

from roamcast.middleware.model.join_frames import Join, Joined, JoinRefused
from roamcast.middleware.model.station_frames import LINK_VERSION
from roamcast.transport import limits
from roamcast.transport.limits import ENDPOINT_BYTES_MAX, KEY_BYTES
from roamcast.transport.wire.config import ENTRY
from roamcast.transport.wire.fields import (
    MEMBER,
)
from roamcast.transport.wire.schema import (
    FLAG,
    NAME,
    UINT64,
    VERSION,
    Layout,
    LinkSchema,
    array,
    sentence,
    text,
)

JOIN_BYTES_MAX: Final = 2_048
"""Room for two endpoints, three keys, an id, and the additions of a newer minor version."""

SIGNING_KEY_CHARS: Final = 64
"""An Ed25519 public key in hexadecimal."""

_ENDPOINT = text(1, ENDPOINT_BYTES_MAX)
_CURVE_KEY = text(KEY_BYTES, KEY_BYTES)
_SIGNING_KEY = text(SIGNING_KEY_CHARS, SIGNING_KEY_CHARS)
_CODE = sentence(limits.CODE_BYTES_MAX)
_TEXT = sentence(limits.TEXT_BYTES_MAX)

JOIN: Final[LinkSchema[Join]] = LinkSchema(
    JOIN_BYTES_MAX,
    Layout(80, Join, VERSION, NAME, UINT64, _ENDPOINT, _ENDPOINT, _CURVE_KEY, _CURVE_KEY, _SIGNING_KEY),
    version=LINK_VERSION,
)
JOIN_ANSWER: Final[LinkSchema[Joined | JoinRefused]] = LinkSchema(
    limits.PEER_FRAME_BYTES_MAX,
    Layout(81, Joined, MEMBER, NAME, array(ENTRY, limits.STATIONS_MAX + 1)),
    Layout(82, JoinRefused, _CODE, _TEXT, FLAG),
)

encode_join = JOIN.encode
decode_join = JOIN.decode
encode_join_answer = JOIN_ANSWER.encode
decode_join_answer = JOIN_ANSWER.decode
