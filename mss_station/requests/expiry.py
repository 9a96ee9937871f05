"""The control requests of `mss-station hosts expire`."""

from __future__ import annotations

from collections.abc import Callable

from roamcast.mss_station.config.registry import ConfigRegistry
from roamcast.mss_station.errors import NotFound, NotNow
from roamcast.mss_station.runtime.engine import Engine
from roamcast.mss_station.runtime.replies import answer_when_durable, check_writable
from roamcast.mss_station.system.control import Json
from roamcast.mss_station.system.control_server import Client


class ExpiryRequests:
    """The handler that selects hosts, and the one that expires them. Both work while the disk is nearly full."""

    def __init__(self, registry: ConfigRegistry, engine: Engine) -> None:
        self._registry = registry
        self._engine = engine
        self.commands: dict[str, Callable[[Client, Json], None]] = {
            "hosts holders": self._report_holders,
            "hosts expire": self._expire,
        }
        """The control requests that this class answers."""

    def _report_holders(self, client: Client, request: Json) -> None:
        topic = None if request["topic"] is None else str(request["topic"])
        if not (names := self._engine.core.inspect().holders_of(topic)):
            queue = "the broadcasts" if topic is None else f"the topic {topic!r}"
            raise NotFound(
                f"no host holds a full queue of {queue} at this station, so nothing was discarded; `mss-station "
                "status` lists the full queues"
            )
        client.answer({"ok": True, "names": names})

    def _expire(self, client: Client, request: Json) -> None:
        engine = self._engine
        check_writable(engine)
        engine.open_tick()
        for name in map(str, request["names"]):
            host = self._registry.named(name)  # a revoked host has no backlog
            if host is not None and not engine.core.expire_host(host.number):
                reason = engine.core.backpressure_reason() or "its enrolment has not arrived yet"
                raise NotNow(f"this station cannot expire {name} now: {reason}; try again, or use another station")
        answer_when_durable(engine, client, {})
