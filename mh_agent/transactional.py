"""An agent whose state shares transactions with the application's own records. The PostgreSQL bridge is built on it.

The store's `append` adds to an open transaction, and its `sync` commits. The agent calls the store only under its lock,
so whatever the application writes under that lock commits together with the agent's next records: a message with its
acknowledgement, or a row's key with its queued message. No step then needs to be repeated after a crash.

This module is not part of the public interface.
"""

from __future__ import annotations

import itertools
import threading
from collections.abc import Callable, Iterator, Sequence
from typing import NamedTuple

from roamcast.mh_agent import clock
from roamcast.mh_agent.agent import Agent
from roamcast.mh_agent.delivery.content import Headers, checked_key, payload_of
from roamcast.mh_agent.options import topic_kind
from roamcast.mh_agent.receipt import Receipt
from roamcast.middleware.mobile_host.backlog import BacklogMark
from roamcast.middleware.mobile_host.core import AgentCore
from roamcast.middleware.mobile_host.errors import BadAddressee, MessageTooLarge
from roamcast.middleware.mobile_host.lifetimes import Instant, Lifetime
from roamcast.middleware.mobile_host.settings import ttl_of
from roamcast.middleware.mobile_host.state import Stations
from roamcast.middleware.model.rows import Kind
from roamcast.middleware.model.settings import SECOND
from roamcast.transport.identity.credential import StationAddress
from roamcast.transport.wire.properties import MessageKey


class Outgoing(NamedTuple):
    """A message of a batch. `ttl` is in microseconds, and is the deadline of a live message."""

    to: str | None
    kind: Kind
    ttl: int | None
    payload: bytes


def payload(body: bytes, headers: Headers | None, in_reply_to: MessageKey | None) -> bytes:
    """Return the content of a message, which is the same for all recipients. Raises BadHeaders, ValueError."""
    return payload_of(body, headers, in_reply_to and checked_key(in_reply_to))


def outgoing(content: bytes, host: str | None, topic: str | None, retain: bool, ttl_s: float | None) -> Outgoing:
    """Return a message for a topic, else for a host, else for every host. Raises ValueError."""
    ttl = None if ttl_s is None else ttl_of(ttl_s)
    if topic is not None or retain:
        return Outgoing(topic, topic_kind(retain), ttl, content)
    return Outgoing(host, Kind.BROADCAST if host is None else Kind.MAIL, ttl, content)


class TransactionalAgent(Agent):
    """An `Agent` with the calls that shared transactions need."""

    @property
    def lock(self) -> threading.RLock:
        """The lock under which the agent calls its store."""
        return self._driver.lock

    def on_rollback(self, callback: Callable[[], None]) -> None:
        """Call `callback` when a later copy of the state turns out to have sent messages, as before a restore.

        It runs under the lock, before the new incarnation is saved, and must neither raise nor call the agent.
        """
        self._driver.on_rollback = callback

    def save_stations(self, listed: Sequence[StationAddress]) -> None:
        """Save the credential's stations during a session, unless the state has a list.

        The agent saves a station's list only if it differs from the credential's. The store's exceptions propagate.
        """
        with self.lock:
            if not self._driver.state.has_stations:
                stations = tuple((each.id, each.slot, each.endpoint, each.key.encode()) for each in listed)
                self._driver.state.save((Stations(stations),))

    def compact(self) -> None:
        """Rewrite the state without the messages that stations have confirmed. The store's exceptions propagate."""
        with self.lock:
            self._driver.tick(AgentCore.save_lazy_facts)
            self._driver.state.compact()

    def queued_numbers(self) -> set[int]:
        """Return the sequence numbers of the messages in the outbox."""
        with self.lock:
            return set(self._driver.core.session.outbox.entries)

    def last_key(self) -> MessageKey:
        """Return the key of the present incarnation's last message. Its number is 0 if there is none."""
        with self.lock:
            session = self._driver.core.session
            return self.name, session.outcomes.incarnation32, session.outbox.highest

    def backlog_condition(self) -> Callable[[], bool]:
        """Return a test for whether all that now waits at the station is acknowledged. Call it under the lock.

        It can become true only through the answer to a later PING, such as that of `ask_for_backlog`.
        """
        with self.lock:
            core = self._driver.core
            mark = BacklogMark(core.session)
        return lambda: mark.update() and mark.is_acknowledged and not core.parking.undelivered

    def ask_for_backlog(self) -> None:
        """Ask the station where the backlog ends, unless a PING is outstanding."""
        self._driver.tick(AgentCore.probe)

    def queued(self) -> tuple[int, int]:
        """Return the number of messages in the outbox, and their bytes."""
        with self.lock:
            entries = self._driver.core.session.outbox.entries
            return len(entries), sum([len(entry.body) for entry in entries.values()])

    def queue(self, messages: Sequence[Outgoing], record: Callable[[list[Receipt]], None]) -> None:
        """Queue different messages with one record and one sync. The outbox must have room for all of them.

        Args:
            messages: The messages, in order.
            record: Called with one receipt per message before anything is saved or sent. An invalid message has a
                `refused` receipt without a key. If this raises, the store must refuse all further writes.

        Raises:
            Error: As for `broadcast`. The agent must then be closed.
        """

        def submit(core: AgentCore) -> None:
            runs = (list(run) for _, run in itertools.groupby(messages, lambda message: message[:3]))
            start = self._driver.instant()
            record([receipt for run in runs for receipt in self._submit_run(core, run, start)])

        with self.lock:
            self._driver.tick(submit, submits=True)
            self._driver.send_held()

    def now(self) -> int:
        """Return the time of the agent's monotonic clock, in microseconds."""
        return clock.now()

    def send_live(self, message: Outgoing, since: int) -> Receipt:
        """Send a live message, whose deadline counts from `since`, a result of `now`.

        An invalid message has a `refused` receipt. Raises AgentClosed, AgentEnded.
        """
        to, kind, deadline, content = message
        try:
            return self._runtime.sender.send_live(content, to, kind, (deadline or 0) / SECOND, since)
        except (BadAddressee, MessageTooLarge, ValueError) as error:
            return Receipt(state="refused", reason=str(error))

    def _submit_run(self, core: AgentCore, run: Sequence[Outgoing], start: Instant) -> Iterator[Receipt]:
        """Queue messages that differ only in their payloads. Their lifetime runs from `start`."""
        to, kind, ttl, _ = run[0]
        lifetime = None if ttl is None else Lifetime(ttl, start)
        try:
            numbers = core.submit_many([message.payload for message in run], to, kind, lifetime)
        except (BadAddressee, MessageTooLarge) as error:
            if len(run) == 1:
                yield Receipt(state="refused", reason=str(error))
            else:
                for message in run:
                    yield from self._submit_run(core, [message], start)
        else:
            yield from self._runtime.sender.new_receipts(numbers)
