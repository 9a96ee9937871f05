"""The handlers of the requests that `mss-station` commands send to a running station over the control socket."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import asdict
from pathlib import Path

from roamcast.middleware.errors import Error
from roamcast.middleware.model.config_records import Version
from roamcast.mss_station.admin.retirement import Retirement
from roamcast.mss_station.admin.status import StatusReport, topic_status
from roamcast.mss_station.config.registry import ConfigRegistry
from roamcast.mss_station.config.topic_updates import past_topics
from roamcast.mss_station.config.updates import Updates, check_serving
from roamcast.mss_station.errors import StoreNotCommitted, UsageError
from roamcast.mss_station.mail.requests import MailRequestHandler
from roamcast.mss_station.runtime.engine import Engine
from roamcast.mss_station.runtime.replies import answer_when_durable, check_writable
from roamcast.mss_station.services.key_rotation import KeyInstaller, KeyRotation
from roamcast.mss_station.services.sponsor import Sponsor
from roamcast.mss_station.system.control import Client, Json
from roamcast.transport.errors import KeyFileError
from roamcast.transport.wire.invitation import utc


class CommandHandlers:
    """The table of control requests. A query is answered at once, and a change when its tick is durable.

    Args:
        path: The station directory.
        slot: This station's slot.
    """

    def __init__(
        self,
        *,
        path: Path,
        slot: int,
        registry: ConfigRegistry,
        engine: Engine,
        sponsor: Sponsor,
        rotation: KeyRotation,
        keys: KeyInstaller,
        mail: MailRequestHandler,
        status: StatusReport,
    ) -> None:
        self._slot = slot
        self._registry = registry
        self._engine = engine
        self._sponsor = sponsor
        self._rotation = rotation
        self._keys = keys
        self._updates = Updates(registry, lambda: engine.replicator.entries, self._put, lambda: past_topics(path))
        self._retirement = Retirement(slot, registry, engine, self._put)
        self._commands: dict[str, Callable[[Client, Json], None]] = {
            "topics": self._report_topics,
            "hosts enrol": self._enrol,
            "hosts revoke": self._revoke,
            "config set": self._set,
            "config delete": self._delete,
            "declare-fresh": self._declare_fresh,
            "stations retire": self._retire,
            "invite": self._invite,
            "keys rotate": self._rotate,
            **dict.fromkeys(self._updates.topics.commands, self._change_topics),
            **status.commands,
            **mail.commands,
        }

    def handle(self, client: Client, request: Json) -> None:
        """Run one request. Any error in it becomes an error answer."""
        command = self._commands.get(str(request.get("command")))
        try:
            if command is None:
                raise Error(f"this station does not know the command {request.get('command')!r}")
            command(client, request)
        except Error as error:
            is_usage_error = isinstance(error, KeyFileError | UsageError)
            client.answer({"ok": False, "error": str(error), "wrong_use": is_usage_error})
            if isinstance(error, StoreNotCommitted) and self._engine.has_open_tick:
                raise  # the core may be half changed, so the engine must discard the tick
        except (ArithmeticError, LookupError, RecursionError, TypeError, ValueError) as error:
            client.answer({"ok": False, "error": f"the request is malformed ({type(error).__name__})"})

    def _put(self, key: str, value: bytes | None) -> Version:
        check_writable(self._engine)
        return self._engine.put_config(key, value)

    def _report_topics(self, client: Client, request: Json) -> None:
        client.answer({"ok": True, "topics": topic_status(self._registry.topic_registry, self._engine.core)})

    def _enrol(self, client: Client, request: Json) -> None:
        core = self._engine.core
        reason = core.backpressure_reason() or self._engine.committer.reason
        if reason is not None:
            raise Error(f"no host can be enrolled now: {reason}")
        check_serving(core.view)
        host = self._updates.new_host(self._slot, str(request["name"]), str(request["key"]), core.host_numbers())
        self._updates.publish(host)
        core.enrol(host.number, host.name)
        answer_when_durable(self._engine, client, {"host": asdict(host)})

    def _revoke(self, client: Client, request: Json) -> None:
        self._updates.revoke(str(request["name"]))
        answer_when_durable(self._engine, client, {})

    def _set(self, client: Client, request: Json) -> None:
        version = self._updates.set(str(request["key"]), str(request["text"]))
        answer_when_durable(self._engine, client, {"version": list(version)})

    def _delete(self, client: Client, request: Json) -> None:
        version = self._updates.delete(str(request["key"]))
        answer_when_durable(self._engine, client, {"version": list(version)})

    def _declare_fresh(self, client: Client, request: Json) -> None:
        check_writable(self._engine)
        self._engine.open_tick()
        answer_when_durable(self._engine, client, {"was_stale": self._engine.replicator.declare_fresh()})

    def _change_topics(self, client: Client, request: Json) -> None:
        answer_when_durable(self._engine, client, self._updates.topics.perform(request))

    def _retire(self, client: Client, request: Json) -> None:
        if request["lost"]:
            done = self._retirement.declare_lost(str(request["id"]), bool(request["release"]), bool(request["force"]))
        else:
            successor = request["heir"]
            done = self._retirement.retire(str(request["id"]), None if successor is None else str(successor))
        answer_when_durable(self._engine, client, {"done": done})

    def _invite(self, client: Client, request: Json) -> None:
        token = self._sponsor.invite(int(request["valid"]))
        answer_when_durable(self._engine, client, {"token": token.secret_text(), "until": utc(token.expires_s)})

    def _rotate(self, client: Client, request: Json) -> None:
        if request["hosts"]:
            self._keys.rotate_host_key()
        else:
            self._rotation.begin()
        client.answer({"ok": True, "waits_for": self._rotation.waits_for() or []})
