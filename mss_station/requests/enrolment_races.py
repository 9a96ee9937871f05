"""Enrolments at a running station, while other stations may be enrolling the same names.

The station asks its peers for the names before it writes, so that it does not enrol a host that exists. It asks again
afterwards. A peer that has answered either has written its own record, which has then arrived, or will never write one.
So all stations that answer each other report the same record. No quorum is needed: a peer that is down is left out.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import asdict
from functools import partial
from typing import Final, NamedTuple

from roamcast.middleware.errors import Error
from roamcast.middleware.model.settings import SECOND
from roamcast.mss_station.config import schema
from roamcast.mss_station.config.host_updates import was_revoked
from roamcast.mss_station.config.inquiries import Inquiry
from roamcast.mss_station.config.registry import ConfigRegistry
from roamcast.mss_station.errors import NameTaken, SchemaError, StationStarting
from roamcast.mss_station.runtime.commit import CLOSED
from roamcast.mss_station.runtime.engine import Engine
from roamcast.mss_station.system.control import Json
from roamcast.mss_station.system.control_server import Client
from roamcast.transport.identity.toml_files import NAME

Step = Callable[[], None]

REPLY_WITHIN: Final = 10 * SECOND
"""The longest wait for one inquiry. Without an answer to the first, nothing is enrolled; after the write, it stays."""


class _Waiting(NamedTuple):
    client: Client
    until: int
    then: Callable[[list[str]], None]
    """The next step, which gets the ids of the reachable peers that have not answered."""


class EnrolmentRaces:
    """The handler of the request `hosts enrol-many`.

    Args:
        check: Raises Error if the station takes no hosts now.
        enrol: Carries out a request in the open tick, and returns its answer.
        attempt: Runs a step, and answers the client if it raises an error.
    """

    def __init__(
        self,
        registry: ConfigRegistry,
        engine: Engine,
        check: Callable[[], object],
        enrol: Callable[[Json], Json],
        attempt: Callable[[Client, Step], None],
    ) -> None:
        self._registry = registry
        self._engine = engine
        self._check = check
        self._enrol = enrol
        self._attempt = attempt
        self._inquiries = engine.replicator.inquiries
        self._waiting: dict[Inquiry, _Waiting] = {}
        engine.loop.before_poll(self._continue)
        engine.loop.add_deadline(lambda: min((each.until for each in self._waiting.values()), default=None))

    def handle(self, client: Client, request: Json) -> None:
        """Enrol the request's hosts, and answer with the records that have won."""
        self._check()
        names = [str(row["name"]) for row in request["hosts"]]
        unknown = [name for name in names if NAME.fullmatch(name) and self._registry.named(name) is None]
        self._inquire(client, unknown, partial(self._write, client, request))

    def _write(self, client: Client, request: Json, unanswered: list[str]) -> None:
        if self._engine.loop.is_stopping:
            raise StationStarting("no host can be enrolled now: the station is stopping")
        self._check()
        if unanswered:
            raise StationStarting(
                f"no host can be enrolled now: this station is still catching up with {', '.join(unanswered)}, which "
                "may know the name already; try again, and check that link with `mss-station status`"
            )
        answer = self._enrol(request)
        stored: list[bool] = []
        self._engine.after_commit(stored.append)
        self._compare(client, answer, stored)

    def _compare(self, client: Client, answer: Json, stored: list[bool]) -> None:
        """Exchange the answer's records with the peers. `stored` will tell whether their tick was committed."""

        def conclude() -> None:
            if not all(stored):
                raise Error(f"the change could not be stored: {self._engine.committer.reason or 'try again'}")
            hosts = [self._winner(host) for host in answer["hosts"]]
            if hosts == answer["hosts"] or self._engine.loop.is_stopping:
                client.answer({"ok": True, **answer, "hosts": hosts})
            else:  # a third station may still have the losing record, and would store messages for its number
                self._compare(client, answer | {"hosts": hosts}, stored)

        def when_durable(unanswered: list[str]) -> None:
            self._engine.after_commit(after_tick)

        def after_tick(committed: bool) -> None:
            if committed or not all(stored):
                self._attempt(client, conclude)
            else:  # the registry is about to be rolled back
                self._compare(client, answer, stored)

        self._inquire(client, [host["host"]["name"] for host in answer["hosts"]], when_durable)

    def _winner(self, host: Json) -> Json:
        """Return a host's part of the answer with its present record. Raises SchemaError if its key is not valid."""
        name = host["host"]["name"]
        if self._registry.is_revoked(name):
            raise was_revoked(name)
        if (record := self._registry.named(name)) is None:
            raise SchemaError(f"the key of {name!r} was enrolled under another name at the same time; use a new key")
        if record.key != host["host"]["key"]:
            raise NameTaken(
                f"host {name!r} was enrolled with another key at the same time, and is in the host groups of both "
                "requests; `mss-station hosts rekey` gives it a new key"
            )
        return host | {"host": asdict(record)}

    def _inquire(self, client: Client, names: list[str], then: Callable[[list[str]], None]) -> None:
        if names and (reachable := self._reachable()):
            inquiry = self._inquiries.begin(map(schema.host_key, names), reachable)
            self._waiting[inquiry] = _Waiting(client, self._engine.clock.now() + REPLY_WITHIN, then)
        else:
            then([])

    def _reachable(self) -> dict[str, bool]:
        """Return, by peer id, whether an answer can be expected. A stale peer gives none."""
        reachable = {}
        for peer in self._registry.stations():
            report = self._engine.replicator.catch_up.report_of(peer.id)
            reachable[peer.id] = self._engine.is_reachable(peer.slot) and not (report and report.declines)
        return reachable

    def _continue(self) -> None:
        """Run the steps whose inquiries are over, and open a tick for new questions."""
        if self._waiting:
            self._inquiries.set_reachable(self._reachable())
        while self._waiting and (inquiry := next(filter(self._is_over, self._waiting), None)) is not None:
            self._inquiries.end(inquiry)
            client, _, then = self._waiting.pop(inquiry)
            self._attempt(client, partial(then, sorted(inquiry.questions)))
        if self._waiting and self._inquiries.next_deadline() == 0:
            self._engine.open_tick()

    def _is_over(self, inquiry: Inquiry) -> bool:
        engine = self._engine
        cannot_ask = engine.loop.is_stopping or engine.committer.state == CLOSED
        return not inquiry.questions or cannot_ask or engine.clock.now() >= self._waiting[inquiry].until
