"""The work of the active bridge: move messages between its agent and the tables until its session ends."""

from __future__ import annotations

import logging
import select
import time
from collections.abc import Container
from contextlib import ExitStack, closing, suppress
from typing import Final

from roamcast.mh_agent import (
    AgentClosed,
    AgentEnded,
    AgentSettings,
    Discontinuity,
    Event,
    StateError,
    StateLost,
    Status,
)
from roamcast.mh_agent.transactional import TransactionalAgent
from roamcast.mss_station.backend.bridge import inbox, schema
from roamcast.mss_station.backend.bridge.capacity import Capacity
from roamcast.mss_station.backend.bridge.database import Connection, Unusable
from roamcast.mss_station.backend.bridge.group_check import UNKNOWN_SESSION
from roamcast.mss_station.backend.bridge.live import LiveRows
from roamcast.mss_station.backend.bridge.outbox import Outbox
from roamcast.mss_station.backend.bridge.outcomes import Outcomes, is_report
from roamcast.mss_station.backend.bridge.polling import Polling
from roamcast.mss_station.backend.bridge.progress import Options, Progress
from roamcast.mss_station.backend.bridge.session import DatabaseSession, SessionOver
from roamcast.mss_station.backend.bridge.step_down import OwnerSide
from roamcast.mss_station.backend.bridge.subscriptions import Subscriptions
from roamcast.mss_station.backend.bridge.usage import Usage
from roamcast.mss_station.system.loop import Wakeup
from roamcast.transport.plain_text import printable

BATCH: Final = 500
CHECK_S: Final = 0.5
REVIEW_S: Final = 5.0
PING_S: Final = 5.0
"""A backend has no battery to spare, and notices a silent station by its pings."""
ANOTHER_STATE: Final = (
    "the host {name!r} has attached with another state than the one in the schema {schema}; check the database and "
    "--schema, or start once with --take-over to replace the other state, whose agent then ends"
)

_log = logging.getLogger("roamcast.bridge")


def serve(connection: Connection, options: Options, progress: Progress) -> None:
    """Run as the owner until `progress.stop` is set or a standby takes over. Raises SessionOver, Unusable."""
    with ExitStack() as stack:
        wakeup = stack.enter_context(closing(Wakeup()))
        session = DatabaseSession(connection, options.database, wakeup.set)
        # After a rollback of its state, the agent starts a new incarnation, which may replace the old one. The agent
        # forgets that permission if this database session ends before the new incarnation has attached. So any state
        # that has attached before gets the permission. It has no other occasion to replace a state.
        [(has_attached,)] = session.run("SELECT has_attached FROM roamcast.bridge")
        # A restore of the rows alone can bring back a version that admits earlier bridges.
        session.run(f"UPDATE roamcast.bridge SET version = {schema.VERSION} WHERE version < {schema.VERSION}")
        try:
            agent = TransactionalAgent(
                options.file,
                state=session,
                settings=AgentSettings(may_take_over=options.take_over or has_attached),
                ping_idle=PING_S,
                suspended=True,
            )
            stack.callback(_close, agent)
            Owner(session, agent, options, progress).run(wakeup)
        except (AgentClosed, StateError) as error:
            if session.failure is None or not isinstance(error, AgentClosed):
                raise Unusable(f"the agent in the schema {options.database.schema} cannot go on: {error}") from None
            raise SessionOver(session.failure) from None


def _close(agent: TransactionalAgent) -> None:
    with suppress(AgentClosed, SessionOver):  # the next owner continues from the last commit
        agent.close(0)


class Owner:
    """The loop of one session. Each iteration runs under the agent's lock, and ends with a commit.

    Most polls find no row. An iteration follows such a poll only if the agent has news, or other work is due.
    """

    def __init__(
        self, session: DatabaseSession, agent: TransactionalAgent, options: Options, progress: Progress
    ) -> None:
        self._session = session
        self._agent = agent
        self._options = options
        self._progress = progress
        self._may_rejoin = options.take_over
        self._review_at = self._check_at = 0.0
        self._capacity = Capacity(session, options, progress)
        self._added: dict[str, Usage] = {}
        """The inbox rows of the current iteration, by sender."""
        self._step_down = OwnerSide(session.run, options)
        self._must_step_down = self._supports_long_poll = False
        self._has_unread = False
        """Whether the agent has events that the last iteration has left, as for a full inbox."""
        self._left: list[Event] = []
        """The events behind large reports, which the last iteration has taken from the agent and not handled."""
        self._has_logged_refusal = False
        self._maybe_erased = agent.queued_numbers()
        """The numbers of the messages that the agent had queued when the SQL function `erase` last ran. A new session
        assumes that it has just run."""
        with agent.lock, session.guard():
            self._outcomes = Outcomes(session, agent, progress.outcomes)
            self._outbox = Outbox(session, agent, self._outcomes, progress.finished)
            self._live = LiveRows(session, agent, progress.live_results)
            self._subscriptions = Subscriptions(session, agent, options.subscribe)
        self._poller = select.poll()
        self._polling = Polling(session, self._outbox, self._live, self._poller)

    def run(self, wakeup: Wakeup) -> None:
        """Iterate, and sleep in between until the agent or the database has something new."""
        agent, session = self._agent, self._session
        agent.watchers.append(wakeup.set)
        agent.resume()
        for descriptor in (wakeup.descriptor, session.descriptor):
            self._poller.register(descriptor, select.POLLIN)
        has_more = True
        with closing(self._polling):
            while not self._progress.stop.is_set() and not self._must_step_down:
                pause_s = 0 if has_more else max(0.0, self._polling.due_at - time.monotonic())
                if wakeup.descriptor in (ready := dict(self._poller.poll(pause_s * 1_000))):
                    wakeup.clear()
                with agent.lock:
                    has_more = self._step(ready, has_news=has_more or wakeup.descriptor in ready)
        with agent.lock, session.guard():
            self._outbox.record_receipts()
            session.sync()

    def _step(self, ready: Container[int | None], has_news: bool) -> bool:
        """Poll, and iterate unless there is nothing to do. Return whether to step again at once."""
        session = self._session
        if session.descriptor in ready:
            session.read_notifications()
        now = self._progress.alive_at = time.monotonic()
        has_rows = self._polling.finds_rows(now, ready, may_wait=self._supports_long_poll and not self._has_unread)
        has_more = False
        if has_rows or has_news or self._has_unread or now >= min(self._check_at, self._outbox.record_at):
            with session.guard():
                has_more = self._iterate(now)
                session.sync()
            if self._options.share is not None:
                self._progress.arrivals.add(self._added)
            self._added = {}
        return has_more or session.is_notified

    def _iterate(self, now: float) -> bool:
        """Do the work that is due, and return whether there is more."""
        if now >= self._review_at:
            self._review_at = now + REVIEW_S
            self._outbox.review()
            self._outcomes.review()
            if self._progress.is_attached:
                self._outbox.record_origin()  # VACUUM FULL begins a new origin
            has_index = self._outbox.find_bulk_index()
            self._progress.lacks_bulk_index = not has_index
            self._supports_long_poll = self._live.check_rights() and has_index
        has_more = self._receive()
        self._outbox.record_due_receipts()
        status = self._agent.status
        self._has_unread = bool(status["in_hand"] or self._left)
        has_more |= self._live.send(status["state"] == "open")
        # Only a station can tell whether the state is a restored backup, so nothing is queued without one.
        if status["state"] == "open":
            has_more |= self._outbox.send()
            self._subscriptions.request(may_repeat=not self._progress.is_paused)  # the answers wait unread
        has_more |= self._outcomes.work(status["state"] == "open", self._outbox.review)
        self._report(status)
        if now >= self._check_at:
            self._check_at = now + CHECK_S
            self._forget_erased()
            self._must_step_down = self._step_down.must_step_down(self._progress.is_attached)
        return has_more

    def _forget_erased(self) -> None:
        """Rewrite the state after an erasure, and again when the messages that were then on their way have left it."""
        queued = self._agent.queued_numbers()
        if self._session.has_erased or (self._maybe_erased and self._maybe_erased.isdisjoint(queued)):
            self._maybe_erased = queued if self._session.has_erased else set()
            self._session.has_erased = False
            self._agent.compact()

    def _receive(self) -> bool:
        room = self._capacity.room(BATCH)
        if not room and self._agent.status["state"] != "ended":  # the reason for an end follows the unread events
            return False
        try:
            taken = self._left or self._agent.receive_many(room or BATCH, timeout=0)
        except AgentEnded as end:
            self._ended(str(end))
            return True
        has_more = bool(self._left) or len(taken) == room
        count = self._outcomes.observe(taken[: room or BATCH])
        events, self._left = taken[:count], taken[count:]
        if events:
            self._added = inbox.insert(
                self._session, self._agent.name, [each for each in events if not is_report(each)]
            )
            self._capacity.use(self._added)
            self._polling.received_at = time.monotonic()
            self._progress.received += sum(usage.rows for usage in self._added.values())
            kinds = list(map(type, events))
            self._progress.rollbacks += kinds.count(StateLost)
            self._progress.discontinuities += kinds.count(Discontinuity)
            self._subscriptions.observe(events)
            self._agent.ack(events)
        return has_more or bool(self._left)

    def _ended(self, reason: str) -> None:
        code, name = reason.partition(":")[0], self._agent.name
        if code == "replaced" and self._may_rejoin and not self._progress.has_attached:
            self._may_rejoin = False
            self._outbox.mark_restored_unknown(
                keep_newer=False
            )  # the copy that replaced this state may descend from it
            self._agent.rejoin()
        elif code in ("replaced", "taken"):
            raise Unusable(ANOTHER_STATE.format(name=name, schema=self._options.database.schema))
        else:
            if code != "version":  # the reports can still come after an upgrade
                self._outbox.review()
                self._outcomes.give_up()
                self._session.sync()
            raise Unusable(f"the membership of the host {name!r} has ended ({printable(reason)}); enrol a new host")

    def _report(self, status: Status) -> None:
        progress, missing = self._progress, self._subscriptions.missing
        is_attached = status["state"] == "open"
        if is_attached and not progress.is_attached:
            _log.info("attached: at the station %s", status["station"])
            self._session.run("UPDATE roamcast.bridge SET has_attached = true WHERE NOT has_attached")
            self._agent.save_stations(self._options.credential.stations)  # their keys identify the group
            self._outbox.record_origin()
        progress.is_attached = is_attached
        progress.has_attached |= is_attached
        progress.subscriptions_missing = len(missing)
        if not is_attached:
            progress.problem = printable(f"not attached: {status['problem'] or 'connecting to a station'}")
            self._log_refusal(status["problem"] or "", status["lapsed"])
        else:
            progress.problem = f"not subscribed to {', '.join(missing)}" if missing else None
            self._has_logged_refusal = False

    def _log_refusal(self, problem: str, is_lapsed: bool) -> None:
        """Report once that a station wants a login, or does not know the last session. Both can change."""
        if is_lapsed and not self._has_logged_refusal:
            self._has_logged_refusal = True
            _log.error("login_missing: the bridge cannot attach; add its host to the stations' settings/login-exempt")
        if problem.startswith(("refused: bad-claim", "refused: bad-last")) and not self._has_logged_refusal:
            self._has_logged_refusal = True
            schema = self._options.database.schema
            _log.error("session_unknown: %s", UNKNOWN_SESSION.format(schema=schema, problem=printable(problem)))
