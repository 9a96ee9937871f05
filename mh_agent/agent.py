"""The agent's interface for synchronous code. See docs/applications/messaging.md."""

from __future__ import annotations

import contextlib
import functools
import math
import os
import sys
import threading
import time
from collections.abc import Callable, Generator, Iterable, Iterator, Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Self, cast

from roamcast.mh_agent import clock
from roamcast.mh_agent.delivery.acknowledgements import Request
from roamcast.mh_agent.delivery.active_drains import DrainProgress
from roamcast.mh_agent.delivery.content import Body, Headers, key_to_answer, payload_of, payloads_of
from roamcast.mh_agent.delivery.readers import current_caller
from roamcast.mh_agent.delivery.sending import is_live
from roamcast.mh_agent.delivery.signal_handlers import in_signal_handler
from roamcast.mh_agent.drain import Drain
from roamcast.mh_agent.driver import POLL_S, finite
from roamcast.mh_agent.errors import AgentClosed
from roamcast.mh_agent.events import Event, Message
from roamcast.mh_agent.life_cycle import LEAVE_UNCONFIRMED
from roamcast.mh_agent.network.route_options import Via, route_options_of
from roamcast.mh_agent.options import (
    BESIDE,
    Acknowledge,
    Renew,
    State,
    Sync,
    blocking_renew,
    broadcast_kind,
    check_acknowledge,
    check_limit,
    check_no_secret,
    check_sync,
    event_list,
    locate_state,
    settings_with,
    topic_kind,
)
from roamcast.mh_agent.receipt import Receipt
from roamcast.mh_agent.runtime import Runtime
from roamcast.mh_agent.status import Status
from roamcast.mh_agent.subscription_query import SubscriptionQuery
from roamcast.middleware.mobile_host.errors import AgentEnded
from roamcast.middleware.mobile_host.settings import AgentSettings
from roamcast.middleware.model.rows import Kind
from roamcast.middleware.model.settings import SECOND
from roamcast.transport.identity.credential import CredentialSource, SecretKey, load_credential, load_pass
from roamcast.transport.real_threads import check_real_threads
from roamcast.transport.wire.properties import MessageKey

if TYPE_CHECKING:
    from ssl import SSLContext


class Agent:
    """The connection of one mobile host to its group of stations.

    An agent queues outgoing messages on disk, reconnects by itself in a background thread, and delivers incoming events
    in causal order. Creating one does not wait for the network. All methods are thread-safe.

    As a context manager it calls `close` on exit. Iterating over it yields events until it is closed or the host has
    left. Call `event.ack()` when an event is done; one that is not acknowledged comes again in the next run.

    The agent logs to `roamcast.mh_agent.agent`, and its journal to `roamcast.transport.witness`. Its errors never quote
    a credential or a key, so they are safe to log.

    Args:
        file: The credential that `mss-station hosts enrol` wrote: its path, or its content (which requires `state`).
        state: The path of the state file, or a `StateStore`. The default is the credential's path with the suffix
            `.state`. None keeps no state: the host is ephemeral, and expires a minute after its connection ends.
        acknowledge: Whether a `reader` block acknowledges its events (`"auto"`), or leaves that to `event.ack()`
            (`"manual"`). Outside a block, only `ack` acknowledges.
        on_status: Called with `status` when its `state`, `station`, `waiting`, `problem`, `key_refused`, `lapsed`,
            `sign_in_required`, `epoch` or `incarnation` changes. The calls run in order in a thread of their own, and
            may block and use any method of the agent. Their exceptions are logged. The first call can come before
            `Agent(...)` has returned.
        settings: Limits and timers.
        journal: A folder in which to record sent and received messages for the audit.
        ping_idle: Seconds between pings on an idle connection, from 1 to 86,400. Overrides `settings`.
        sync: `"always"` syncs a message to the state before the sending call returns. With `"deferred"` the call only
            writes it, and the agent syncs in the background before it sends anything. Until then the message survives
            the end of the process, but not a loss of power.
        secret_key: The secret key from `generate_keys`, for a credential that was issued for its public key. The key
            can then stay in a keystore: the agent writes it nowhere, and the credential need not be private.
        suspended: Open the state without using the network, until `resume` or `drain`.
        via: `"direct"` connects to stations by TCP, and `"relay"` by a WebSocket through a relay. `"auto"` tries TCP
            first, and each relay a second later; the one that works goes first until `network_changed`.
        relays: The URLs of relays, such as `wss://example.org/roamcast`. They replace those in the credential.
        proxy: The URL of an HTTP proxy through which to reach relays. True takes it from `HTTPS_PROXY` and
            `NO_PROXY`, or from the system's settings; False uses none. The proxy must support CONNECT, and its URL may
            hold a login, as in `http://user:password@proxy:3128`. In the environment, an address without a scheme means
            `http://`, and a SOCKS proxy is used only if the package `python-socks` is installed.
        ssl: The TLS context for `wss` relays and an `https://` proxy, for example with a private authority.
        renew: For a login that expires: a function without arguments that returns a new credential, as the method
            `renew` takes it. The agent calls it in a thread of its own at half of the login's lifetime and when the
            host has lapsed, but never while suspended. A failed call is repeated after a growing pause. Raise
            `SignInRequired` if the user must sign in again. The first call can come before `Agent(...)` has returned.

    Attributes:
        name (str): The host's name.

    Raises:
        KeyFileError: The credential is missing, invalid, or accessible to other users.
        StateError: The state is damaged, or in use by another agent.
        StateWriteError: The state cannot be written.
        OSError: The state file or the journal folder cannot be opened.
        LocalProtocolError: gevent or eventlet has replaced the threads of this process.
        TypeError: An argument has the wrong type.
        ValueError: `acknowledge`, `ping_idle`, `sync`, `via`, `relays` or `proxy` is invalid.
    """

    def __init__(
        self,
        file: CredentialSource,
        *,
        state: State = BESIDE,
        acknowledge: Acknowledge = "auto",
        on_status: Callable[[Status], object] | None = None,
        settings: AgentSettings | None = None,
        journal: str | os.PathLike[str] | None = None,
        ping_idle: float | None = None,
        sync: Sync = "always",
        secret_key: SecretKey | None = None,
        suspended: bool = False,
        via: Via = "auto",
        relays: Sequence[str] | None = None,
        proxy: str | bool = True,
        ssl: SSLContext | None = None,
        renew: Renew | None = None,
    ) -> None:
        check_acknowledge(acknowledge)
        check_sync(sync)
        fetch = blocking_renew(renew)
        check_real_threads("the agent")
        settings = settings_with(settings, ping_idle)
        credential, path = load_credential(file, secret_key)
        check_no_secret("state", state, credential.keys.secret)
        check_no_secret("journal", journal, credential.keys.secret)
        route_options = route_options_of(via, relays, proxy, ssl, credential.relays)
        folder = None if journal is None else Path(journal).absolute()
        auto, deferred = acknowledge == "auto", sync == "deferred"
        self.name = credential.name
        self._runtime = Runtime(
            credential,
            locate_state(state, path),
            settings,
            folder,
            auto=auto,
            deferred=deferred,
            route_options=route_options,
            renew=fetch,
        )
        self._driver = self._runtime.driver
        self._runtime.start(on_status, suspended)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, kind: type[BaseException] | None, *_: object) -> None:
        if kind is None:
            self.close()
            return
        self._runtime.receiver.closing = True  # nothing is acknowledged for a caller that finds the agent closing
        if kind is KeyboardInterrupt:
            with contextlib.suppress(KeyboardInterrupt):  # a second one ends the wait; the first one propagates
                self.close()
        else:
            self.close()

    def __iter__(self) -> Iterator[Event]:
        # Not `self`: `yield from` calls `close` on its iterator when the consumer fails, which would close the agent.
        return iter(self.__next__, None)

    def __next__(self) -> Event:
        try:
            return cast(Event, self.receive())
        except AgentClosed, AgentEnded:
            if self.ended_well:
                raise StopIteration from None
            raise

    # ---- sending ----

    def broadcast(
        self,
        body: Body,
        topic: str | None = None,
        retain: bool = False,
        deadline: float | None = None,
        *,
        headers: Headers | None = None,
        ttl: float | None = None,
        idempotency_key: str | None = None,
    ) -> Receipt:
        """Send a message to every host, or to the subscribers of a topic.

        A durable message is synced to the agent's state before this returns, and is sent once a station is reachable.
        If the call raises an error, the message is not sent. If Ctrl-C interrupts it, the message may have been queued;
        calls in other threads are not affected.

        Threads or tasks that send at the same time share one write and one sync. If that write fails, all their calls
        fail, whereas an invalid message or a full outbox fails only its own call.

        Args:
            body: Bytes, or text to send as UTF-8. The limit is 256 KiB, or the group's `message-bytes-max` if that is
                lower; for a live message it is 64 KiB.
            topic: The topic to publish on. None sends to every host, including this one.
            retain: Keep the message as the topic's retained message, which later subscribers receive. An empty body
                clears it. Requires `topic`, and excludes `deadline`.
            deadline: Seconds, up to 86,400. Makes this a live message, which is sent now or dropped. It is also
                dropped if it is held up for longer than this on its way; the links' normal delay does not count. From
                the station on, the group's `live-delta` caps the deadline.
            headers: Up to 64 names with their values, all of them text, 8 KiB together. They count towards the limit of
                `body`.
            ttl: Seconds from this call, after which the durable message is no longer given to an application. If it
                has not been sent by then, its receipt becomes `expired`.
            idempotency_key: Text of 1 to 1,024 bytes, which is saved together with the durable message. A later call
                with this key queues nothing, even with another body or in another run. It returns this message's
                receipt, marked `repeated`. `AgentSettings.idempotency_keys` limits how many keys are remembered.

        Returns:
            A receipt, which the agent updates as it learns the outcome.

        Raises:
            OutboxFull: Too many messages are waiting for a station.
            MessageTooLarge: The body exceeds the limit.
            BadHeaders: The headers are invalid or exceed a limit.
            BadAddressee: The topic's name is invalid, or `retain` was set without a topic.
            StateWriteError: The state could not be written.
            AgentEnded: The host's membership has ended.
            AgentClosed: The agent is closed.
            TypeError: An argument has the wrong type.
            ValueError: `deadline`, `ttl` or `idempotency_key` is out of range, or `deadline` was combined with
                `retain`, `ttl` or `idempotency_key`.
        """
        return self._submit(
            payload_of(body, headers), topic, broadcast_kind(topic, retain), deadline, ttl, idempotency_key
        )

    def publish(
        self,
        topic: str,
        body: Body,
        *,
        retain: bool = False,
        deadline: float | None = None,
        headers: Headers | None = None,
        ttl: float | None = None,
        idempotency_key: str | None = None,
    ) -> Receipt:
        """Send a message to the subscribers of a topic. This is `broadcast` with a `topic`.

        Args:
            topic: The topic's name.
            body: As for `broadcast`.
            retain: As for `broadcast`.
            deadline: Seconds. Makes this a live message, as for `broadcast`.
            headers: As for `broadcast`.
            ttl: Seconds after which it is not delivered, as for `broadcast`.
            idempotency_key: Makes the call safe to repeat, as for `broadcast`.

        Returns:
            A receipt, which the agent updates as it learns the outcome.

        Raises:
            Error: As for `broadcast`.
        """
        return self._submit(payload_of(body, headers), topic, topic_kind(retain), deadline, ttl, idempotency_key)

    def broadcast_many(
        self,
        bodies: Iterable[Body],
        topic: str | None = None,
        *,
        headers: Headers | None = None,
        ttl: float | None = None,
        idempotency_key: str | None = None,
    ) -> list[Receipt]:
        """Send several durable messages to every host or to a topic, with one write and one sync.

        All of them are queued, in order, or none is: if the call raises, no message is sent, and a crash leaves all or
        none in the state. Once queued, they are separate messages: each has its own outcome, and other messages can
        come between them.

        Args:
            bodies: The bodies, each as for `broadcast`. Together they must fit the outbox.
            topic: As for `broadcast`.
            headers: The headers of each message, as for `broadcast`.
            ttl: Seconds after which it is not delivered, as for `broadcast`.
            idempotency_key: One key for the whole batch, as for `broadcast`. A repeat returns the first batch's
                receipts.

        Returns:
            One receipt for each body.

        Raises:
            OutboxFull: The outbox has no room for all of them.
            TypeError: `bodies` is a single body, or holds something that is not a body.
            Error: As for `broadcast`.
        """
        return self._runtime.sender.submit(
            payloads_of(bodies, headers), topic, broadcast_kind(topic), ttl, idempotency_key
        )

    def send(
        self,
        host: str,
        body: Body,
        deadline: float | None = None,
        *,
        headers: Headers | None = None,
        ttl: float | None = None,
        idempotency_key: str | None = None,
    ) -> Receipt:
        """Send a direct message to one host, in the same causal order as broadcasts.

        Args:
            host: The recipient's name. If there is no such host, the receipt becomes `refused`.
            body: As for `broadcast`.
            deadline: Seconds. Makes this a live message, as for `broadcast`.
            headers: As for `broadcast`.
            ttl: Seconds after which it is not delivered, as for `broadcast`.
            idempotency_key: Makes the call safe to repeat, as for `broadcast`.

        Returns:
            A receipt, which the agent updates as it learns the outcome.

        Raises:
            BadAddressee: `host` is not 1 to 64 bytes long.
            Error: As for `broadcast`.
        """
        return self._submit(payload_of(body, headers), host, Kind.MAIL, deadline, ttl, idempotency_key)

    def send_many(
        self,
        host: str,
        bodies: Iterable[Body],
        *,
        headers: Headers | None = None,
        ttl: float | None = None,
        idempotency_key: str | None = None,
    ) -> list[Receipt]:
        """Send several durable messages to one host: all or none, with one write and one sync.

        Args:
            host: As for `send`.
            bodies: As for `broadcast_many`.
            headers: As for `broadcast_many`.
            ttl: Seconds after which it is not delivered, as for `broadcast`.
            idempotency_key: As for `broadcast_many`.

        Returns:
            One receipt for each body.

        Raises:
            Error: As for `send` and `broadcast_many`.
        """
        return self._runtime.sender.submit(payloads_of(bodies, headers), host, Kind.MAIL, ttl, idempotency_key)

    def reply(
        self,
        message: Message | MessageKey,
        body: Body,
        deadline: float | None = None,
        *,
        headers: Headers | None = None,
        ttl: float | None = None,
        idempotency_key: str | None = None,
    ) -> Receipt:
        """Send a direct message to the sender of `message`, with `message.key` as its `in_reply_to`.

        The sender receives it among its other events, and finds the request by comparing `in_reply_to` with the
        `Receipt.key` that it kept. Replying does not acknowledge `message`.

        Args:
            message: The message to answer, of any kind but live; or its `key`, which may be from an earlier run.
            body: As for `broadcast`.
            deadline: Seconds. Makes the reply a live message, as for `broadcast`.
            headers: As for `broadcast`. Those of `message` are not copied.
            ttl: Seconds after which it is not delivered, as for `broadcast`.
            idempotency_key: Makes the call safe to repeat, as for `broadcast`. A handler passes `message.key_text`.

        Returns:
            A receipt, which the agent updates as it learns the outcome.

        Raises:
            TypeError: `message` is neither a `Message` nor a key.
            Error: As for `broadcast`.
        """
        key = key_to_answer(message)
        return self._submit(payload_of(body, headers, key), key[0], Kind.MAIL, deadline, ttl, idempotency_key)

    def subscribe(self, topic: str) -> Receipt:
        """Subscribe to `topic`. The subscription belongs to the host: it outlasts moves, restarts and a lost state.

        The request is queued like a message. A `Subscription` event marks the point from which the topic's messages are
        delivered, or reports a refusal. The topic's retained message follows it, also when the call is repeated.

        Args:
            topic: The topic's name, a family's wildcard such as `pos.*`, or `Presence.topic(host)`.

        Returns:
            The receipt of the request.

        Raises:
            BadAddressee: The topic's name is invalid.
            Error: As for `broadcast`.
        """
        return self._submit(b"", topic, Kind.SUB)

    def unsubscribe(self, topic: str) -> Receipt:
        """Cancel the subscription to `topic`.

        The request is queued like a message. The topic's messages are delivered up to the `Subscription` event that
        confirms it.

        Args:
            topic: The topic's name.

        Returns:
            The receipt of the request.

        Raises:
            BadAddressee: The topic's name is invalid.
            Error: As for `broadcast`.
        """
        return self._submit(b"", topic, Kind.UNSUB)

    def subscriptions(self, timeout: float = 30.0) -> list[str]:
        """Ask a station for this host's subscriptions, including those that it made on an earlier device.

        The answer includes every earlier call of `subscribe` and `unsubscribe`, so it waits for the messages that were
        queued before this call.

        Args:
            timeout: Seconds to wait for the answer.

        Returns:
            The sorted names, as `subscribe` and `unsubscribe` take them.

        Raises:
            TimeoutError: No station answered in time, for example because the agent is offline or suspended.
            AgentEnded: The host's membership has ended.
            AgentClosed: The agent is closed.
        """
        query = SubscriptionQuery(self._driver)
        self.wait_for(query.is_over, timeout)
        return query.result()

    def flush(self, timeout: float | None = None) -> bool:
        """Wait until a station has answered every message queued before this call, including those of earlier runs.

        A refusal counts as an answer: check the message's receipt.

        Args:
            timeout: Seconds to wait; None waits indefinitely.

        Returns:
            False if messages are still pending after `timeout`, or when the agent is closed or its membership ends.
        """
        sender = self._runtime.sender
        return sender.wait_for_station(sender.flush_condition(), timeout)

    def receipt(self, key: MessageKey) -> Receipt:
        """Return the receipt of a durable message that this host sent, in this run or an earlier one.

        The agent keeps updating it. The state remembers the newest 1,000 failures. The outcome of a message before
        those, or of one that this state never sent, is `unknown`.

        Args:
            key: The message's `Receipt.key`, as a tuple or a list.

        Raises:
            TypeError: `key` is not a key.
            ValueError: `key` is that of another host's message.
            AgentClosed: The agent is closed.
        """
        return self._runtime.sender.receipt(key)

    def receipts(self) -> list[Receipt]:
        """Return the receipts of all durable messages that are not `stored`, including those of earlier runs.

        These are the pending messages, and the newest 1,000 that are `refused`, `expired`, `lost` or `unknown`, in the
        order of sending. Requests to subscribe and unsubscribe count as messages.

        Raises:
            AgentClosed: The agent is closed.
        """
        return self._runtime.sender.receipts()

    def _submit(
        self,
        payload: bytes,
        to: str | None,
        kind: Kind,
        deadline_s: float | None = None,
        ttl_s: float | None = None,
        idempotency_key: str | None = None,
    ) -> Receipt:
        if not is_live(deadline_s, ttl_s, idempotency_key):
            return self._runtime.sender.submit((payload,), to, kind, ttl_s, idempotency_key)[0]
        return self._runtime.sender.send_live(payload, to, kind, deadline_s, clock.now())

    # ---- receiving ----

    @contextlib.contextmanager
    def reader(self) -> Iterator[None]:
        """Return a context manager for code that handles its events one by one, without calling `ack`.

        The block acknowledges an event when it asks for the next one, or ends normally. If an exception leaves it, its
        unacknowledged events are delivered again at once. With `acknowledge="manual"` it does only the latter.

        - Do not hand a block's events to other threads or tasks. If one of those calls `ack` for an event that the
          block has acknowledged, both that call and the block raise `LocalProtocolError`.
        - The block extends to tasks and calls of `asyncio.to_thread` that start inside it, so give each concurrent
          worker a block of its own.
        - A block belongs to one agent. Blocks can be nested, and the innermost one counts.
        - A cancellation counts as an exception. An exception that you catch inside the block counts as handled.
        - A task that outlives its block is no longer part of it. If a `receive` is still waiting when its block ends,
          its event is delivered again.
        """
        runtime = self._runtime
        with runtime.blocks.enter(lambda block: runtime.receiver.end_block(block, runtime.deliveries)):
            yield

    def receive(self, timeout: float | None = None) -> Event | None:
        """Return the next event. Call its `ack` when it is done.

        Args:
            timeout: Seconds to wait; None waits indefinitely.

        Returns:
            The event, or None if none arrived within `timeout`.

        Raises:
            AgentEnded: The host's membership has ended, and all its events have been delivered.
            AgentClosed: The agent is closed.
        """
        events = self._receive(1, timeout)
        return events[0] if events else None

    def receive_many(self, limit: int, timeout: float | None = None) -> list[Event]:
        """Wait for the next event, and return it together with those that have already arrived behind it.

        `ack` acknowledges the whole list with one write. A live message is within its deadline when the call returns.

        Args:
            limit: The largest number of events to return; at least 1.
            timeout: Seconds to wait for the first event; None waits indefinitely.

        Returns:
            The events in order, or an empty list if none arrived within `timeout`.

        Raises:
            AgentEnded: The host's membership has ended, and all its events have been delivered.
            AgentClosed: The agent is closed.
            TypeError: `limit` is not an int.
            ValueError: `limit` is less than 1.
        """
        check_limit(limit)
        return self._receive(limit, timeout)

    def ack(self, event: Event | Iterable[Event]) -> None:
        """Acknowledge one event or several, as `event.ack()` does for each, but with one write.

        Args:
            event: An event, or events in any order, such as the result of `receive_many`.

        Raises:
            TypeError: `event` holds something that is not an event. Nothing is acknowledged then.
            Error: As for `event.ack()`.
        """
        self._runtime.receiver.acknowledge(event_list(event), current_caller())

    def _receive(self, limit: int, timeout: float | None) -> list[Event]:
        end = None if timeout is None else time.monotonic() + timeout
        request = self._request()
        with self._driver.lock:
            while not (events := self._runtime.receiver.poll(request, limit)):
                left = None if end is None else end - time.monotonic()
                if left is not None and left <= 0:
                    break
                self._driver.stream_changed.wait(finite(left))
            return events

    def drain(self, timeout: float = 30.0) -> Drain:
        """Attach, yield all waiting events, send all queued messages, and suspend.

        Use it for a push notification in a program that receives nowhere else; an open app calls `catch_up` instead.
        Simultaneous drains take turns, so that the events keep their order, and the last one to end suspends.

        The drain ends with the events that were waiting once it had attached and sent the queued messages, however many
        arrive later. It waits until its events are acknowledged, so call `ack` inside the loop or in another thread.
        `suspend` ends it at once. After `resume`, or if the loop is left early, the agent stays attached.

        Args:
            timeout: Seconds after which the iteration ends and the agent suspends, even if it has not finished.

        Returns:
            An iterator of events. Its `complete` attribute is True once it has ended without a timeout. Otherwise
            `problem` says what it was waiting for.
        """
        drain = DrainProgress(timeout)
        return Drain(self._drain(drain), drain)

    def _drain(self, drain: DrainProgress) -> Generator[Event, None, bool]:
        life_cycle = self._runtime.life_cycle
        try:
            while (step := life_cycle.next_step(drain, self._request())) != "end":
                if step == "wait":
                    self.wait_for(lambda: False, POLL_S)
                elif (event := self.receive(POLL_S)) is not None:
                    drain.note_yielded(event)
                    yield event
                else:
                    life_cycle.probe(drain)
            return life_cycle.end_drain(drain)
        finally:
            drain.drop()

    def catch_up(self, timeout: float = 30.0) -> bool:
        """Wait until the application has acknowledged all waiting events, and all queued messages are sent.

        Use it for a push notification while another thread receives. It takes no event itself, so their order is
        kept. An attached agent stays attached. A suspended one attaches, and is suspended again afterwards unless
        `resume` was called meanwhile. Any number of calls can overlap.

        Args:
            timeout: Seconds after which it gives up.

        Returns:
            True if it has finished; False after the timeout or a call of `suspend`.

        Raises:
            AgentEnded: The host's membership has ended.
            AgentClosed: The agent is closed.
            TypeError: `timeout` is not a number.
        """
        life_cycle = self._runtime.life_cycle
        drain = DrainProgress(timeout)
        try:
            while life_cycle.is_catching_up(drain):
                self.wait_for(lambda: False, POLL_S)
        finally:
            life_cycle.end_drain(drain)
        return drain.is_complete

    def _request(self) -> Request:
        return Request(self._runtime.blocks.current(), current_caller(), sys.exception(), self._runtime.deliveries)

    # ---- the link ----

    def move(self, station: str) -> None:
        """Move to another station. This returns at once; if the station is unreachable, the agent tries the others.

        A suspended agent resumes.

        Args:
            station: One of `status["stations"]`.

        Raises:
            LocalProtocolError: The station is unknown.
            AgentClosed: The agent is closed.
        """
        self._driver.tick(lambda core: core.move(station))

    def suspend(self) -> None:
        """Tell the station that the host is away, and close all sockets until `resume`. Later messages are queued.

        Raises:
            AgentClosed: The agent is closed.
        """
        self._runtime.life_cycle.suspend()

    def resume(self) -> None:
        """Attach again after `suspend` or `drain`. This does not wait for the connection.

        Raises:
            AgentClosed: The agent is closed.
        """
        self._runtime.life_cycle.resume()

    def network_changed(self) -> None:
        """Reconnect now. Call this when the device changes network.

        Raises:
            AgentClosed: The agent is closed.
        """
        self._driver.network_changed()

    def renew(self, credential: CredentialSource) -> None:
        """Extend a login that expires. An open session continues, and a lapsed host attaches again at once.

        The agent takes only the credential's pass, and does not save it. A credential without a pass changes nothing.

        Args:
            credential: A newer credential of this host, with or without the secret key: its path, or its content.

        Raises:
            KeyFileError: The credential is invalid, or is for another group, host or key. Nothing has changed.
            TypeError: `credential` has the wrong type.
            AgentClosed: The agent is closed.
        """
        self._driver.renew(load_pass(credential, self._driver.credential))

    def expect_messages(self, seconds: float) -> None:
        """Test the link every few seconds for this long, so that a silent station is noticed while you await a reply.

        A quiet agent otherwise notices it only at its next message or idle ping. This keeps a phone's radio awake.

        Args:
            seconds: The time for which you expect messages.

        Raises:
            ValueError: `seconds` is negative or not finite.
            AgentClosed: The agent is closed.
        """
        if not 0 <= seconds < math.inf:
            raise ValueError(f"seconds must be finite and not negative, not {seconds!r}")
        self._driver.tick(lambda core: core.expect_messages(round(seconds * SECOND)))

    def rejoin(self) -> None:
        """Continue after another device or program with this host's credential has replaced this agent.

        The host becomes a new incarnation, which replaces the other one in turn; so let a person decide. It gets a
        `StateLost` event. Messages that were never sent are `pending` again, under new keys.
        If this state is a restored backup, the original may have sent them already.
        It attaches, also if it was suspended. This does nothing if the agent was not replaced.

        Raises:
            AgentEnded: The membership has ended for another reason.
            AgentClosed: The agent is closed.
        """
        self._runtime.life_cycle.rejoin()

    def leave(self, timeout: float = 30.0) -> None:
        """End the host's membership permanently. Iteration over the agent then ends.

        Args:
            timeout: Seconds to wait for a station's confirmation.

        Raises:
            TimeoutError: No station confirmed in time. The agent keeps asking while it is open.
            AgentClosed: The agent is closed.
        """
        self._runtime.life_cycle.begin_leave()
        if not self.wait_for(lambda: self._driver.has_ended, timeout):
            raise TimeoutError(LEAVE_UNCONFIRMED)

    # ---- status ----

    @property
    def ended_well(self) -> bool:
        """Whether the stream of events ends normally (`leave` or `close`), rather than by a failure or revocation."""
        return self._runtime.ended_well

    @property
    def status(self) -> Status:
        """A snapshot of the connection and the queues. Reading it raises `AgentClosed` after `close`.

        | Key | Value |
        |--|--|
        | `name` | The host's name. |
        | `state` | `off` (suspended), `attaching`, `paused` (between attempts), `open` or `ended`. |
        | `station`, `stations` | The id of the current station or None; the ids of all known stations. |
        | `via` | `direct` or `relay` while a connection is established, or None. |
        | `problem` | The reason why the last attempt failed or the session or delivery is stalled, or None. |
        | `key_refused` | True from a station's refusal of the key until the next session. If it lasts, enrol again. |
        | `lapsed` | True from a station's refusal of the login until the next session or pass. See `renew`. |
        | `sign_in_required` | True from a `SignInRequired` in the `renew` callback until the next renewal. |
        | `waiting` | `reason`, `station` and `since` (Unix microseconds) while a station asks to wait, or None. |
        | `outbox` | Messages that no station has stored yet. |
        | `in_hand` | Events that have arrived and have not been read. |
        | `unacknowledged` | Events that have arrived and are neither acknowledged nor parked. |
        | `parked` | Unfinished events that are saved in the agent's state. |
        | `live` | Counters of live messages. |
        | `round_trip` | The measured round trip in seconds, or None without a session. |
        | `ping_idle` | The current idle ping interval in seconds. |
        | `epoch`, `incarnation` | The number of the latest attempt to attach; the identity of the state, in hex. |
        | `journal` | With a journal: its last write error (`problem`) and the count of `unwritten` events. |
        """
        return self._driver.tick(lambda _: self._driver.status())

    @property
    def watchers(self) -> list[Callable[[], None]]:
        """Functions that are called, under the agent's lock, whenever something may have changed.

        They must not block. Most programs use `on_status` instead.
        """
        return self._driver.watchers

    @watchers.setter
    def watchers(self, watchers: list[Callable[[], None]]) -> None:
        self._driver.watchers = watchers

    def wait_for(self, condition: Callable[[], bool], timeout: float | None = None) -> bool:
        """Wait until `condition` is true, the timeout passes or the agent closes.

        Args:
            condition: A function of the agent's status or receipts. It runs under the agent's lock and must not block.
            timeout: Seconds to wait; None waits indefinitely.

        Returns:
            The last result of `condition`.
        """
        return self._driver.wait_for(condition, timeout)

    # ---- closing ----

    def close(self, timeout: float | None = None, *, acknowledge: bool = True) -> None:
        """Wait for queued messages to be sent, detach and release the state. The host stays a member.

        Other threads and tasks get 1 s to acknowledge the events that they have received. Events that stay
        unacknowledged are logged, and come again in the next run, which also sends the messages that are still queued.
        The call waits up to 5 s for callbacks that are still due, and a callback may itself call it. Closing twice does
        nothing.

        Args:
            timeout: Seconds to wait for queued messages. By default the wait lasts while the link makes progress,
                30 s at most, and ends at once if every station refuses the connection.
            acknowledge: Inside a `reader` block, the call acknowledges the block's events, unless it runs during an
                exception or in a signal handler. False leaves them unacknowledged in any case.

        Raises:
            StateWriteError: The final acknowledgements could not be saved. The agent is closed nevertheless.
            LocalProtocolError: A `reader` block has acknowledged an event too early, and has not raised that error.
        """
        if self._driver.is_inherited:
            return
        request = self._request()
        with self._driver.lock:
            if self._driver.is_reentered:  # the work that the caller has interrupted must finish first
                later = functools.partial(Agent.close, self, timeout, acknowledge=acknowledge)
                threading.Thread(target=later, daemon=False).start()
                return
            finished = self._runtime.begin_close(request, acknowledge and not in_signal_handler())
        self._runtime.finish_close(request, finished, timeout)
