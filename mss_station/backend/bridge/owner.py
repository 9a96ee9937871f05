"""The work of the active bridge: move messages between its agent and the tables until its session ends."""

from __future__ import annotations

import logging
import select
import time
from contextlib import ExitStack, closing, suppress
from typing import Final

from roamcast.mh_agent import AgentClosed, AgentEnded, AgentSettings, StateError, Status
from roamcast.mh_agent.transactional import TransactionalAgent
from roamcast.mss_station.backend.bridge import inbox
from roamcast.mss_station.backend.bridge.database import Connection, Unusable
from roamcast.mss_station.backend.bridge.outbox import Outbox
from roamcast.mss_station.backend.bridge.progress import Options, Progress
from roamcast.mss_station.backend.bridge.session import DatabaseSession, SessionOver
from roamcast.mss_station.backend.bridge.subscriptions import Subscriptions
from roamcast.mss_station.system.loop import Wakeup
from roamcast.transport.plain_text import printable

BATCH: Final = 500
POLL_S: Final = 0.05
"""The longest pause between two statements. They also show the server that the owner is alive."""
REVIEW_S: Final = 5.0
PING_S: Final = 5.0
"""A backend has no battery to spare, and notices a silent station by its pings."""
ANOTHER_STATE: Final = (
    "the host {name!r} has attached with another state than the one in the schema {schema}; check the database and "
    "--schema, or start once with --take-over to replace the other state, whose agent then ends"
)

_log = logging.getLogger("roamcast.bridge")


def serve(connection: Connection, options: Options, progress: Progress) -> None:
    """Run as the owner until `progress.stop` is set. Raises SessionOver, Unusable."""
    with ExitStack() as stack:
        wakeup = stack.enter_context(closing(Wakeup()))
        session = DatabaseSession(connection, options.database, wakeup.set)
        # A state that has attached can replace another only as the new incarnation that follows its own rollback. The
        # agent allows that anyway, but forgets the reason if this session ends before the new incarnation's first.
        [(has_attached,)] = session.run("SELECT has_attached FROM roamcast.bridge")
        try:
            agent = TransactionalAgent(
                options.file,
                state=session,
                acknowledge="manual",
                settings=AgentSettings(may_take_over=options.take_over or has_attached),
                ping_idle=PING_S,
                suspended=True,
            )
            stack.callback(_close, agent)
            with agent.reader():
                Owner(session, agent, options, progress).run(wakeup)
        except (AgentClosed, StateError) as error:
            if session.failure is None or not isinstance(error, AgentClosed):
                raise Unusable(f"the agent in the schema {options.database.schema} cannot go on: {error}") from None
            raise SessionOver(session.failure) from None


def _close(agent: TransactionalAgent) -> None:
    with suppress(AgentClosed, SessionOver):  # the next owner continues from the last commit
        agent.close(0, acknowledge=False)


class Owner:
    """The loop of one session. Each turn runs under the agent's lock, and ends with a commit."""

    def __init__(
        self, session: DatabaseSession, agent: TransactionalAgent, options: Options, progress: Progress
    ) -> None:
        self._session = session
        self._agent = agent
        self._options = options
        self._progress = progress
        self._may_rejoin = options.take_over
        self._poll_at = self._review_at = 0.0
        with agent.lock, session.guard():
            self._outbox = Outbox(session, agent, progress.outcomes)
            self._subscriptions = Subscriptions(session, agent, options.subscribe)

    def run(self, wakeup: Wakeup) -> None:
        """Take turns, and sleep until the agent or the database has something new."""
        agent, session = self._agent, self._session
        agent.watchers.append(wakeup.set)
        agent.resume()
        poller = select.poll()
        for descriptor in (wakeup.descriptor, session.descriptor):
            poller.register(descriptor, select.POLLIN)
        has_more = True
        while not self._progress.stop.is_set():
            pause_s = 0 if has_more else max(0.0, self._poll_at - time.monotonic())
            if wakeup.descriptor in dict(poller.poll(pause_s * 1_000)):
                wakeup.clear()
            with agent.lock, session.guard():
                session.read_notifications()
                has_more = self._turn()
                session.sync()

    def _turn(self) -> bool:
        """Do the work that is due, and return whether there is more."""
        now = self._progress.turned_at = time.monotonic()
        if now >= self._poll_at:
            self._poll_at = now + POLL_S
            self._session.run("SELECT 1")
            self._session.is_notified = True
        if now >= self._review_at:
            self._review_at = now + REVIEW_S
            self._outbox.review()
        has_more = self._receive()
        self._outbox.settle()
        # Only a station can tell whether the state is a restored backup, so nothing is queued without one.
        if (status := self._agent.status)["state"] == "open":
            if self._session.is_notified:
                has_more |= self._outbox.send()
            self._subscriptions.request()
        self._report(status)
        return has_more

    def _receive(self) -> bool:
        try:
            events = self._agent.receive_many(BATCH, timeout=0)
        except AgentEnded as end:
            self._ended(str(end))
            return True
        if events:
            self._progress.received += inbox.insert(self._session, self._agent.name, events)
            self._subscriptions.observe(events)
            events[-1].ack()
        return len(events) == BATCH

    def _ended(self, reason: str) -> None:
        code, name = reason.partition(":")[0], self._agent.name
        if code == "replaced" and self._may_rejoin and not self._progress.has_attached:
            self._may_rejoin = False
            self._outbox.doubt_inherited()  # the copy that replaced this state may be a restore of the same backup
            self._agent.rejoin()
        elif code in ("replaced", "taken"):
            raise Unusable(ANOTHER_STATE.format(name=name, schema=self._options.database.schema))
        else:
            raise Unusable(f"the membership of the host {name!r} has ended ({printable(reason)}); enrol a new host")

    def _report(self, status: Status) -> None:
        progress, missing = self._progress, self._subscriptions.missing
        is_attached = status["state"] == "open"
        if is_attached and not progress.is_attached:
            _log.info("attached: at the station %s", status["station"])
            self._session.run("UPDATE roamcast.bridge SET has_attached = true WHERE NOT has_attached")
        progress.is_attached = is_attached
        progress.has_attached |= is_attached
        progress.subscriptions_missing = len(missing)
        if not is_attached:
            progress.problem = printable(f"not attached: {status['problem'] or 'connecting to a station'}")
        else:
            progress.problem = f"not subscribed to {', '.join(missing)}" if missing else None
