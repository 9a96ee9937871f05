"""Fuzz the station cores with a host whose frames are well-formed but untrue.

No station may raise, take its store for an old copy, or produce a frame or a write that its codec or its store refuses.
Two honest hosts must get each other's messages once and in order.
"""

from __future__ import annotations

from contextlib import ExitStack, suppress
from dataclasses import fields, is_dataclass, replace
from operator import methodcaller
from pathlib import Path
from random import Random
from typing import Any

from roamcast.middleware.errors import InvariantError
from roamcast.middleware.model import effects as fx
from roamcast.middleware.model import host_frames as hf
from roamcast.middleware.model.rows import COUNTER_MAX, FAMILIES_FROM, Kind
from roamcast.middleware.model.settings import MS, SECOND
from roamcast.middleware.model.topics import Topic, Topics
from roamcast.mss_station.store import StationIdentity, Store
from roamcast.transport.codec import DOWN, PEER, UP
from roamcast.transport.errors import DecodeError
from roamcast.transport.limits import INT64_MAX
from roamcast.transport.segment.rows import pack
from tests.unit.middleware.conftest import WALL
from tests.unit.middleware.failover.group import Group

POS = 3 * FAMILIES_FROM
EDGES = (0, 1, 2, 3, -1, 1_023, hf.JOINED_AT, 1 << 32, COUNTER_MAX, WALL, 1 << 62, INT64_MAX, -1 << 63)
TOPICS = ("t", "t", "pos.eve", "pos.*", "pos.ann", "$presence/*", "$presence/ann")
TEXTS = (*TOPICS, "eve", "ann", "*", "pos.", "$presence/", "\0" * 64, "\x7f" * 96, "a" * 94 + ".*", hf.EXPIRED)
EXPIRY = {"ephemeral_away_max": SECOND, "clock_settle": SECOND, "spool_grace": SECOND}


def distorted(rng: Random, value: Any) -> Any:
    """Return a frame, or a field of one, with one value changed."""
    if is_dataclass(value):
        name = rng.choice(fields(value)).name
        return replace(value, **{name: distorted(rng, getattr(value, name))})
    match value:
        case bool():
            return not value
        case int() if not isinstance(value, Kind):
            return rng.choice((rng.choice(EDGES), value + rng.randint(-3, 3), rng.randrange(40)))
        case str():
            return rng.choice(TEXTS)
        case bytes():
            return b"x" * rng.choice((0, 16, 70_000))
        case tuple() if value and rng.random() < 0.6:
            at = rng.randrange(len(value))
            return (*value[:at], distorted(rng, value[at]), *value[at + 1 :])
        case tuple():
            return rng.choice(((), value[:-1], value * 2, (*value, 0, 0), (*value, *[0] * 1_000), (0, 1, 1, 1)))
    return value


class CheckedGroup(Group):
    """A group whose writes also go into real stores, and whose frames also pass the real codec."""

    def __init__(self, stores: dict[int, Store], **settings: Any) -> None:
        self.stores = stores
        self._queued: list[tuple[int, int, hf.UpFrame]] = []
        super().__init__(*stores, **settings)

    def start(self, slot: int, linked: bool = True) -> None:
        self.stores[slot].load()
        super(Group, self).start(slot, linked)
        self.tick(slot, lambda core: core.set_topics(Topics([Topic(7, "t"), Topic(POS, "pos.<host>")], presence=True)))

    def _perform(self, slot: int, effect: fx.Effect) -> None:
        if isinstance(effect, fx.Persist):
            self.stores[slot].commit(effect.writes)
        elif isinstance(effect, fx.SendHost | fx.SendLive):
            DOWN.encode(effect.frame)
        elif isinstance(effect, fx.Logged):
            pack(effect.event, 0, WALL, effect.values)
        assert getattr(effect, "event", "") != "store-went-back", effect
        super()._perform(slot, effect)

    def queue(self, channel: int, host: int, frame: hf.UpFrame) -> None:
        """Queue a host's frame. Each station gets those that are queued for it in one tick."""
        self._queued.append((channel, host, frame))
        self.radio.append(self._feed)

    def _feed(self) -> None:
        queued, self._queued = self._queued, []
        for slot in self.cores:
            if mine := [each for each in queued if self.links.get(each[0], (0,))[0] == slot]:
                self.tick(slot, *(methodcaller("receive_host", *each) for each in mine))

    def hand(self, source: int, target: int, frame: Any) -> None:
        PEER.decode(PEER.encode(frame))
        super().hand(source, target, frame)


class FaultyHost:
    """A host that follows the protocol closely enough to get sessions, and distorts some of its frames."""

    name = "eve"

    def __init__(self, net: CheckedGroup, rng: Random, number: int) -> None:
        self.net, self.rng, self.number = net, rng, number
        self.core = self
        self.channel = self.sent = self.epoch = 0
        self.hello = hf.Hello(hf.PROTOCOL_VERSION, self.name, 1, False, 0, 1, 0, 0, 1, 240)
        """The next HELLO that would be true, but for its epoch."""
        self.earlier = [self.hello]
        self.sessions = 0
        self._lies = rng.choice((0.05, 0.2, 0.5))

    def next_deadline(self) -> None:
        """Tell the group that this host has no timers."""

    def closed(self, channel: int) -> None:
        """Ignore the end of a connection; a later step opens another."""

    def receive(self, channel: int, frame: hf.DownFrame) -> None:
        match frame:
            case hf.Welcome(grant=grant):
                self.sessions += 1
                self.channel, self.sent, self.epoch = channel, frame.last_number, frame.epoch
                token = grant and hf.ResumeToken(grant.base, grant.base, grant.past)
                slot = self.net.links[channel][0]
                self.hello = replace(self.hello, last=slot, last_epoch=frame.epoch, cursor=frame.at, token=token)
                self.earlier.append(self.hello)
            case hf.Msg() if self.rng.random() < 0.7:
                self.hello = replace(self.hello, cursor=frame.last)
            case hf.Uack():
                self.sent = frame.last_number
            case hf.Stale():
                self.epoch = frame.highest
            case hf.Reset() | hf.Replaced():
                self._start_afresh()
            case hf.Ask():
                seen = tuple((slot, n) for slot, n in enumerate(self._vector()) if n)
                self.net.radio.append(lambda: self._send(hf.Seen(frame.epoch, seen, self.sent, self.sent, (1,))))

    def _start_afresh(self) -> None:
        self.epoch = self.sent = 0
        self.hello = replace(self.earlier[0], incarnation=self.rng.getrandbits(64), ephemeral=self.rng.random() < 0.5)

    def _vector(self) -> tuple[int, ...]:
        return self.rng.choice(list(self.net.cores.values())).station.vector()

    def hang_up(self) -> None:
        if self.channel in self.net.links and self.rng.random() < 0.5:
            self.net.lost(self.channel)

    def attach(self) -> None:
        rng = self.rng
        if rng.random() < 0.1:
            self._start_afresh()
        elif rng.random() < 0.15:
            self.hello = rng.choice(self.earlier)
        if rng.random() < 0.9:
            self.hang_up()
            self.channel = self.net.connect(self, rng.choice(list(self.net.cores)))
        self.epoch += 1
        hello = replace(self.hello, epoch=self.epoch, version=(1, rng.choice((*[7] * 9, rng.randrange(9)))))
        if rng.random() < self._lies:
            name = rng.choice(("first_unacked", "first_unacked", "cursor", "last_epoch", "unchanged_from"))
            hello = replace(hello, **{name: rng.choice((0, INT64_MAX, rng.choice(EDGES)))})
            hello = replace(hello, last=rng.choice((hello.last, 3)))
        if rng.random() < self._lies:
            vectors = (rng.choice(((), self._vector(), distorted(rng, self._vector()))) for _ in range(3))
            hello = replace(hello, token=rng.choice((None, hf.ResumeToken(*vectors))))
        self._send(hello)

    def act(self) -> None:
        rng, epoch, cursor = self.rng, self.epoch, self.hello.cursor
        head, to, topic = (epoch, self.sent + 1, cursor), rng.choice((None, "eve", "ann")), rng.choice(TOPICS)
        frames = (
            hf.Ack(epoch, cursor, rng.choice(((), self._vector()))),
            hf.Ping(epoch, cursor, rng.choice(((), self._vector())), cursor % 2),
            hf.Data(*head, to, b"x", rng.choice((0, SECOND))),
            *(hf.TopicData(*head, kind, topic, b"x") for kind in (Kind.SUB, Kind.UNSUB, Kind.RETAINED)),
            rng.choice((hf.DataRun(*head, to, (b"x", b"x")), hf.TopicRun(*head, topic, ((b"x", 0), (b"x", WALL))))),
            hf.LiveData(epoch, self.sent, *rng.choice(((to, False), (topic, True))), 300 * MS, b"x"),
            rng.choice((hf.Heard(epoch), hf.RetainedAck(epoch, 1), hf.Detach(epoch), hf.LiveFlow(True))),
        )
        self._send(hf.Leave(epoch) if rng.random() < 0.003 else rng.choice(frames))

    def _send(self, frame: hf.UpFrame) -> None:
        while self.rng.random() < self._lies:
            with suppress(DecodeError, InvariantError, TypeError, ValueError, OverflowError):  # not well-formed
                frame = UP.decode(UP.encode(distorted(self.rng, frame)))
        try:
            frame = UP.decode(UP.encode(frame))
        except DecodeError:
            return
        self.net.queue(self.channel, self.number, frame)


def run(seed: int, home: Path, steps: int = 300) -> int:
    """Run one history, with its stores under `home`. Return the number of sessions that the lying host got."""
    rng = Random(seed)
    with ExitStack() as stack:
        stores = {}
        for slot in range(1, rng.choice((1, 2, 3, 3)) + 1):
            (directory := home / f"s{slot}").mkdir()
            Store.create(directory, identity := StationIdentity(f"s{slot}", slot, 1))
            stores[slot] = stack.enter_context(Store.open(directory, identity, durability="process"))
        quotas = rng.choice(({}, {"sender_rate": 5, "sender_backlog_max": 100_000}, {"window_entries": 4}))
        tokenless = rng.choice(("", "", "eve", "eve ann bob"))
        net = CheckedGroup(stores, tokenless=tokenless, takeovers_max=50, **EXPIRY, **quotas)
        ann, bob = net.attach(ann=1, bob=min(2, len(stores)))
        bob.subscribe()
        eve = net.hosts["eve"] = FaultyHost(net, rng, net.enrol("eve").number)
        if 3 in stores and rng.random() < 0.6:
            _lose_third(net)
        sent = []
        for _ in range(steps):
            if (draw := rng.random()) < 0.25:
                eve.attach()
            elif draw < 0.85:
                eve.act()
            elif draw < 0.9:
                sent.append(f"honest {len(sent)}")
                ann.send(sent[-1])
            else:
                eve.hang_up()
                _disturb(net, rng)
            if rng.random() < 0.6:
                net.deliver()
        net.release()
        net.run(30 * SECOND)
        net.wait_for(lambda: [text for text in bob.got if text.startswith("honest")] == sent, 600 * SECOND)
        for slot in list(net.cores):
            net.restart(slot)
        return eve.sessions


def _disturb(net: CheckedGroup, rng: Random) -> None:
    """Let time pass, delay a station's frames, restart a station, or lose the third."""
    draw, slot = rng.random(), rng.choice(list(net.cores))
    if draw < 0.65:
        net.run(rng.choice((30 * MS, 30 * MS, 2 * SECOND, 12 * SECOND)))
    elif draw < 0.75:
        net.hold = lambda source, target, frame: source == slot
    else:
        net.release()
        if draw > 0.85:
            net.kill(slot)
            net.start(slot)
        elif slot == 3:
            _lose_third(net)


def _lose_third(net: CheckedGroup) -> None:
    net.kill(3)
    for other in net.cores:
        net.tick(other, lambda core: core.close_station(3, 0))
    net.run(5 * SECOND)
