"""A simulated host that runs the released agent until it is upgraded."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace
from operator import methodcaller
from typing import Any
from unittest.mock import patch

from roamcast.middleware.errors import LocalProtocolError
from roamcast.middleware.mobile_host import effects, state
from roamcast.middleware.mobile_host.core import AgentCore
from roamcast.middleware.mobile_host.settings import AgentSettings
from roamcast.middleware.model.host_frames import DownFrame
from roamcast.middleware.model.rows import Kind
from roamcast.middleware.simulator.nodes import host
from roamcast.middleware.simulator.nodes.mixed_live import LiveHost
from roamcast.transport import codec
from tests.compat.upgrade.release import namesake, released, settings_like


class ReleasedAgent:
    """The released `AgentCore` with the current interface. Frames and facts cross in their real encodings."""

    def __init__(self, *, image: state.AgentImage, settings: AgentSettings, **arguments: Any) -> None:
        del arguments["version"], arguments["opened"]  # the release always offers 1.1, and has no lifetimes
        self._state = released("middleware.mobile_host.state")
        self._codec = released("transport.codec")
        own_image = self._state.AgentImage()
        for fact in image.snapshot():
            own_image.apply(self._state.from_plain(state.to_plain(fact)))
        own_settings = settings_like(settings, released("middleware.mobile_host.settings").AgentSettings)
        core = released("middleware.mobile_host.core").AgentCore
        self._core = core(image=own_image, settings=own_settings, **arguments)

    def __getattr__(self, name: str) -> Any:
        return getattr(self._core, name)

    def start(self) -> None:
        self._core.start()

    def leave(self) -> None:
        self._core.leave()

    def move(self, slot: int) -> None:
        self._request(self._core.move, slot)

    def submit(self, body: bytes, to: str | None, kind: Kind = Kind.BROADCAST) -> int:
        return self._request(self._core.submit, body, to, released("middleware.rows").Kind(kind))

    def _request(self, method: Callable[..., Any], *arguments: Any) -> Any:
        try:
            return method(*arguments)
        except released("middleware.errors").LocalProtocolError as error:
            raise LocalProtocolError(str(error)) from error

    def receive(self, frame: DownFrame) -> None:
        self._core.receive(self._codec.decode_down(codec.encode_down(frame)))

    def take(self) -> Any:
        if (event := self._core.take()) is None:
            return None
        event = namesake(event, effects)
        return replace(event, kind=Kind(event.kind)) if isinstance(event, effects.Delivered) else event

    def flush(self) -> list[effects.AgentEffect]:
        return [self._translate(namesake(effect, effects)) for effect in self._core.flush()]

    def _translate(self, effect: effects.AgentEffect) -> effects.AgentEffect:
        match effect:
            case effects.Save(facts):
                return effects.Save(tuple(state.from_plain(self._state.to_plain(fact)) for fact in facts))
            case effects.SendUp(frame):
                return effects.SendUp(codec.decode_up(self._codec.encode_up(frame)))
        return effect


class UpgradableHost(LiveHost):
    """A host whose agent is the released one until `upgrade`."""

    is_upgraded = False

    def upgrade(self) -> None:
        """Install the current agent, and restart the process if it is running."""
        was_running = self.core is not None
        self.kill()
        self._trace.note("upgrade", self.name)
        self.is_upgraded = self.offers_token = True
        if was_running:
            self.start()

    def start(self) -> None:
        with patch.object(host, "AgentCore", AgentCore if self.is_upgraded else ReleasedAgent):
            super().start()

    def act(self, call: Callable[[Any], Any] | None, durable: Any = None, pump: bool = True) -> None:
        name = getattr(call, "__name__", "")
        is_method = call is not None and call is getattr(AgentCore, name, None)
        super().act(methodcaller(name) if is_method else call, durable, pump)
