"""Enrolments at a running station, while other stations may be enrolling the same names.

The station makes an inquiry (`lan_update.inquiries`). It asks its peers for the names before it writes, so that it does
not enrol a host that exists or is being enrolled. It asks again afterwards, because a peer that was left out may have
written at the same time. So all stations that answer each other report the same record.

A new name needs a `quorum` in both steps: the first lets the station write, and the second lets it report success. The
next quorum then includes a station that has the record. A known name and key need none.

In a group of three or more, a station does not wait for its slowest peer, unless that one is enrolling the same name. A
peer that goes silent is left out after `down-after`, one that runs but acknowledges nothing after 16 s, and one that is
enrolling the same name when its link ends.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Sequence
from dataclasses import asdict, dataclass
from functools import partial

from roamcast.middleware.errors import Error
from roamcast.mss_station.config import schema
from roamcast.mss_station.config.host_updates import was_revoked
from roamcast.mss_station.config.registry import ConfigRegistry
from roamcast.mss_station.errors import (
    NameTaken,
    NotNow,
    OutcomeUnknown,
    SchemaError,
    StationStarting,
    StoppedUnconfirmed,
)
from roamcast.mss_station.requests.quorum import RULE, missing_stations
from roamcast.mss_station.runtime.commit import CLOSED
from roamcast.mss_station.runtime.engine import Engine
from roamcast.mss_station.services.peer_checks import ANSWER_WITHIN, GRACE, NewKeys, PeerChecks
from roamcast.mss_station.system.control import Json
from roamcast.mss_station.system.control_server import Client
from roamcast.transport.identity.toml_files import NAME

Step = Callable[[], None]


@dataclass(slots=True)
class _Enrolment:
    client: Client
    request: Json
    inquiry: NewKeys
    began_at: int
    is_rolled_back: bool = False

    def note_commit(self, committed: bool) -> None:
        self.is_rolled_back = not committed


class EnrolmentRaces:
    """The handler of the request `hosts enrol-many`.

    Args:
        slot: This station's slot.
        check: Raises Error if the station takes no hosts now, or if it is given peers that have not answered.
        enrol: Carries out a request in the open tick, and returns its answer.
        attempt: Runs a step, and answers the client if it raises an error.
    """

    def __init__(
        self,
        slot: int,
        registry: ConfigRegistry,
        engine: Engine,
        checks: PeerChecks,
        check: Callable[[Sequence[str]], object],
        enrol: Callable[[Json], Json],
        attempt: Callable[[Client, Step], None],
    ) -> None:
        self._slot = slot
        self._registry = registry
        self._engine = engine
        self._checks = checks
        self._check = check
        self._enrol = enrol
        self._attempt = attempt
        self._unconfirmed: dict[str, int] = {}
        """The names that no quorum is known to have since this station enrolled them, each with its write's number."""

    def handle(self, client: Client, request: Json) -> None:
        """Enrol the request's hosts, and answer with the records that have won."""
        if not self._is_repeated(request):
            self._check(())
        names = [str(row["name"]) for row in request["hosts"]]
        inquiry = NewKeys(self._engine.replicator, map(schema.host_key, filter(NAME.fullmatch, names)), self._missing)
        enrolment = _Enrolment(client, request, inquiry, self._engine.clock.now())

        def write(unanswered: list[str]) -> None:
            self._run(enrolment, partial(self._write, enrolment, unanswered))

        self._checks.after(inquiry, write, grace=GRACE)

    def _is_repeated(self, request: Json) -> bool:
        records = ((self._registry.named(str(row["name"])), row["key"]) for row in request["hosts"])
        return all(record is not None and record.key == key for record, key in records)

    def _missing(self, heard: Collection[str]) -> list[str]:
        peers = {peer.slot: peer.id for peer in self._registry.stations()}
        return missing_stations(self._slot, peers, self._engine.core.view, heard)

    def _run(self, enrolment: _Enrolment, step: Step) -> None:
        """Run a step. If it answers the client, end the inquiry, for which the rivals wait."""
        engine = self._engine
        try:
            self._attempt(enrolment.client, step)
        finally:
            if not enrolment.client.awaits_answer:
                enrolment.inquiry.end()
                if engine.replicator.catch_up.peers and engine.committer.state != CLOSED:
                    engine.open_tick()

    def _write(self, enrolment: _Enrolment, unanswered: list[str]) -> None:
        engine = self._engine
        if engine.loop.is_stopping:
            raise StationStarting("no host can be enrolled now: the station is stopping")
        if not self._is_repeated(enrolment.request):
            self._check_may_write(enrolment, unanswered)
        # The unconfirmed record of a rival that has crashed must lose, even if its inquiry began after this one.
        with engine.replicator.dated(engine.clock.now() if enrolment.inquiry.has_lost_rival else enrolment.began_at):
            answer = self._enrol(enrolment.request)
        new = [host["host"]["name"] for host in answer["hosts"] if host["new"]]
        self._unconfirmed |= dict.fromkeys(new, engine.replicator.confirmations.writes)
        engine.after_commit(enrolment.note_commit)
        self._compare(enrolment, answer)

    def _check_may_write(self, enrolment: _Enrolment, unanswered: list[str]) -> None:
        self._check(unanswered)
        if self._engine.clock.now() > enrolment.began_at + ANSWER_WITHIN:  # a rival may have stopped waiting for it
            raise StationStarting("no host can be enrolled now: this station is too slow; use another station")
        if missing := self._missing(enrolment.inquiry.heard()):
            raise NotNow(
                f"no host can be enrolled now: {RULE}; missing: {', '.join(missing)}; try again later, or at another "
                "station"
            )

    def _check_confirmed(self, names: Sequence[str], heard: Collection[str]) -> None:
        """Raise OutcomeUnknown unless a quorum has the records that this station has written for `names`.

        Suppose that s2 hears from s1 that a name is free, and is cut off just after its write. s1 may then give out the
        name too, so s2 must report success neither now nor for a repetition.
        """
        replicator = self._engine.replicator
        if writes := [self._unconfirmed[name] for name in names if name in self._unconfirmed]:
            has = partial(replicator.confirmations.has, upto=max(writes), entries=replicator.entries.values())
            holders = [id for id in replicator.catch_up.peers if id in heard or has(id, inherited=False)]
            if missing := self._missing(holders):
                raise (StoppedUnconfirmed if self._engine.loop.is_stopping else OutcomeUnknown)(
                    f"the enrolment is not confirmed, and may still be undone: {RULE}; missing: {', '.join(missing)}; "
                    "try again with the same key, later or at another station"
                )
        for name in names:
            self._unconfirmed.pop(name, None)

    def _compare(self, enrolment: _Enrolment, answer: Json) -> None:
        """Exchange the answer's records with the peers, and answer the client."""
        engine = self._engine

        def conclude(heard: Collection[str]) -> None:
            if enrolment.is_rolled_back:
                for host in answer["hosts"]:
                    if host["new"]:
                        self._unconfirmed.pop(host["host"]["name"], None)
                raise Error(f"the change could not be stored: {engine.committer.reason or 'try again'}")
            hosts = [self._winner(host) for host in answer["hosts"]]
            if hosts == answer["hosts"] or engine.loop.is_stopping:
                self._check_confirmed([host["host"]["name"] for host in hosts], heard)
                enrolment.client.answer({"ok": True, **answer, "hosts": hosts})
            else:  # a third station may still have the losing record, and would store messages for its number
                self._compare(enrolment, answer | {"hosts": hosts})

        def after_tick(heard: Collection[str], committed: bool) -> None:
            if committed or enrolment.is_rolled_back:
                self._run(enrolment, partial(conclude, heard))
            else:  # the registry is about to be rolled back
                self._compare(enrolment, answer)

        enrolment.inquiry.written()
        self._checks.after(
            enrolment.inquiry, lambda unanswered: engine.after_commit(partial(after_tick, enrolment.inquiry.heard()))
        )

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
