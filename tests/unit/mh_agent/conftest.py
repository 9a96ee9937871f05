"""A credential, and a scripted station: a CURVE ROUTER on loopback that sends whatever the test asks for."""

from __future__ import annotations

import time
import zlib
from collections import defaultdict, deque
from collections.abc import Callable, Iterator
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import cbor2
import pytest
import zmq

from roamcast.mh_agent import Agent, AgentSettings
from roamcast.mh_agent.state.file import MAGIC
from roamcast.mh_agent.state.log import StateLog
from roamcast.middleware.mobile_host.effect_buffer import EffectBuffer
from roamcast.middleware.mobile_host.parking import Parking
from roamcast.middleware.mobile_host.state import AgentImage
from roamcast.middleware.model.fragments import Fragment, Reassembly
from roamcast.middleware.model.host_frames import (
    PROTOCOL_VERSION,
    DataRun,
    Grant,
    Hello,
    LinkOptions,
    LiveMsg,
    Msg,
    Pong,
    TopicRun,
    Welcome,
)
from roamcast.middleware.model.rows import Item, Kind
from roamcast.middleware.model.runs import expand
from roamcast.middleware.model.settings import SECOND
from roamcast.transport.identity.curve import generate
from roamcast.transport.wire.host import encode_down
from roamcast.transport.wire.host_fast import decode_up

PATIENCE_S = 10.0
UNREACHED_S = 600
"""The length of a timer that must not expire during a test."""


class StationEnd:
    """A scripted station; the credential calls it `north`, slot 1. It records every frame that it reads."""

    def __init__(self, context: zmq.Context[Any], queue: int = 1_000) -> None:
        keys = generate()
        self.key = keys.public
        self.socket = context.socket(zmq.ROUTER)
        self.socket.curve_server = True
        self.socket.curve_secretkey = keys.secret.encode()
        self.socket.linger = 0
        self.socket.rcvhwm = queue
        self.socket.sndhwm = 0  # a ROUTER drops what exceeds this
        self.port = self.socket.bind_to_random_port("tcp://127.0.0.1")
        self.channel = b""
        self.received: list[Any] = []
        self._is_skip_due = False
        self._unread: deque[tuple[bytes, Any]] = deque()
        self._reassemblies: defaultdict[bytes, Reassembly] = defaultdict(Reassembly)

    def expect(self, kind: Any, patience_s: float = PATIENCE_S) -> Any:
        """Return the next frame of this kind, skipping others. Fragments are joined, and runs are taken apart."""
        end = time.monotonic() + patience_s
        while self._unread or time.monotonic() < end:
            if not self._unread:
                self._read(end)
                continue
            channel, frame = self._unread.popleft()
            self.received.append(frame)
            if isinstance(frame, kind):
                self.channel = channel
                return frame
        raise AssertionError(f"no {getattr(kind, '__name__', kind)} within {patience_s} s")

    def _read(self, end: float) -> None:
        if not self.socket.poll(int(1_000 * max(0.0, end - time.monotonic()))):
            return
        channel, data = self.socket.recv_multipart()
        frame = decode_up(data)
        if isinstance(frame, Fragment):
            if (whole := self._reassemblies[channel].add(frame)) is None:
                return
            frame = decode_up(whole)
        self._unread += [
            (channel, one) for one in (expand(frame) if isinstance(frame, DataRun | TopicRun) else [frame])
        ]

    def send(self, *frames: Any) -> None:
        for frame in frames:
            if self._is_skip_due and isinstance(frame, Msg | Pong | LiveMsg):
                self._is_skip_due = False
                self.send(Msg(-1, 0, ()))
            self.socket.send_multipart([self.channel, encode_down(frame)])

    def listed(self, name: str, slot: int) -> tuple[str, int, str, bytes]:
        """Return this station's entry for a list of stations."""
        return name, slot, f"tcp://127.0.0.1:{self.port}", self.key.encode()

    def welcome(self, at: int | None = None, last_number: int = 0, gap: bool = False, **more: Any) -> Hello:
        hello: Hello = self.expect(Hello)
        self.accept(hello, at, last_number, gap, **more)
        return hello

    def accept(
        self,
        hello: Hello,
        at: int | None = None,
        last_number: int = 0,
        gap: bool = False,
        window_bytes: int = 1 << 20,
        **more: Any,
    ) -> None:
        """Open a session. Unless `at` is given, the stream skips to position 0 before the first frame with a position.

        The grant continues the token that the host has presented. Pass `grant=None` to withhold it.
        """
        token = hello.token
        usual = {"grant": Grant(token.given, token.past, 0) if token else Grant((0,), (0,), 0), "lifetimes": True}
        fields = {"message_bytes_max": 256 << 10, "window_entries": 512} | usual | more
        start = at if at is not None else -1 if fields["grant"] else 0
        welcome = Welcome(PROTOCOL_VERSION, hello.epoch, last_number, gap, start, **fields)
        self.send(LinkOptions(window_bytes, True, True), welcome)
        self._is_skip_due = at is None and start == -1

    def deliver(self, prev: int, *bodies: bytes) -> None:
        """Send messages from bob at the positions after `prev`. Each has its position as its number."""
        items = [(i, Item(2, i, "bob", 7, i, Kind.BROADCAST, body)) for i, body in enumerate(bodies, prev + 1)]
        self.send(Msg(prev, prev + len(bodies), tuple(items)))


@pytest.fixture(autouse=True)
def patient_agents(monkeypatch: pytest.MonkeyPatch) -> None:
    """Keep agents in this process from timing out on a scripted station, which is only as fast as the test."""
    for timer in ("attach_timeout", "answer_timeout", "stall_notice"):
        monkeypatch.setitem(AgentSettings.__init__.__kwdefaults__, timer, UNREACHED_S * SECOND)
    monkeypatch.setattr("roamcast.middleware.mobile_host.live_uplink.QUEUE_DELAY_MAX", UNREACHED_S * SECOND)


@pytest.fixture
def await_refusal(monkeypatch: pytest.MonkeyPatch) -> Callable[[], None]:
    """Return a function that makes `mh-agent send` wait for a refusal, however late the test sends it."""

    def extend() -> None:
        for limit in ("REFUSAL_S", "LIVE_REFUSAL_S_MAX"):
            monkeypatch.setattr(f"roamcast.mh_agent.cli.{limit}", PATIENCE_S)

    return extend


@pytest.fixture
def make_station() -> Iterator[Callable[..., StationEnd]]:
    ends: list[StationEnd] = []
    with zmq.Context() as context:

        def make(**options: int) -> StationEnd:
            ends.append(StationEnd(context, **options))
            return ends[-1]

        yield make
        for end in ends:
            end.socket.close()


@pytest.fixture
def station(make_station: Callable[..., StationEnd]) -> StationEnd:
    return make_station()


@pytest.fixture
def make_credential(tmp_path: Path, station: StationEnd) -> Callable[..., Path]:
    def make(key: str | None = None) -> Path:
        keys = generate()
        file = tmp_path / "ada.toml"
        file.touch(mode=0o600)
        file.write_text(
            f'format = 1\ngroup = "demo"\nname = "ada"\npublic = "{keys.public}"\nsecret = "{keys.secret}"\nlast = 1\n'
            f'[[stations]]\nid = "north"\nslot = 1\nendpoint = "tcp://127.0.0.1:{station.port}"\n'
            f'key = "{key or station.key}"\n'
        )
        return file

    return make


@pytest.fixture
def credential(make_credential: Callable[..., Path]) -> Path:
    return make_credential()


@pytest.fixture
def make_agent(credential: Path) -> Iterator[Callable[..., Agent]]:
    agents: list[Agent] = []

    def make(**options: Any) -> Agent:
        agents.append(Agent(credential, **options))
        return agents[-1]

    yield make
    for agent in agents:
        agent.close(timeout=0)


@pytest.fixture
def saved_state(credential: Path) -> Callable[[], AgentImage]:
    """Read the state that the next run would find if the process were killed now."""

    def read() -> AgentImage:
        content = credential.with_suffix(".state").read_bytes().removeprefix(MAGIC)
        store = SimpleNamespace(load=lambda: content, replace=lambda data: None)
        return StateLog(store, cbor2.dumps, cbor2.loads, zlib.crc32).initial_image

    return read


@pytest.fixture
def parked_bodies(saved_state):
    """Read the messages that the next run would deliver from its own state."""

    def read():
        image = saved_state()
        return [event.body for event in iter(Parking(image, EffectBuffer(image)).take, None)]

    return read


@pytest.fixture
def loaded(make_agent, station):
    """Make an agent for which the messages 1 to 6 wait."""

    def make(**options):
        agent = make_agent(**options)
        station.welcome()
        station.deliver(0, *(b"%d" % n for n in range(1, 7)))
        assert agent.wait_for(lambda: agent.status["in_hand"] == 6, 10)
        # The saved cursor would otherwise be -1 or 0, depending on which frames the agent has read together.
        agent._driver.tick(lambda core: core.session.send_ack())
        return agent

    return make


@pytest.fixture
def quick_repair(monkeypatch):
    """Retry a failed write of the state after 20 ms instead of a second."""
    monkeypatch.setattr("roamcast.mh_agent.driver.REPAIR_INTERVAL", 20_000)
