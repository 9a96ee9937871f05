"""At least one example of every frame. The golden vectors in this folder are generated from them.

`python -m tests.vectors.examples` writes the vectors of new examples and shows how existing ones would change. Only
`--rewrite` changes those. A changed .hex file is a change of the wire format, and belongs in CHANGELOG.md.
"""

from __future__ import annotations

import difflib
import sys
from dataclasses import fields, replace
from pathlib import Path
from typing import Any

from roamcast.middleware.model import host_frames as hf
from roamcast.middleware.model import packs, payloads
from roamcast.middleware.model import station_frames as sf
from roamcast.middleware.model.backlog import NOBODY, Duplicate
from roamcast.middleware.model.config_records import BUCKETS, Entry, LanAck, LanPacket, LanProgress, LanStep, Version
from roamcast.middleware.model.fitness import Ailment, Fitness
from roamcast.middleware.model.fragments import Fragment
from roamcast.middleware.model.health_frames import HealthReport, Waiting
from roamcast.middleware.model.host_state import (
    Change,
    EndedSub,
    HostProgress,
    HostState,
    LastNumber,
    Sub,
    pack_progress,
)
from roamcast.middleware.model.join_frames import Join, Joined, JoinFrame, JoinRefused
from roamcast.middleware.model.live_past import Past
from roamcast.middleware.model.mail_frames import MailBatch, MailNone, MailQuery
from roamcast.middleware.model.mail_records import Mail, MailAcks
from roamcast.middleware.model.rows import PRESENCE, Item, Kind, Row, SpoolItem, Steps
from roamcast.middleware.model.station_frames import Beyond, LiveCast, LiveClock
from roamcast.middleware.model.timeline import RUN_IDS, Run
from roamcast.middleware.model.view import Closing, Ending, GroupView, View
from roamcast.middleware.model.writes import UNKNOWN_POSITION, HostEntry, LastValue, Legacy, RecordImage
from roamcast.transport.codec import DOWN, JOIN, JOIN_ANSWER, PEER, UP, encode_item
from roamcast.transport.wire.properties import decode_properties, encode_properties

FOLDER = Path(__file__).parent
KEY = b"Yne@$w-vo<fVvi]a<NY6T1ed:M$fCG*[IaLV{hID"
BIG = (1 << 63) - 1
PROOF = bytes(range(16))
PASS = bytes(range(82))

BROADCAST = Item(3, 70_000, "anna", 0xDEADBEEF, 41, Kind.BROADCAST, b"good morning")
MAIL = Item(0, 1, "zo\u00eb-\u96ea", 0, 1, Kind.MAIL, b"")
REFUSED = Item(1023, (1 << 40) - 1, "b", 7, BIG, Kind.REFUSED, b"\x00\xff")
VALUE = Item(3, 70_002, "anna", 7, 42, Kind.RETAINED, b"21.5", "weather/\u96ea", 1_795_000_000_000_000)
SUBSCRIBED = Item(5, 9, "zo\u00eb-\u96ea", 7, 3, Kind.SUB, b"", VALUE.topic, 1_795_000_000_000_001)
ONLINE = Item(1, 2, "anna", 7, 9, Kind.ONLINE, b"", "$presence/anna", BIG)
WITH_HEADERS = payloads.join(encode_properties({"type": "text/plain", "\u96ea": ""}, None), b"hello")
REPLY = payloads.join(encode_properties({}, ("anna", 0xDEADBEEF, 41)), b"thanks")
HOST_ID = (3 << 32 | 12, 0xFEDC_BA98_7654_3210)
SPOOLED, SPOOLED_VALUE = encode_item(BROADCAST), encode_item(VALUE)
ON_TOPIC = SpoolItem(3, 70_002, SPOOLED_VALUE, len(SPOOLED_VALUE), 1 << 31, (5, 9))


class Holders(frozenset[Any]):
    """A frozenset whose repr is sorted."""

    def __repr__(self) -> str:
        return f"{{{', '.join(map(repr, sorted(self)))}}}"


WALL = 1_795_000_000_000_000
OLD, NEW = Version(WALL, 0, "hill", (1 << 64) - 1), Version(WALL, 1, "dale.2", 0)
HOLDERS = Holders(("hill", "dale.2", "X"))
LIVE = Entry("settings/colour", OLD, b"\xa0", None, bytes(range(64)), Holders())
CLOSING = GroupView((1, 3, 4, 5, 8), (1, 4, 5), (1, 5), (1, 4), True, (Closing(4, 0, 70_000, 12), Closing(5, 3, 0, 12)))
VIEW = View(
    (1, 3, 4, 5, 8),
    {1: 0, 4: 0, 5: 3},
    {1: Ending(0, 9, (0, 9, 0, 12)), 5: Ending(3, 0, ())},
    Holders((1, 4)),
    False,
    3,
    8,
    True,
    3,
)
ACKED, GIVEN, PAST = (0, 12, 0, 69_990), (0, 12, 0, 70_000), (0, 13, 0, 70_002, 0, 9)
IMAGE = RecordImage(
    HOST_ID,
    7,
    8,
    9,
    10,
    ACKED,
    -17,
    70_001,
    PAST,
    (5, 10),
    0,
    False,
    True,
    False,
    WALL,
    70_009,
    Legacy(True, False, 41, (("b", b""), ("aa", b"\1"))),
)
ENDED = EndedSub(7, 39, 3, 69_000, "weather/\u96ea")
HOST_STATE = HostState(
    HOST_ID[0],
    ACKED,
    life=2,
    gap_entry=(1, 9),
    epoch=9,
    cursor=-17,
    home=3,
    since=WALL,
    subs={1 << 31: Sub(5, 9, 3)},
    changes=(Change(70_004, 3, 70_003, 42, 60, 7, True),),
    ended={7: ENDED},
    refused=(40,),
    numbers=(LastNumber(HOST_ID[1], 41, 3),),
)
ENROLMENT = pack_progress([HostProgress(HOST_ID[0], 0, ACKED)])
PROGRESS = pack_progress([HostProgress(*HOST_ID, GIVEN, 9, -17, ended=(ENDED,)), HostProgress(5 << 32 | 1, 7, life=1)])
DELETED = Entry("topics/\u96ea", NEW, None, OLD, bytes(64), HOLDERS)


PACK = packs.pack([b"one", b"", b"three"])
PACK_WITH_HEADERS = packs.pack([WITH_HEADERS, WITH_HEADERS])


def _row(n: int, kind: Kind, item: bytes, **changed: Any) -> Row:
    values: dict[str, Any] = {
        "slot": 3,
        "n": n,
        "stamp": ((0, 7), (5, 1 << 20)),
        "hlc": 1_795_000_000_000_000,
        "kind": kind,
        "host": HOST_ID[0],
        "incarnation": HOST_ID[1],
        "number": 41,
        "sender_cursor": (9, -2),
        "addressee": 0,
        "item": item,
        "size": len(item),
    }
    return Row(**(values | changed))


UP_EXAMPLES: dict[str, hf.UpFrame] = {
    "hello": hf.Hello((1, 0), "anna", HOST_ID[1], False, 9, 3, 8, 4711, 42, 5),
    "hello-first": hf.Hello((1, 0), "b", 1, True, 1, 0, 0, 0, 1, 240),
    "ack": hf.Ack(9, 123_456),
    "ack-spool": hf.Ack(1 << 32, -17),
    "data": hf.Data(9, 41, 123_456, None, b"good morning"),
    "data-properties": hf.Data(9, 43, 300, "anna", REPLY),
    "topic-data-properties": hf.TopicData(9, 44, 300, Kind.RETAINED, "weather", WITH_HEADERS),
    "live-data-properties": hf.LiveData(9, 44, None, False, 500_000, WITH_HEADERS, 7),
    "data-lifetime": hf.Data(9, 43, 300, "anna", b"open", 60_000_000, WALL),
    "topic-data-lifetime": hf.TopicData(9, 44, 300, Kind.RETAINED, "weather", WITH_HEADERS, 0, 1, WALL),
    "data-pack": hf.Data(9, 45, 300, "anna", PACK, count=3),
    "topic-data-pack": hf.TopicData(9, 45, 300, Kind.TOPIC, "weather", PACK_WITH_HEADERS, WALL, 1, WALL, 2),
    "live-data-arrival": hf.LiveData(9, 44, None, False, 500_000, b"21.5", 7, WALL),
    "data-mail": hf.Data(9, 42, -1, "zo\u00eb-\u96ea", b""),
    "topic-data": hf.TopicData(9, 43, 123_456, Kind.RETAINED, "weather/\u96ea", b"21.5"),
    "topic-data-sub": hf.TopicData(9, 44, -1, Kind.SUB, "$presence/anna", b""),
    "ping": hf.Ping(9, 123_456),
    "detach": hf.Detach(9),
    "leave": hf.Leave(9),
    "seen": hf.Seen(9, ((0, 12), (3, 70_000)), 40, 41, (38, 40)),
    "seen-nothing": hf.Seen(1, (), 0, 0, ()),
    "heard": hf.Heard(9),
    "live-data": hf.LiveData(9, 43, "weather/\u96ea", True, 200_000, b"21.5", 7),
    "up-fragment": Fragment(4_096, 4_100, b"tail"),
    "up-fragment-tag": Fragment(4_096, 4_100, b"tail", 7),
    "live-flow": hf.LiveFlow(paused=True),
    "data-run": hf.DataRun(7, 41, 1_000, "bob", (b"one", b"", b"three")),
    "topic-run": hf.TopicRun(7, 41, 1_000, "news", ((b"one", 0), (b"two", 1_700_000_000_000_000))),
    "hello-proof": hf.Hello((1, 7), "anna", HOST_ID[1], False, 9, 3, 8, 4711, 42, 5, proof=PROOF, unchanged_from=40),
    "hello-sent-to": hf.Hello((1, 7), "anna", HOST_ID[1], False, 9, 3, 8, 4711, 42, 5, sent_to=(0, 43, 0, 50)),
    "hello-login": hf.Hello((1, 7), "anna", HOST_ID[1], False, 9, 3, 8, 4711, 42, 5, sent_to=(0, 43), login=PASS),
    "hello-retained": hf.Hello(
        (1, 6), "anna", HOST_ID[1], False, 9, 3, 8, 4711, 42, 5, hf.ResumeToken(ACKED, GIVEN, PAST), (40, HOST_ID[0])
    ),
    "retained-ack": hf.RetainedAck(9, 3),
    "hello-token": hf.Hello(
        (1, 3), "anna", HOST_ID[1], False, 9, 3, 8, 4711, 42, 5, hf.ResumeToken(ACKED, GIVEN, PAST)
    ),
    "ack-token": hf.Ack(9, 123_456, ACKED),
    "ping-query": hf.Ping(9, 123_456, (), 2),
    "ping-login": hf.Ping(9, 123_456, ACKED, 2, PASS),
    "ping-token": hf.Ping(9, 123_456, ACKED),
    "topic-data-token": hf.TopicData(9, 43, 123_456, Kind.RETAINED, "weather/\u96ea", b"21.5", WALL),
}
DOWN_EXAMPLES: dict[str, hf.DownFrame] = {
    "welcome": hf.Welcome((1, 0), 9, 40, False, -3, 262_144, 512),
    "welcome-stations": hf.Welcome(
        (1, 7), 9, 40, True, 0, 1, 1, (("hill", 3, "tcp://10.0.0.3:7001", KEY), ("dale", 0, "tcp://dale:7001", KEY))
    ),
    "welcome-loss": hf.Welcome((1, 0), 9, 40, False, 17, 262_144, 512, passed=((0, 12), (3, 70_000)), absent=(38, 40)),
    "welcome-ended": hf.Welcome(
        (1, 1), 9, 40, False, 17, 1, 512, ended=((0, 0, ""), (5, 9, "weather/\u96ea")), reading=BIG
    ),
    "msg": hf.Msg(-2, 1_000, ((-1, BROADCAST), (300, MAIL), (1_000, REFUSED))),
    "msg-empty": hf.Msg(70_000, 70_003, ()),
    "msg-topic": hf.Msg(0, 9, ((2, SUBSCRIBED), (2, VALUE), (3, ONLINE), (9, BROADCAST))),
    "uack": hf.Uack(9, 41, 3, 70_000),
    "pong": hf.Pong(123_456),
    "pong-topics": hf.Pong(123_456, 37, end=124_000, query=2, topics=("pos.*", "weather/雪")),
    "pong-safe": hf.Pong(123_456, 37, ((0, 12), (3, 70_000))),
    "wait": hf.Wait("the station that holds your custody is down", 4, 1_795_000_000_000_000),
    "reset": hf.Reset(9),
    "reset-number": hf.Reset(9, 37),
    "stale": hf.Stale(10),
    "replaced": hf.Replaced(0),
    "refused": hf.Refused("too-large", "body of 300000 bytes, at most 262144 allowed"),
    "nosession": hf.NoSession(),
    "left": hf.Left(),
    "move": hf.Move((("dale", 0, "tcp://dale:7001", KEY),)),
    "ask": hf.Ask(9),
    "live-msg": hf.LiveMsg(70_003, (WALL, 3), "anna", 7, Kind.MAIL, "", 180_000, WALL + 20_000, b"now"),
    "live-refused": hf.LiveRefused("clock", "the clock of this station is 90 ms behind those of the others", 7),
    "down-fragment": Fragment(0, 200_000, b"head"),
    "down-fragment-tag": Fragment(0, 200_000, b"head", 2**47),
    "link-options": hf.LinkOptions(1 << 20),
    "link-options-runs": hf.LinkOptions(1 << 20, runs=True),
    "link-options-properties": hf.LinkOptions(1 << 20, runs=True, properties=True),
    "msg-properties": hf.Msg(4, 6, ((5, replace(MAIL, body=REPLY)), (6, replace(VALUE, body=WITH_HEADERS)))),
    "live-msg-properties": hf.LiveMsg(6, (WALL, 3), "anna", 7, Kind.BROADCAST, "", 400_000, WALL, WITH_HEADERS),
    "progress": hf.Progress(),
    "rejected": hf.Rejected(9, 44, 3, 70_003, "no member host 'nobody'"),
    "unsubscribed": hf.Unsubscribed(9, ((5, 9, "weather/\u96ea"),)),
    "msg-expiring": hf.Msg(
        4,
        7,
        (
            (5, replace(MAIL, time=WALL)),
            (6, replace(VALUE, body=WITH_HEADERS, time=WALL, expires=WALL + 60_000_000)),
            (7, replace(BROADCAST, body=b"", time=WALL, expires=WALL + 1, is_placeholder=True)),
        ),
    ),
    "msg-expiring-undated": hf.Msg(
        4, 6, ((5, replace(VALUE, expires=WALL)), (6, replace(BROADCAST, body=b"", is_placeholder=True)))
    ),
    "welcome-lifetimes": hf.Welcome((1, 2), 9, 40, False, 17, 262_144, 512, lifetimes=True, live_delta=500_000),
    "welcome-alone": hf.Welcome((1, 7), 9, 40, False, 17, 262_144, 512, lifetimes=True, is_alone=True),
    "welcome-sent": hf.Welcome((1, 7), 9, 40, False, -4, 262_144, 512, lifetimes=True, sent=0),
    "welcome-packs": hf.Welcome((1, 8), 9, 40, False, 17, 262_144, 512, lifetimes=True, pack_limits=(128, 16_384)),
    "msg-packs": hf.Msg(
        4,
        8,
        (
            (5, replace(BROADCAST, body=PACK, time=WALL, count=3)),
            (6, replace(VALUE, kind=Kind.TOPIC, body=PACK_WITH_HEADERS, time=WALL, expires=WALL + 1, count=2)),
            (7, replace(BROADCAST, body=b"", time=WALL, expires=WALL + 1, is_placeholder=True, count=30)),
            (8, replace(BROADCAST, kind=Kind.REFUSED, body=b"no right to broadcast", count=30)),
        ),
    ),
    "welcome-token": hf.Welcome((1, 3), 9, 40, False, 17, 262_144, 512, grant=hf.Grant(GIVEN, PAST, WALL)),
    "msg-token": hf.Msg(
        70_000, 70_009, ((70_004, BROADCAST),), ((70_004, 1, 13), (70_004, 5, 900), (70_009, 5, 905)), WALL
    ),
    "msg-skipped": hf.Msg(70_000, 70_003, (), ((70_003, 3, 70_002),)),
    "msg-clock": hf.Msg(70_000, 70_001, ((70_001, BROADCAST),), (), WALL),
    "welcome-proof": hf.Welcome((1, 2), 9, 40, False, 17, 262_144, 512, absent=(39, 40), proof=PROOF, absent_from=7),
    "uack-proof": hf.Uack(9, 41, 3, 70_000, PROOF),
    "pong-proof": hf.Pong(123_456, 37, (), 86_400_000_000, 0, PROOF, 30, ACKED),
    "pong-end": hf.Pong(123_456, 37, end=124_000),
    "pong-pages": hf.Pong(123_456, 37, (), 86_400_000_000, 3),
    "retained-page": hf.RetainedPage(3, ((HOST_ID[0], replace(VALUE, topic="pos.anna")),), False),
    "retained-page-last": hf.RetainedPage(4, (), True),
    "pong-token": hf.Pong(123_456, 37, (), 86_400_000_000),
    "wait-token": hf.Wait("the previous station has not answered yet", 4, WALL, 900_000),
    "unsubscribed-token": hf.Unsubscribed(9, ((5, 9, "weather/\u96ea"),), PAST),
    "live-msg-token": hf.LiveMsg(70_003, (WALL, 3), "anna", 7, Kind.MAIL, "", 180_000, WALL, b"now", PAST, WALL + 1),
}
PEER_EXAMPLES: dict[str, sf.StationFrame] = {
    "link": sf.Link((1, 0), "fleet", "hill", 3, BIG, (1 << 64) - 1, 12, 70_000, 5, 3, 1_795_000_000_000_000, 41, 9),
    "link-stored": sf.Link((3, 0), "fleet", "hill", 3, BIG, 7, 12, 70, 5, 3, 1, 41, 9, ((1, 5), (3, 70))),
    "wentback": sf.WentBack(13, 70_001, 42, 10),
    "wentback-entries-acked": sf.WentBack(13, 70_001, 42, 10, ((3, 152),)),
    "nolink": sf.NoLink(),
    "rows-live": sf.DataBatch(
        3,
        (_row(70_001, Kind.MAIL, b"x"), _row(70_004, Kind.MAIL, b"y")),
        ((70_001, Past(((WALL, 5),), WALL - 500_001)), (70_004, Past())),
    ),
    "rows-runs": sf.DataBatch(3, (_row(70_001, Kind.MAIL, b"x"),), (), ((9, RUN_IDS[0]), (70_000, RUN_IDS[-1]))),
    "peer-fragment": Fragment(1_024, 70_000, b"piece"),
    "peer-fragment-tag": Fragment(1_024, 70_000, b"piece", 2**47),
    "mark": sf.Mark(86_400_000_000),
    "mark-echo": sf.MarkEcho(86_400_000_000),
    "health": HealthReport(
        "disk_low", "full", (("disk_slow", "slow"),), (3,), 5_000_000, 12, 1, 5, True, False, Waiting(2, 7, WALL)
    ),
    "live-clock": LiveClock(1_700_000_000_000_000, 86_400_000_000, -250, 86_399_000_000),
    "live-cast": LiveCast(
        WALL,
        500_000,
        Past(((WALL - 9, 4), (WALL - 8, 3))),
        ((0, 12), (3, 70_000)),
        200_000,
        HOST_ID[0],
        7,
        Kind.TOPIC,
        9,
        b"21.5",
    ),
    "refusal": sf.Refusal("group", "this is group fleet, not float"),
    "rows": sf.DataBatch(
        3,
        (
            _row(70_000, Kind.BROADCAST, encode_item(BROADCAST)),
            _row(70_001, Kind.MAIL, encode_item(MAIL), stamp=(), addressee=5 << 32 | 1),
            _row(70_003, Kind.EXPIRE, b"", number=0, sender_cursor=(0, 0)),
        ),
    ),
    "rows-steps": sf.DataBatch(
        3,
        (
            _row(70_000, Kind.MAIL, b"x", stamp=((9, 70),), hlc=0, steps=Steps(7_000, ((0, 1), (2, 31), (5, 32)))),
            _row(70_001, Kind.MAIL, b"y", stamp=(), hlc=0, steps=Steps(1, ())),
            _row(70_003, Kind.MAIL, b"z", stamp=(), steps=Steps(0, ((1023, (1 << 40) - 1),))),
        ),
    ),
    "rows-topics": sf.DataBatch(
        3,
        (
            _row(70_002, Kind.RETAINED, SPOOLED_VALUE, addressee=1 << 31),
            _row(
                70_004,
                Kind.OFFLINE,
                encode_item(ONLINE),
                stamp=(),
                sender_cursor=(WALL, 0),
                addressee=PRESENCE | HOST_ID[0],
            ),
        ),
    ),
    "rows-timestamp": sf.DataBatch(
        3,
        (
            _row(70_002, Kind.RETAINED, SPOOLED_VALUE, addressee=1 << 31, timestamp=WALL - 5),
            _row(70_003, Kind.TOPIC, b"x", addressee=7, stamp=(), hlc=0, steps=Steps(1, ()), timestamp=WALL - 4),
        ),
    ),
    "rows-expiring": sf.DataBatch(
        3,
        (
            _row(70_001, Kind.BROADCAST, b"x", expires=WALL),
            _row(70_002, Kind.TOPIC, b"x", addressee=7, timestamp=WALL - 4, expires=WALL),
            replace(_row(70_003, Kind.MAIL, b"x", addressee=7, expires=WALL), item=None, lean=True),
        ),
    ),
    "rows-packs": sf.DataBatch(
        3,
        (
            _row(70_001, Kind.BROADCAST, b"x", count=2),
            replace(_row(70_002, Kind.MAIL, b"x", addressee=7, count=30), item=None, lean=True),
        ),
    ),
    "rows-progress": sf.DataBatch(
        3, (_row(70_000, Kind.ENROL, b""), _row(70_001, Kind.ENROL, ENROLMENT), _row(70_002, Kind.PROGRESS, PROGRESS))
    ),
    "claims": sf.Claims(
        False, ((0, 9), (3, 70_000)), ((3, 69_999),), (), 70_000, 1_795_000_000_000_000, (), GroupView((1, 3, 5))
    ),
    "claims-full": sf.Claims(True, ((0, 9),), ((0, 9),), ((0, 8),), 0, 0, (1, 4), GroupView((1, 4, 9), serving=False)),
    "claims-lossy": sf.Claims(False, (), (), (), 0, 0, (), CLOSING, None, (4,), ((3, 70_000),)),
    "claims-disk-full": sf.Claims(False, (), (), (), 0, 0, (), CLOSING, None, (4,), ((3, 9),), False, True),
    "claims-aside": sf.Claims(
        False, (), (), (), 0, 0, (), CLOSING, fitness=Fitness(Ailment.SLOW_DISK, 1_500_000, True)
    ),
    "claims-runs": sf.Claims(
        True, ((3, 9),), (), (), 0, 0, (), CLOSING, None, (4, RUN_IDS[0]), runs=((3, RUN_IDS[-1]),)
    ),
    "claims-closing": sf.Claims(False, (), (), (), 0, 0, (), CLOSING),
    "claims-gateway": sf.Claims(
        False,
        ((3, 70_000),),
        (),
        (),
        0,
        0,
        (),
        GroupView((1, 3, 5)),
        Beyond((1 << 48) - 1, ((0, 9), (3, 69_000)), ((3, 68_999),), (), (5,)),
    ),
    "nack": sf.Nack(3, 69_990, 69_999),
    "rows-lean": sf.DataBatch(
        3, (replace(_row(70_005, Kind.MAIL, b"", addressee=5 << 32 | 1), item=None, size=200_000, lean=True),)
    ),
    "pull": sf.Pull(3, WALL, (69_990, 70_005)),
    "bodies": sf.Body(3, WALL, (SpoolItem(3, 70_005, SPOOLED, len(SPOOLED)),), (69_990,)),
    "keep": sf.Keep(3, (69_990, 70_005)),
    "kept": sf.Kept(3, (70_005,)),
    "handoff-req": sf.HandoffReq(HOST_ID, 9, 8, -17, False, (0, 2)),
    "handoff-req-proof": sf.HandoffReq(HOST_ID, 9, 8, -17, True, (), b"proof"),
    "state": sf.State(HOST_ID, 9, True, ACKED, PAST, False, 0, WALL, 2, {"b": b"", "aa": b"\1"}),
    "spool-part": sf.SpoolPart(HOST_ID, 9, 1, 2, (SpoolItem(3, 70_000, SPOOLED, len(SPOOLED)), ON_TOPIC)),
    "handoff-nack": sf.HandoffNack(HOST_ID, 9, "stale", 10),
    "lan-packet": LanPacket(
        70_000,
        False,
        WALL,
        (),
        (0, 7, 255),
        ((LIVE.key, LIVE.version, Holders()), (DELETED.key, OLD, HOLDERS)),
        ("hosts/anna", "\u96ea"),
        (LIVE, DELETED),
    ),
    "lan-packet-sums": LanPacket(1, True, 0, tuple((1 << 64) - 1 if b == 3 else b % 24 for b in range(BUCKETS))),
    "lan-packet-progress": LanPacket(
        70_001,
        False,
        WALL,
        entries=(LIVE,),
        progress=LanProgress(90_002, 12, False, 7, 90_000, True, 250, False, False, 6_084, HOLDERS, True),
    ),
    "lan-packet-step": LanPacket(
        70_002,
        False,
        WALL,
        entries=(LIVE,),
        progress=LanProgress(90_003, queued=149, entries=6_084),
        step=LanStep(True, 2, True, ("hosts/anna",), (("hosts/bob", HOLDERS),), HOLDERS),
    ),
    "lan-ack": LanAck(70_000),
    "mails": MailBatch(
        3,
        5,
        (
            Mail(3, 5, ((3, 41), (5, 9), (1023, BIG)), ((3, 5, 40), (3, 6, 12), (6, 5, 70_000)), b"good morning"),
            Mail(3, 5, ((3, 42),), (), b""),
        ),
    ),
    "mail-acks": MailAcks((9, 41, BIG)),
    "mail-query": MailQuery(),
    "mail-none": MailNone(),
    "adopt": sf.Adopt(IMAGE, 2, 70_001, 1_700_000_000_000_000),
    "adopt-attached": sf.Adopt(RecordImage(HOST_ID, 7, 7, 7, 7, (), 0, UNKNOWN_POSITION), 0, 0, 0),
    "adopt-part": sf.AdoptPart(
        IMAGE.key,
        1,
        2,
        ((-1, SpoolItem(0, 1, b"", 0)), (5, SpoolItem(3, 70_000, SPOOLED, len(SPOOLED))), (6, ON_TOPIC)),
    ),
    "adopted": sf.Adopted(IMAGE.key),
    "reserve": sf.Reserve(6, (1 << 64) - 1),
    "reserved": sf.Reserved(6, (1 << 64) - 1, False, 9),
    "snapshot-req": sf.SnapshotReq(70_000, (69_000, HOST_ID[0]), 68_000),
    "snapshot": sf.Snapshot(
        sf.SnapshotReq(70_000),
        sf.SnapshotReq(70_008, (70_007, BIG), 70_007),
        (
            (70_001, -HOST_ID[0], GIVEN, _row(70_000, Kind.MAIL, encode_item(MAIL))),
            (70_007, NOBODY, PAST, _row(9, Kind.LEAVE, b"", slot=1, stamp=())),
        ),
        (Duplicate(5, 9, 70_003, *HOST_ID, 41, -HOST_ID[0]),),
        (
            HostEntry(*HOST_ID, (WALL, 3, 69_990), False, (0, BIG), ((1, 40), (42, 99))),
            HostEntry(BIG, 0, (0, 0, 0), True),
        ),
        (HOST_STATE,),
        (
            (LastValue(7, (WALL, 1, 0), 1, 9, 70_007, True), SpoolItem(1, 9, b"", 0)),
            (LastValue(1 << 31, (WALL, 3, 0), 3, 70_002, 70_000, False), replace(ON_TOPIC, topic=0, sub=(0, 0))),
        ),
        True,
        PAST,
        ACKED,
        70_008,
        WALL,
        VIEW,
        (Run(3, RUN_IDS[0], 69_000),),
    ),
    "snapshot-empty": sf.Snapshot(
        sf.SnapshotReq(0), sf.SnapshotReq(0), (), (), (), (), (), False, (), (), 0, 0, View((1,), serving=False)
    ),
}
JOIN_EXAMPLES: dict[str, Join] = {
    "join": Join(
        (1, 0), "dale", BIG, "tcp://dale:7001", "tcp://10.0.0.4:7002", KEY.decode(), KEY[::-1].decode(), "0f" * 32
    ),
}
JOIN_ANSWER_EXAMPLES: dict[str, JoinFrame] = {
    "joined": Joined(6, "fleet", (replace(LIVE, key="stations/hill"), replace(LIVE, key="stations/dale"))),
    "join-refused": JoinRefused("slot", "station hill has not confirmed slot 6 yet", True),
}
LINKS: tuple[tuple[Any, dict[str, Any]], ...] = (
    (UP, UP_EXAMPLES),
    (DOWN, DOWN_EXAMPLES),
    (PEER, PEER_EXAMPLES),
    (JOIN, JOIN_EXAMPLES),
    (JOIN_ANSWER, JOIN_ANSWER_EXAMPLES),
)


def _shown(value: Any) -> Any:
    """Return `value` with each payload that has properties as its parts, which the wire keeps apart."""
    if isinstance(value, Item):
        return replace(value, body=_shown(value.body))
    if type(value) is tuple:
        return tuple(map(_shown, value))
    if not isinstance(value, bytes) or not payloads.has_properties(value):
        return value
    properties, body = payloads.split(value)
    headers, in_reply_to = decode_properties(properties)
    return {"body": body, "headers": headers, "in_reply_to": in_reply_to}


def readable(frame: Any, data: bytes) -> str:
    """Return the readable form of a vector: the frame's fields, then its bytes in lines of 32."""
    lines = [f"{type(frame).__name__}, {len(data)} bytes"]
    lines += [f"  {field.name} = {_shown(getattr(frame, field.name))!r}" for field in fields(frame)]
    lines += [data[at : at + 32].hex(" ") for at in range(0, len(data), 32)]
    return "\n".join(lines) + "\n"


def vectors() -> dict[str, str]:
    """Return the name and content of every vector file, as the current code generates it."""
    files = {}
    for link, examples in LINKS:
        for name, frame in examples.items():
            data = link.encode(frame)
            files[f"{name}.hex"] = data.hex() + "\n"
            files[f"{name}.txt"] = readable(frame, data)
    return files


def main() -> int:
    made = vectors()
    changed = 0
    for path in sorted({FOLDER / name for name in made} | {*FOLDER.glob("*.hex"), *FOLDER.glob("*.txt")}):
        old, new = path.read_text() if path.exists() else "", made.get(path.name, "")
        if old == new:
            continue
        if not old:
            path.write_text(new)
            print(f"wrote {path.name}")
            continue
        changed += 1
        sys.stdout.writelines(difflib.unified_diff(old.splitlines(True), new.splitlines(True), path.name, "now"))
        if "--rewrite" in sys.argv:
            path.write_text(new) if new else path.unlink()
    print(f"{changed} of {len(made)} files differ")
    return 1 if changed and "--rewrite" not in sys.argv else 0


if __name__ == "__main__":
    sys.exit(main())
