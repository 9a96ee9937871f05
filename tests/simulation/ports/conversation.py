"""Random inputs for one ported core, with its real timers.

The station here keeps only enough state for most of its frames to be accepted, and keeps no guarantee. Its purpose is
to reach what the scenarios seldom or never do, such as fragments, clock jumps, refusals and restored backups.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Mapping
from dataclasses import replace
from random import Random
from typing import Any

from roamcast.middleware.model import host_frames as frames
from roamcast.middleware.model import packs
from roamcast.middleware.model.rows import Kind
from roamcast.middleware.model.settings import SECOND
from roamcast.transport.wire.host import UP, encode_down
from tests.simulation.ports.processes import Port
from tests.simulation.ports.records import Records

NAME = "anna"
WALL = 1_800_000_000 * SECOND
SLOTS = range(3)
STATIONS = tuple((f"s{slot}", slot, f"tcp://s{slot}:1", b"%040d" % slot) for slot in SLOTS)
TOPICS = ("news", "cars/*")
PROPERTIES = {"headers": {"lang": "fr-é"}, "inReplyTo": ["bob", 2**32 - 1, 7]}


class Dice(Random):
    def chance(self, probability: float) -> bool:
        return self.random() < probability

    def duration(self, longest_s: float) -> int:
        """Return microseconds from a millisecond on, with every order of magnitude as likely as the others."""
        return int(1000 * (1000 * longest_s) ** self.random())

    def body(self) -> bytes:
        return b"x" * self.choice([0, 3, 3, 600])

    def perform(self, weights: Mapping[Callable[[], Any], float]) -> Any:
        return self.choices(list(weights), list(weights.values()))[0]()


class RandomStation:
    def __init__(self, dice: Dice) -> None:
        self.wall = WALL
        self._dice = dice
        self._grants = dice.choice([0, 0.7, 1])
        self._epoch = self._incarnation32 = self._stored = self._sent = self._position = self._pages = 0
        self._is_paging = False
        self._counters = [0 for _ in SLOTS]
        self._history: list[frames.Item] = []
        self._replay: list[frames.Item] = []

    def hear(self, frame: frames.UpFrame) -> None:
        match frame:
            case frames.Hello():
                self._epoch, self._incarnation32 = frame.epoch, frame.incarnation % 2**32
                self._stored = self._sent = frame.first_unacked - 1
                self._is_paging = frame.retained[0] > 0
            case frames.Data() | frames.TopicData():
                self._sent = frame.number

    def answer_hello(self) -> frames.DownFrame:
        return self._dice.perform({self._welcome: 6, self._trouble: 2, self._transfer: 1})

    def continue_session(self) -> frames.DownFrame:
        stream = self._page if self._is_paging else self._messages
        usual = {stream: 10, self._pong: 6, self._uack: 4, self._live: 4, self._transfer: 2}
        return self._dice.perform({**usual, self._notice: 2, self._trouble: 0.5})

    def _vector(self) -> tuple[int, ...]:
        return tuple(max(0, n - self._dice.choice([0, 0, 0, 3])) for n in self._counters)

    def _reading(self) -> int:
        return self.wall - self._dice.duration(10)

    def _stations(self) -> tuple[tuple[str, int, str, bytes], ...]:
        return self._dice.choice([STATIONS, STATIONS, (), STATIONS[1:], (("s3", 3, *STATIONS[0][2:]), STATIONS[1])])

    def _ended(self) -> tuple[tuple[int, int, str], ...]:
        return self._dice.choice([(), (), ((0, 0, ""),), ((0, self._dice.randint(1, 4), "news"),)])

    def options(self) -> frames.LinkOptions:
        return frames.LinkOptions(self._dice.choice([1001, 1 << 22]), True, True)

    def _welcome(self) -> frames.Welcome:
        dice = self._dice
        self._replay = [item for item in self._history[-dice.randint(1, 8) :] if dice.chance(0.8)]
        self._position, self._pages = dice.choice([-1, -1, -1, -len(self._replay) - 1, -(2**32)]), 0
        last_number = self._stored + dice.choice([0] * 8 + [1, 2])
        return frames.Welcome(
            version=frames.PROTOCOL_VERSION,
            epoch=self._epoch,
            last_number=last_number,
            gap=dice.chance(0.1),
            at=self._position,
            message_bytes_max=dice.choice([600, 1 << 18]),
            window_entries=dice.choice([1, 10, 2000]),
            stations=self._stations(),
            passed=tuple(enumerate(self._vector())) if dice.chance(0.3) else (),
            absent=(last_number,) if last_number and dice.chance(0.3) else (),
            ended=self._ended(),
            reading=self._reading(),
            grant=frames.Grant(self._vector(), self._vector(), self.wall) if dice.chance(self._grants) else None,
            proof=dice.randbytes(2),
            absent_from=dice.choice([0, max(0, last_number - 2)]),
            lifetimes=dice.chance(0.97),
        )

    def _item(self, *kinds: Kind) -> frames.Item:
        dice = self._dice
        slot, kind = dice.choice(SLOTS), dice.choice(kinds)
        self._counters[slot] += 1
        is_own = self._sent and dice.chance(0.9 if kind in (Kind.SUB, Kind.NOSUB, Kind.REFUSED) else 0.1)
        key = (NAME, self._incarnation32, self._sent) if is_own else ("bob", 2**32 - 1, dice.randint(1, 5))
        topic = dice.choice(TOPICS) if kind >= Kind.TOPIC else ""
        item = frames.Item(slot, self._counters[slot], *key, kind, dice.body(), topic)
        if kind in (Kind.MAIL, Kind.TOPIC, Kind.REFUSED) and not is_own and dice.chance(0.3):
            bodies = [dice.body() for _ in range(dice.choice([2, 3, 6]))]
            item = replace(item, number=item.number + len(bodies), body=packs.pack(bodies), count=len(bodies))
        if kind in (Kind.MAIL, Kind.RETAINED) and dice.chance(0.3):
            time = self._reading()
            return replace(item, time=time, expires=time + dice.duration(10), is_placeholder=dice.chance(0.2))
        return item

    def _next_item(self) -> frames.Item:
        if self._replay:
            item = self._replay.pop(0)
            if item.count > 1 and self._dice.chance(0.3):  # a resend
                self._counters[0] += 1
                return replace(item, slot=0, n=self._counters[0])
            return replace(item, body=b"", is_placeholder=True) if item.expires and self._dice.chance(0.2) else item
        rare = Kind.NOSUB, Kind.REFUSED, Kind.ONLINE, Kind.OFFLINE
        self._history.append(self._item(*[Kind.MAIL, Kind.TOPIC, Kind.SUB] * 3, *rare))
        return self._history[-1]

    def _messages(self) -> frames.Msg:
        previous, entries, skipped = self._position, [], ()
        while self._dice.chance(0.6) and not self._is_paging:
            self._position += 1
            entries.append((self._position, item := self._next_item()))
            self._is_paging = item.kind is Kind.SUB and item.topic.endswith("*")
            if item.kind is Kind.SUB and not self._is_paging:
                entries.append((self._position, replace(item, kind=Kind.RETAINED, n=self._dice.randint(1, 2))))
        if self._dice.chance(0.3):
            self._position += 1
            self._counters[0] += 1
            skipped = ((self._position, 0, self._counters[0]),)
        return frames.Msg(previous, self._position, tuple(entries), skipped, self._reading())

    def _page(self) -> frames.RetainedPage:
        self._pages += 1
        self._is_paging = self._dice.chance(0.6)
        entries = tuple((2 * self._pages + each, self._item(Kind.RETAINED, Kind.ONLINE)) for each in range(2))
        return frames.RetainedPage(self._pages, entries, not self._is_paging)

    def _uack(self) -> frames.Uack:
        self._stored = self._dice.randint(min(self._stored, self._sent), self._sent)
        return frames.Uack(self._epoch, self._stored, 0, self._dice.randrange(3), self._dice.randbytes(1))

    def _pong(self) -> frames.Pong:
        return frames.Pong(
            self._position,
            safe=self._stored // 2,
            reading=self._reading(),
            pages=self._pages,
            ping_max=self._dice.choice([0, 0, 20]),
            stable=self._dice.choice([(), self._vector()]),
            end=self._dice.choice([None, self._position, self._position + 2]),
        )

    def _live(self) -> frames.LiveMsg:
        times = self._dice.duration(60), self._reading()
        return frames.LiveMsg(self._position, (self.wall, 0), "bob", 5, Kind.MAIL, "", *times, b"now", self._vector())

    def _transfer(self) -> frames.DownFrame:
        return self._dice.choice([frames.Progress(), frames.Fragment(0, 9, b"a"), frames.Fragment(1, 9, b"b")])

    def _notice(self) -> frames.DownFrame:
        epoch = self._epoch + self._dice.chance(0.1)
        choices = [
            frames.Unsubscribed(epoch, self._ended(), self._vector()),
            frames.Rejected(epoch, self._sent, 0, 1, self._dice.choice(["no right", "not sent in time (expired)"])),
            frames.LiveRefused("rate", "too many", 1),
            frames.Ask(epoch),
        ]
        return self._dice.choice(choices)

    def _trouble(self) -> frames.DownFrame:
        dice = self._dice
        choices = [
            frames.Wait("busy", 0, 0, dice.choice([0, dice.duration(10)])),
            frames.Ask(self._epoch),
            frames.Move(self._stations()),
            frames.Stale(self._epoch + dice.choice([0, 5, 2**33])),
            frames.Reset(self._epoch, self._stored + dice.randrange(3)),
            frames.Replaced(dice.choice([0, self._epoch])),
            frames.Refused(dice.choice(["busy", "busy", "gone", "revoked", "name", "version"]), "no"),
            frames.NoSession(),
            frames.Left(),
            frames.Uack(self._epoch, self._sent + 100, 0, 1),
            frames.Msg(self._position + 1, self._position + 2, ()),
            frames.Pong(self._position + 1),
            frames.Pong(self._position, pages=self._pages + 1),
            replace(self._live(), last=self._position + 1),
        ]
        return dice.choice(choices)


class Conversation:
    """Plays the application, the clock and the network. `seen` counts frames, receipts, events and records."""

    def __init__(self, port: Port, seed: int) -> None:
        self.seen: Counter[str] = Counter()
        self._port = port
        self._dice = dice = Dice(seed)
        self._station = RandomStation(dice)
        self._records, self._backup = Records(), Records()
        self._now, self._deadline, self._phase = SECOND, None, "off"
        weights = {self._network: 20, self._read: 10, self._send: 4, self._wait: 3, self._command: 0.5}
        self._weights = {action: weight * dice.choice([0.3, 1, 3]) for action, weight in weights.items()}
        self._start()

    def step(self) -> None:
        self._now += self._dice.duration(0.5)
        self._station.wall = WALL + self._now
        self._calls.append(("setClocks", self._now, self._dice.chance(0.005)))
        if self._phase in ("off", "ended") and self._dice.chance(0.3):
            self._dice.perform({self._start: 1, lambda: self._ask("rejoin"): 1, lambda: self._ask("resume"): 2})
        else:
            self._dice.perform({**self._weights, self._start: 0.3})
        flushed = self._ask("flush")
        self._records.apply((flushed["changes"],))
        self.seen.update(name.partition("/")[0] for name in flushed["changes"])
        self._deadline, self._phase = flushed["deadline"], flushed["phase"]
        for effect in flushed["effects"]:
            self._perform(effect)

    def _ask(self, *call: Any) -> Any:
        calls, self._calls = [*self._calls, call], []
        return self._port(NAME, calls).get("result")

    def _perform(self, effect: dict[str, Any]) -> None:
        match effect:
            case {"type": "connect", "connection": connection}:
                self._dialled.append(connection)
            case {"type": "keep", "connections": kept}:
                self._current, self._dialled = kept[0], [each for each in self._dialled if each in kept]
            case {"type": "send", "frame": encoded}:
                frame = UP.decode(bytes.fromhex(encoded))
                self.seen[type(frame).__name__] += 1
                self._station.hear(frame)
            case {"type": "receipt", "outcome": outcome}:
                self.seen[outcome["state"]] += 1

    def _start(self) -> None:
        dice = self._dice
        if dice.chance(0.2):
            self._records, self._backup = self._backup, self._records
        elif dice.chance(0.3):
            self._backup = Records(self._records)
        stations = [(*station, key.decode()) for *station, key in STATIONS]
        limits = {"outboxEntries": 12, "idempotencyKeys": 3, "liveInHand": 2}
        start = {
            "records": self._records,
            "enrolment": {"stations": stations, "last": 0, "publicKey": dice.choice("ab")},
            "clocks": {"now": self._now, "wall": WALL + self._now - dice.duration(10)},
            "seed": dice.getrandbits(31),
            "settings": {"pingIdle": dice.choice([2_500_001, 60 * SECOND]), "mayTakeOver": dice.chance(0.8), **limits},
        }
        self._calls: list[tuple[Any, ...]] = [("start", start), ("resume",)]
        self._dialled: list[int] = []
        self._current = self._delivered = 0

    def _network(self) -> None:
        dice = self._dice
        if self._current in self._dialled or (self._dialled and dice.chance(0.3)):
            self._advance_handshake(dice.choice(self._dialled))
        elif not self._current:
            self._wait()
        elif dice.chance(0.02):
            self._calls.append(("lost", self._current, dice.choice(["closed", "closed", "bad frame"])))
        else:
            self._receive(self._station.continue_session() if self._phase == "open" else self._station.answer_hello())

    def _advance_handshake(self, connection: int) -> None:
        event = self._dice.choice(["accepted", "established", "established", "lost"])
        if event != "accepted":
            self._dialled.remove(connection)
        self._calls.append((event, connection, "refused") if event == "lost" else (event, connection))

    def _receive(self, frame: frames.DownFrame) -> None:
        if isinstance(frame, frames.Welcome):
            self._receive(self._station.options())
        self._calls.append(("receive", encode_down(frame).hex()))

    def _wait(self) -> None:
        self._now = max(self._now, self._deadline or 0) + self._dice.chance(0.2) * self._dice.duration(10_000)
        self._calls += [("setClocks", self._now, False), ("runTimers",)]

    def _read(self) -> None:
        if delivery := self._ask("take"):
            self._delivered = delivery["number"]
            self.seen.update(name for name, value in delivery.items() if value)
        if self._dice.chance(0.5):
            self._calls.append(("acknowledge", self._delivered - self._dice.choice([0, 0, 1, 3])))

    def _send(self) -> None:
        dice = self._dice
        kind = dice.choice([Kind.BROADCAST, Kind.MAIL, Kind.TOPIC, Kind.RETAINED, Kind.SUB, Kind.UNSUB])
        message = dice.body().hex(), None if kind is Kind.BROADCAST else "news", kind, dice.choice([None, PROPERTIES])
        if kind in (Kind.SUB, Kind.UNSUB):
            self._ask("submit", [("", "news", kind)], 0, None)
        elif kind is not Kind.RETAINED and dice.chance(0.5):
            for _ in range(2):
                self._ask("sendLive", message, SECOND)
        else:
            ttl, key = dice.choice([0, dice.duration(100)]), dice.choice([None, *"abcdef"])
            self._ask("submit", [message] * dice.randrange(4), ttl, key)

    def _command(self) -> None:
        usual = [("suspend",), ("networkChanged",), ("receipts",), ("move", "s0"), ("move", "s2"), ("reconnectIfDead",)]
        self._ask(*self._dice.choice([*usual, *usual, ("leave",)]))
