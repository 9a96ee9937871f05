"""The handlers of the requests that `mss-station` commands send to a running station over the control socket."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from functools import partial
from pathlib import Path
from typing import Final

from roamcast.middleware.errors import Error
from roamcast.middleware.model.config_records import Version
from roamcast.middleware.model.settings import SECOND
from roamcast.middleware.station.core import StationCore
from roamcast.mss_station.config.logins import PassIssuer
from roamcast.mss_station.config.registry import ConfigRegistry
from roamcast.mss_station.config.schema import SETTINGS
from roamcast.mss_station.config.topic_updates import past_topics
from roamcast.mss_station.config.updates import Updates
from roamcast.mss_station.errors import NotFound, NotNow, StationStarting, StoreDamaged, StoreNotCommitted, UsageError
from roamcast.mss_station.mail.requests import MailRequestHandler
from roamcast.mss_station.requests.answers import refusal
from roamcast.mss_station.requests.changes import Handler, change_commands
from roamcast.mss_station.requests.enrolment_races import EnrolmentRaces
from roamcast.mss_station.requests.expiry import ExpiryRequests
from roamcast.mss_station.requests.replication import Replication
from roamcast.mss_station.requests.retirement import Retirement
from roamcast.mss_station.requests.status import StatusReport, topic_status
from roamcast.mss_station.runtime.commit import CLOSED
from roamcast.mss_station.runtime.engine import Engine
from roamcast.mss_station.runtime.replies import answer_when_durable, check_loaded, check_writable
from roamcast.mss_station.services.absent import AbsentHosts
from roamcast.mss_station.services.catching_up import CatchUpMonitor
from roamcast.mss_station.services.config_handover import ConfigHandover
from roamcast.mss_station.services.holds import Holds
from roamcast.mss_station.services.key_rotation import KeyInstaller, KeyRotation
from roamcast.mss_station.services.peer_checks import GRACE, Marks, PeerChecks, Then
from roamcast.mss_station.services.sponsor import Sponsor
from roamcast.mss_station.services.waiting import WaitingHosts
from roamcast.mss_station.system.control import Json
from roamcast.mss_station.system.control_server import Client
from roamcast.transport.wire.invitation import utc

STARTING: Final = 10 * SECOND
"""The time after its start during which a station asks clients to wait for its peers' answer."""
LOOKUP_WITHIN: Final = 4 * SECOND
"""The longest wait of the request `caught up`. A client that gets no answer for 5 s trusts the store as it is."""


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
        waiting: WaitingHosts,
        catching_up: CatchUpMonitor,
        checks: PeerChecks,
        handover: ConfigHandover,
        holds: Holds,
        passes: PassIssuer,
    ) -> None:
        self._catching_up = catching_up
        self._checks = checks
        self._handover = handover
        self._registry = registry
        self._engine = engine
        self._sponsor = sponsor
        self._rotation = rotation
        self._keys = keys
        updates = Updates(registry, lambda: engine.replicator.entries, self._put, lambda: past_topics(path))
        changes = change_commands(slot, registry, updates, passes, self._core_for_enrolment, self._has_left)
        self._retirement = Retirement(path, slot, registry, engine, self._put)
        self._replication = Replication(slot, registry, engine)
        self._started_at = engine.clock.now()
        enrol = partial(self._marked, changes.pop("hosts enrol-many"))
        races = EnrolmentRaces(slot, registry, engine, checks, self._core_for_enrolment, enrol, self._attempt)
        self._absent = AbsentHosts(slot, registry, engine)
        changes["hosts erase-absent"] = partial(self._erase_absent, updates)
        self._commands: dict[str, Callable[[Client, Json], None]] = {
            "topics": self._report_topics,
            "hosts rights": self._report_rights,
            "caught up": self._report_caught_up,
            "hosts revoke": partial(self._revoke, changes.pop("hosts revoke")),
            "config confirmed": self._replication.report,
            "hosts enrol-many": races.handle,
            "hosts hold": partial(self._change, holds.change),
            "declare-fresh": self._declare_fresh,
            "stations retire": self._retire,
            "invite": self._invite,
            "keys rotate": self._rotate,
            **{command: partial(self._change, handler) for command, handler in changes.items()},
            **status.commands,
            **mail.commands,
            **waiting.commands,
            **self._absent.commands,
            **ExpiryRequests(registry, engine).commands,
        }

    def handle(self, client: Client, request: Json) -> None:
        """Run one request. Any error in it becomes an error answer."""
        command = self._commands.get(str(request.get("command")))
        if command is None:
            client.answer(refusal(Error(f"this station does not know the command {request.get('command')!r}")))
        else:
            self._attempt(client, partial(command, client, request))

    def _attempt(self, client: Client, step: Callable[[], None]) -> None:
        try:
            step()
        except Error as error:
            is_temporary = isinstance(error, NotNow) and self._is_starting
            client.answer(refusal(StationStarting(str(error)) if is_temporary else error))
            if isinstance(error, StoreDamaged):
                raise  # the station must stop, and must not commit what the command has changed so far
            if isinstance(error, StoreNotCommitted) and self._engine.has_open_tick:
                raise  # the core may be half changed, so the engine must discard the tick
        except (ArithmeticError, LookupError, RecursionError, TypeError, ValueError) as error:
            client.answer({"ok": False, "error": f"the request is malformed ({type(error).__name__})"})

    @property
    def _is_starting(self) -> bool:
        """Whether a client should repeat what is refused for now: the station is joining, or awaits its first link."""
        view = self._engine.core.view
        return not (view.serving or view.retiring) or (self._has_just_started and not self._engine.is_linked)

    @property
    def _has_just_started(self) -> bool:
        return self._engine.clock.now() < self._started_at + STARTING

    def _put(self, key: str, value: bytes | None) -> Version:
        check_writable(self._engine)
        return self._engine.put_config(key, value)

    def _report_topics(self, client: Client, request: Json) -> None:
        check_loaded(self._engine)
        client.answer({"ok": True, "topics": topic_status(self._registry.topic_registry, self._engine.core)})

    def _report_rights(self, client: Client, request: Json) -> None:
        """Answer which host groups have a name, and whether any list of permissions does. It need not be enrolled."""
        name, registry = str(request["name"]), self._registry
        groups = sorted(registry.topic_registry.host_groups.groups_of(name))
        in_setting = any(name in names for names in registry.host_lists.values())
        is_listed = in_setting or bool(registry.topic_registry.lists_about(name))
        client.answer({"ok": True, "groups": groups, "is_listed": is_listed})

    def _report_caught_up(self, client: Client, request: Json) -> None:
        """Answer once a lookup in the store finds every change that has two copies."""

        def answer(unanswered: list[str]) -> None:
            self._catching_up.check_caught_up(() if self._engine.committer.state == CLOSED else unanswered)
            client.answer({"ok": True})

        self._catching_up.check_caught_up()
        # A sign-up makes a lookup before its change, and must not wait twice for a peer that stays out of step.
        grace = max(0, self._catching_up.behind_since + GRACE - self._engine.clock.now())
        then = self._attempted(client, answer)
        self._checks.after(Marks(self._engine.replicator), then, grace=grace, within=LOOKUP_WITHIN)

    def _attempted(self, client: Client, then: Then) -> Then:
        return lambda unanswered: self._attempt(client, partial(then, unanswered))

    def _change(self, handler: Handler, client: Client, request: Json) -> None:
        """Make a change. It follows a check, except for a setting, whose value depends on no other entry."""

        def check_open() -> None:
            check_writable(self._engine)
            self._handover.check_open()

        def change() -> None:
            check_open()
            answer_when_durable(self._engine, client, self._marked(handler, request))

        if request["command"] == "config set" and str(request["key"]).startswith(SETTINGS):
            change()
        else:
            check_open()
            self._after_check(client, change, from_all=request["command"] == "hosts erase-absent")

    def _revoke(self, handler: Handler, client: Client, request: Json) -> None:
        """Revoke known hosts at once: no entry that is missing here could make that wrong."""

        def revoke() -> None:
            answer_when_durable(self._engine, client, self._marked(handler, request))

        try:
            revoke()
        except NotFound:
            self._after_check(client, revoke)

    def _after_check(self, client: Client, change: Callable[[], None], *, from_all: bool = False) -> None:
        def then(unanswered: list[str]) -> None:
            check_writable(self._engine)
            self._catching_up.check_caught_up(unanswered)
            change()

        self._catching_up.check_caught_up()
        self._checks.after(
            Marks(self._engine.replicator, from_all=from_all), self._attempted(client, then), grace=GRACE
        )

    def _erase_absent(self, updates: Updates, request: Json) -> Json:
        names = self._absent.still_absent(map(str, request["names"]), int(request["absent"]))
        updates.erase_hosts(names)
        return {"names": names}

    def _marked(self, handler: Handler, request: Json) -> Json:
        writes = self._replication.writes
        answer = handler(request)
        if request["command"] != "hosts check":
            answer |= self._replication.mark_since(writes)
        return answer

    def _core_for_enrolment(self, unanswered: Sequence[str] = ()) -> StationCore:
        core = self._engine.core
        if (reason := self._engine.backpressure_reason()) is not None:
            advice = "; use another station" if self._registry.stations() else ""
            raise NotNow(f"no host can be enrolled now: {reason}{advice}")
        if (reason := core.backpressure_reason()) is not None:
            if not self._engine.is_linked:
                reason += f"; missing: {', '.join(peer.id for peer in self._registry.stations())}; try again later"
            raise NotNow(f"no host can be enrolled now: {reason}")
        if core.standing.cause and not core.is_isolated:  # the quorum's refusal names the missing stations
            has_recovered = core.standing.cause.stops_intake  # otherwise the checks above would have failed
            raise (StationStarting if has_recovered else NotNow)(
                "no host can be enrolled now: this station stands aside for a fitter one; use another station"
            )
        self._catching_up.check_caught_up(unanswered)
        return core

    def _has_left(self, number: int) -> bool:
        return self._engine.core.has_left(number)

    def _declare_fresh(self, client: Client, request: Json) -> None:
        check_writable(self._engine)
        self._engine.open_tick()
        answer_when_durable(self._engine, client, {"was_stale": self._engine.replicator.declare_fresh()})

    def _retire(self, client: Client, request: Json) -> None:
        id, successor = str(request["id"]), request.get("heir")
        try:
            if request["lost"]:
                if not request["force"]:
                    self._check_had_time_to_link(id)
                done = self._retirement.declare_lost(id, bool(request["release"]), bool(request["force"]))
            else:
                done = self._retirement.retire(id, None if successor is None else str(successor))
        except UsageError as error:  # the station may only lack a link to the successor, or its peers' configuration
            if self._has_just_started and (self._is_starting or self._registry.catch_up.is_new):
                raise StationStarting(str(error)) from error
            raise
        answer_when_durable(self._engine, client, {"done": done})

    def _check_had_time_to_link(self, id: str) -> None:
        """Raise StationStarting if the peer `id` may only seem unreachable because this station has just started."""
        peer, engine = self._registry.peer(id), self._engine
        is_early = engine.clock.now() < self._started_at + min(self._registry.settings().down_after, STARTING)
        if is_early and peer is not None and not engine.is_reachable(peer.slot):
            raise StationStarting(f"this station has only just started, and {id} may still be running; try again")

    def _invite(self, client: Client, request: Json) -> None:
        token = self._sponsor.invite(int(request["valid"]))
        answer_when_durable(self._engine, client, {"token": token.secret_text(), "until": utc(token.expires_s)})

    def _rotate(self, client: Client, request: Json) -> None:
        if request["hosts"]:
            self._keys.rotate_host_key()
        else:
            self._rotation.begin()
        client.answer({"ok": True, "waits_for": self._rotation.waits_for() or []})
