"""The agent's interface for asyncio.

Everything that takes the agent's lock may wait for the disk, so it runs in one worker thread, in the order of the
calls. Waiting for the network happens in the event loop and never occupies the worker. Consecutive durable sends go to
the worker as one job, and share a sync.

`receive`, `receive_many`, `ack` and `close` are plain functions that return coroutines. They must note the calling task
and its current exception, and `asyncio.wait_for`, `gather` and `shield` run a coroutine in another one.
"""

from __future__ import annotations

import asyncio
import contextlib
import functools
import inspect
import os
import sys
import time
import weakref
from collections.abc import Awaitable, Callable, Coroutine, Iterable, Iterator, Sequence
from concurrent.futures import Future, ThreadPoolExecutor
from contextvars import Context
from inspect import markcoroutinefunction
from typing import TYPE_CHECKING, Any, Self, cast

from roamcast.mh_agent import clock
from roamcast.mh_agent.agent import Agent
from roamcast.mh_agent.delivery.acknowledgements import Request
from roamcast.mh_agent.delivery.active_drains import DrainProgress
from roamcast.mh_agent.delivery.content import Body, Headers, key_to_answer, payload_of, payloads_of
from roamcast.mh_agent.delivery.readers import Block, current_caller
from roamcast.mh_agent.delivery.sending import is_live
from roamcast.mh_agent.drain import AsyncDrain
from roamcast.mh_agent.driver import POLL_S
from roamcast.mh_agent.errors import AgentClosed, NotOpen
from roamcast.mh_agent.events import Event, Message
from roamcast.mh_agent.life_cycle import LEAVE_UNCONFIRMED
from roamcast.mh_agent.network.route_options import Via
from roamcast.mh_agent.options import (
    BESIDE,
    Acknowledge,
    Renew,
    State,
    Sync,
    broadcast_kind,
    check_acknowledge,
    check_limit,
    check_renew,
    check_sync,
    event_list,
    settings_with,
    topic_kind,
)
from roamcast.mh_agent.receipt import Receipt, ReceiptState
from roamcast.mh_agent.runtime import INTERRUPTED_CLOSE_S, Runtime
from roamcast.mh_agent.state.group_commit import Submission
from roamcast.mh_agent.status import Status
from roamcast.mh_agent.subscription_query import SubscriptionQuery
from roamcast.middleware.errors import LocalProtocolError
from roamcast.middleware.mobile_host.errors import AgentEnded
from roamcast.middleware.mobile_host.settings import AgentSettings
from roamcast.middleware.model.rows import Kind
from roamcast.transport.identity.credential import CredentialSource, SecretKey
from roamcast.transport.wire.properties import MessageKey

if TYPE_CHECKING:
    from ssl import SSLContext


class AsyncAgent:
    """The asyncio counterpart of `Agent`, with the same arguments.

    Open it with `async with AsyncAgent(...) as agent` or with `open`, read events with `async for`, and
    acknowledge each with `ack`. Calls take effect in the order in which they start. Disk writes run outside the event
    loop.

    A plain `on_status` or `renew` function runs in a thread of the agent; a coroutine function runs in the event loop.
    Closing cancels a `renew` coroutine. Errors of the credential or the state are raised on opening.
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
        check_renew(renew)
        settings = settings_with(settings, ping_idle)
        callback = None if on_status is None else functools.partial(self._call_back, on_status)
        self._make: Callable[[], Agent] = lambda: Agent(
            file,
            state=state,
            acknowledge=acknowledge,
            on_status=callback,
            settings=settings,
            journal=journal,
            sync=sync,
            secret_key=secret_key,
            suspended=suspended,
            via=via,
            relays=relays,
            proxy=proxy,
            ssl=ssl,
            renew=None if renew is None else functools.partial(self._fetch, renew),
        )
        self._agent: Agent | None = None
        self._opening = False
        self._snapshot: Status
        """The status after the last call or change, from the moment at which the agent is open."""
        self._deliveries = 0
        """Deliveries that have reached the event loop; the worker may be one ahead."""
        self._receivers = 0
        self._sends: dict[Submission, asyncio.Future[None]] = {}
        """Durable sends that have not gone to the worker yet, each with the future that its caller awaits."""
        self._commits = 0
        """Jobs of durable sends that the worker has not finished."""
        self._callbacks: set[asyncio.Future[object]] = set()
        self._renewing: asyncio.Future[CredentialSource] | None = None
        """The latest call of a `renew` coroutine."""

    async def __aenter__(self) -> Self:
        return await self.open()

    async def open(self) -> Self:
        """Open the agent in the running event loop, for a program that cannot use `async with`. Call `close` later.

        Opening an agent that is open does nothing.

        Returns:
            The agent itself.

        Raises:
            Error: As `Agent` does, and `LocalProtocolError` if another call is still opening this agent.
        """
        if self._opening:
            raise LocalProtocolError("this agent is being opened by another call; await that one")
        if self._agent is not None and not (self._runtime.receiver.closing or self._runtime.driver.is_inherited):
            return self
        self._loop = asyncio.get_running_loop()
        self._changed = asyncio.Event()
        self._polling = asyncio.Lock()
        self._receiving = asyncio.Lock()
        self._deliveries = 0
        self._worker = ThreadPoolExecutor(1, "roamcast async")
        self._opened: Future[None] = Future()
        opening = self._worker.submit(self._open)
        self._opening = True
        try:
            await asyncio.wrap_future(opening)
        except BaseException:
            self._worker.submit(lambda: opening.result().close(0))  # a cancelled open must not keep the state locked
            self._worker.shutdown(wait=False)
            raise
        finally:
            self._opening = False
            self._loop.call_soon(self._opened.set_result, None)
        return self

    @markcoroutinefunction
    def __aexit__(self, kind: type[BaseException] | None = None, *_: object) -> Coroutine[Any, Any, None]:
        return self._close(self._request(), None, acknowledge=kind is None)

    def __aiter__(self) -> Self:
        return self

    def __anext__(self) -> Coroutine[Any, Any, Event]:
        return self._next(self._request())

    @property
    def agent(self) -> Agent:
        """The underlying Agent, for use from other threads."""
        if self._agent is None:
            raise NotOpen("the agent is not open yet; use `async with AsyncAgent(...) as agent`, or await its open()")
        return self._agent

    @property
    def _runtime(self) -> Runtime:
        return self.agent._runtime

    @property
    def name(self) -> str:
        """The host's name."""
        return self.agent.name

    @property
    def status(self) -> Status:
        """A snapshot of the connection and the queues, like `Agent.status`. It reflects every returned call."""
        self._runtime.driver.require_open()
        return self._snapshot.copy()

    @property
    def ended_well(self) -> bool:
        """Whether the stream of events ends normally, like `Agent.ended_well`."""
        return self.agent.ended_well

    @property
    def watchers(self) -> list[Callable[[], None]]:
        """Functions that are notified of changes, like `Agent.watchers`. They run outside the event loop."""
        return self.agent.watchers

    async def broadcast(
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
        """Send a message to every host or to a topic, like `Agent.broadcast`. A cancelled call may still send it."""
        return await self._send(
            payload_of(body, headers), topic, broadcast_kind(topic, retain), deadline, ttl, idempotency_key
        )

    async def publish(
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
        """Send a message to the subscribers of `topic`, like `Agent.publish`. A cancelled call may still send it."""
        return await self._send(payload_of(body, headers), topic, topic_kind(retain), deadline, ttl, idempotency_key)

    async def broadcast_many(
        self,
        bodies: Iterable[Body],
        topic: str | None = None,
        *,
        headers: Headers | None = None,
        ttl: float | None = None,
        idempotency_key: str | None = None,
    ) -> list[Receipt]:
        """Send all messages or none, like `Agent.broadcast_many`. A cancelled call may still send all of them."""
        return await self._send_many(payloads_of(bodies, headers), topic, broadcast_kind(topic), ttl, idempotency_key)

    async def send(
        self,
        host: str,
        body: Body,
        deadline: float | None = None,
        *,
        headers: Headers | None = None,
        ttl: float | None = None,
        idempotency_key: str | None = None,
    ) -> Receipt:
        """Send a direct message to one host, like `Agent.send`. A cancelled call may still send it."""
        return await self._send(payload_of(body, headers), host, Kind.MAIL, deadline, ttl, idempotency_key)

    async def send_many(
        self,
        host: str,
        bodies: Iterable[Body],
        *,
        headers: Headers | None = None,
        ttl: float | None = None,
        idempotency_key: str | None = None,
    ) -> list[Receipt]:
        """Send all messages or none, like `Agent.send_many`. A cancelled call may still send all of them."""
        return await self._send_many(payloads_of(bodies, headers), host, Kind.MAIL, ttl, idempotency_key)

    async def reply(
        self,
        message: Message | MessageKey,
        body: Body,
        deadline: float | None = None,
        *,
        headers: Headers | None = None,
        ttl: float | None = None,
        idempotency_key: str | None = None,
    ) -> Receipt:
        """Answer a message, like `Agent.reply`. A cancelled call may still send the reply."""
        key = key_to_answer(message)
        return await self._send(payload_of(body, headers, key), key[0], Kind.MAIL, deadline, ttl, idempotency_key)

    async def subscribe(self, topic: str) -> Receipt:
        """Subscribe to `topic`, like `Agent.subscribe`."""
        return await self._send(b"", topic, Kind.SUB)

    async def unsubscribe(self, topic: str) -> Receipt:
        """Cancel the subscription to `topic`, like `Agent.unsubscribe`."""
        return await self._send(b"", topic, Kind.UNSUB)

    async def subscriptions(self, timeout: float = 30.0) -> list[str]:
        """Ask a station for this host's subscriptions, like `Agent.subscriptions`."""
        query = await self._call(SubscriptionQuery, self._runtime.driver)
        await self._until(lambda: self._call(query.is_over), timeout)
        return await self._call(query.result)

    async def flush(self, timeout: float | None = None) -> bool:
        """Wait up to `timeout` seconds until no earlier message is pending, like `Agent.flush`."""
        flushed = await self._call(self._runtime.sender.flush_condition)
        await self._until(lambda: self._call(lambda: flushed() or self._runtime.driver.has_ended), timeout)
        return await self._call(flushed)

    async def receipt(self, key: MessageKey) -> Receipt:
        """Return the receipt of a message of this run or an earlier one, like `Agent.receipt`."""
        return await self._call(self.agent.receipt, key)

    async def receipts(self) -> list[Receipt]:
        """Return the receipts of all durable messages that are not `stored`, like `Agent.receipts`."""
        return await self._call(self.agent.receipts)

    async def wait(self, receipt: Receipt, timeout: float | None = None) -> ReceiptState:
        """Wait until a receipt is no longer pending. Unlike `Receipt.wait`, this does not block the event loop.

        Args:
            receipt: A receipt from this agent.
            timeout: Seconds to wait; None waits indefinitely.

        Returns:
            The receipt's state, which is still `pending` after a timeout.
        """
        await self.wait_for(lambda: receipt.state != "pending" or self._snapshot["state"] == "ended", timeout)
        return receipt.state

    async def wait_for(self, condition: Callable[[], bool], timeout: float | None = None) -> bool:
        """Wait up to `timeout` seconds for `condition`, like `Agent.wait_for`. It is evaluated in the event loop."""

        async def check() -> bool:
            return condition()

        return await self._until(check, timeout)

    @contextlib.contextmanager
    def reader(self) -> Iterator[None]:
        """Return a context manager that acknowledges its events, like `Agent.reader`. Use a plain `with`.

        Its acknowledgement is written in the background, before any later call takes effect.
        """
        runtime = self._runtime

        def end(block: Block) -> None:
            self._submit(runtime.receiver.end_block, block, self._deliveries)

        with runtime.blocks.enter(end):
            yield

    @markcoroutinefunction
    def receive(self, timeout: float | None = None) -> Coroutine[Any, Any, Event | None]:
        """Return the next event, like `Agent.receive`. Cancelling the call loses no durable event."""
        return self._receive_one(self._request(), timeout)

    @markcoroutinefunction
    def receive_many(self, limit: int, timeout: float | None = None) -> Coroutine[Any, Any, list[Event]]:
        """Return up to `limit` events, like `Agent.receive_many`. Cancelling the call loses no durable event."""
        return self._receive(self._request(), limit, timeout)

    @markcoroutinefunction
    def ack(self, event: Event | Iterable[Event]) -> Coroutine[Any, Any, None]:
        """Acknowledge one event or several, like `Agent.ack`. Unlike `event.ack()`, this does not block the event loop.

        Args:
            event: An event, or events in any order.

        Raises:
            Error: As for `Agent.ack`.
        """
        return self._call(self._runtime.receiver.acknowledge, event_list(event), current_caller())

    def drain(self, timeout: float = 30.0) -> AsyncDrain:
        """Attach, exchange all waiting messages and suspend, like `Agent.drain`. Iterate with `async for`."""
        life_cycle = self._runtime.life_cycle
        drain = DrainProgress(timeout)

        async def step(request: Request) -> Event | bool:
            try:
                while (action := await self._call(life_cycle.next_step, drain, request)) != "end":
                    if action == "wait":
                        await self.wait_for(lambda: False, POLL_S)
                    elif (event := await self._receive_one(request, POLL_S)) is not None:
                        drain.note_yielded(event)
                        return event
                    else:
                        await self._call(life_cycle.probe, drain)
                return await self._call(life_cycle.end_drain, drain)
            except Exception, asyncio.CancelledError:
                self._submit(life_cycle.interrupt, drain)
                raise

        events = AsyncDrain(lambda: step(self._request()), drain)
        weakref.finalize(events, drain.drop)
        return events

    async def catch_up(self, timeout: float = 30.0) -> bool:
        """Wait until other tasks have acknowledged all waiting events, like `Agent.catch_up`.

        A cancelled call leaves the link as a timeout does.
        """
        life_cycle = self._runtime.life_cycle
        drain = DrainProgress(timeout)
        try:
            while await self._call(life_cycle.is_catching_up, drain):
                await self.wait_for(lambda: False, POLL_S)
        finally:
            ending = self._submit(life_cycle.end_drain, drain)
        return await asyncio.shield(asyncio.wrap_future(ending))

    async def move(self, station: str) -> None:
        """Move to another station, like `Agent.move`."""
        await self._call(self.agent.move, station)

    async def suspend(self) -> None:
        """Close all network sockets until `resume`, like `Agent.suspend`."""
        await self._call(self.agent.suspend)

    async def resume(self) -> None:
        """Attach again after `suspend` or `drain`, like `Agent.resume`."""
        await self._call(self.agent.resume)

    async def network_changed(self) -> None:
        """Reconnect now, like `Agent.network_changed`."""
        await self._call(self.agent.network_changed)

    async def renew(self, credential: CredentialSource) -> None:
        """Extend a login that expires, like `Agent.renew`."""
        await self._call(self.agent.renew, credential)

    async def expect_messages(self, seconds: float) -> None:
        """Test the link every few seconds for this long, like `Agent.expect_messages`."""
        await self._call(self.agent.expect_messages, seconds)

    async def rejoin(self) -> None:
        """Continue after another user of this host's credential has replaced this agent, like `Agent.rejoin`."""
        await self._call(self.agent.rejoin)

    async def leave(self, timeout: float = 30.0) -> None:
        """End the host's membership permanently, like `Agent.leave`."""
        await self._call(self._runtime.life_cycle.begin_leave)
        if not await self.wait_for(lambda: self._snapshot["state"] == "ended", timeout):
            raise TimeoutError(LEAVE_UNCONFIRMED)

    @markcoroutinefunction
    def close(self, timeout: float | None = None, *, acknowledge: bool = True) -> Coroutine[Any, Any, None]:
        """Close the agent, like `Agent.close`. Once started, closing continues even if the call is cancelled."""
        return self._close(self._request(), timeout, acknowledge)

    # ---- in the event loop ----

    def _request(self) -> Request:
        block = None if self._agent is None else self._runtime.blocks.current()
        return Request(block, current_caller(), sys.exception(), self._deliveries)

    async def _send(
        self,
        payload: bytes,
        to: str | None,
        kind: Kind,
        deadline_s: float | None = None,
        ttl_s: float | None = None,
        idempotency_key: str | None = None,
    ) -> Receipt:
        if not is_live(deadline_s, ttl_s, idempotency_key):
            return (await self._send_many((payload,), to, kind, ttl_s, idempotency_key))[0]
        return await self._call(self._runtime.sender.send_live, payload, to, kind, deadline_s, clock.now())

    async def _send_many(
        self, payloads: Sequence[bytes], to: str | None, kind: Kind, ttl_s: float | None, idempotency_key: str | None
    ) -> list[Receipt]:
        """Join the sends that start in this turn of the loop, or while the worker commits earlier ones."""
        self._runtime.driver.require_own_process()
        submission = self._runtime.sender.submission(payloads, to, kind, ttl_s, idempotency_key)
        loop = asyncio.get_running_loop()
        if loop is not self._loop:  # it may run in another thread, or end before the commit
            await self._call(self._runtime.sender.commit, [submission])
            return submission.result()
        if not self._sends and not self._commits:
            loop.call_soon(self._commit_sends)
        committed = self._sends[submission] = loop.create_future()
        await committed
        return submission.result()

    def _commit_sends(self) -> None:
        sends, self._sends = self._sends, {}
        if not sends:
            return

        def finish(job: asyncio.Future[None]) -> None:
            self._commits -= 1
            for committed in sends.values():
                if committed.cancelled():
                    continue
                if (error := job.exception()) is None:
                    committed.set_result(None)
                else:
                    committed.set_exception(error)
            if not self._commits:
                self._commit_sends()

        self._commits += 1
        asyncio.wrap_future(self._submit(self._runtime.sender.commit, list(sends))).add_done_callback(finish)

    async def _next(self, request: Request) -> Event:
        try:
            return cast(Event, await self._receive_one(request, None))
        except (AgentClosed, AgentEnded) as error:
            if self.ended_well:
                raise StopAsyncIteration from error
            raise

    async def _receive_one(self, request: Request, timeout: float | None) -> Event | None:
        events = await self._receive(request, 1, timeout)
        return events[0] if events else None

    async def _receive(self, request: Request, limit: int, timeout: float | None) -> list[Event]:
        """Wait for events. Overlapping calls take turns, so that the earlier call gets the earlier events."""
        check_limit(limit)
        receiver = self._runtime.receiver
        end = None if timeout is None else time.monotonic() + timeout
        self._receivers += 1
        try:
            if self._receivers > 1 and request.block:  # its previous event is finished now, not when its turn comes
                self._submit(receiver.pass_previous, request)
            try:
                async with asyncio.timeout(timeout):
                    await self._receiving.acquire()
            except TimeoutError:
                return await self._poll(request, limit)
            try:
                left = None if end is None else end - time.monotonic()
                return await self._until(lambda: self._poll(request, limit), left)
            finally:
                self._receiving.release()
        finally:
            self._receivers -= 1

    async def _poll(self, request: Request, limit: int) -> list[Event]:
        async with self._polling:  # the events of a cancelled call must be back before the next call takes any
            job = self._submit(self._runtime.receiver.poll, request, limit)
            try:
                events = await asyncio.shield(asyncio.wrap_future(job))
            except asyncio.CancelledError:
                self._submit(self._undo_poll, job)
                raise
            self._deliveries = self._runtime.deliveries
            return events

    async def _close(self, request: Request, timeout: float | None, acknowledge: bool) -> None:
        if self._opening:
            await asyncio.shield(asyncio.wrap_future(self._opened))
        if self._agent is None or self._runtime.driver.is_inherited:
            return
        runtime = self._runtime
        if timeout is None and isinstance(request.exception, asyncio.CancelledError):  # as by Ctrl-C or a timeout
            timeout = INTERRUPTED_CLOSE_S
        begun = self._submit(runtime.begin_close, request, acknowledge)
        worker = self._worker

        def finish() -> None:
            try:
                runtime.finish_close(request, begun.result(), timeout)
            finally:
                worker.shutdown()

        finishing = asyncio.get_running_loop().run_in_executor(None, finish)
        finishing.add_done_callback(lambda _: self._cancel_renewal())
        await asyncio.shield(finishing)

    async def _until[T](self, check: Callable[[], Awaitable[T]], timeout: float | None) -> T:
        """Repeat `check` after every change, until its result is true, the time is up or the agent has stopped."""
        end = None if timeout is None else time.monotonic() + timeout
        while True:
            stopped = self._runtime.driver.stopped
            changed = self._changed
            result = await check()
            left = None if end is None else end - time.monotonic()
            if result or stopped or (left is not None and left <= 0):
                return result
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(left):
                    await changed.wait()

    async def _call[T](self, function: Callable[..., T], *arguments: object) -> T:
        return await asyncio.wrap_future(self._submit(function, *arguments))

    def _submit[T](self, function: Callable[..., T], *arguments: object) -> Future[T]:
        driver = self._runtime.driver
        lock = driver.lock
        if self._sends and asyncio.get_running_loop() is self._loop:
            self._commit_sends()  # they started earlier

        def job() -> T:
            with lock:
                try:
                    return function(*arguments)
                finally:
                    self._snapshot = driver.status()

        try:
            return self._worker.submit(job)
        except RuntimeError:  # the worker ends after the agent is closed, and then no call can block
            done: Future[T] = Future()
            done.set_result(job())
            return done

    def _announce(self) -> None:
        self._changed.set()
        self._changed = asyncio.Event()

    def _start_callback(self, call: Awaitable[object]) -> None:
        task = asyncio.ensure_future(call)
        self._callbacks.add(task)  # the loop keeps only weak references
        task.add_done_callback(self._callbacks.discard)

    async def _await_credential(self, call: Awaitable[CredentialSource]) -> CredentialSource:
        self._cancel_renewal()  # an earlier call that is still running has been given up
        self._renewing = renewing = asyncio.ensure_future(call)
        if self._runtime.driver.stopped:
            self._cancel_renewal()
        return await renewing

    def _cancel_renewal(self) -> None:
        if self._renewing is not None:
            self._renewing.cancel()

    # ---- in other threads ----

    def _open(self) -> Agent:
        agent = self._make()
        driver = agent._runtime.driver
        with driver.lock:
            self._agent = agent
            self._snapshot = driver.status()
            agent.watchers.append(self._on_change)
        return agent

    def _undo_poll(self, job: Future[list[Event]]) -> None:
        if job.exception() is None and (events := job.result()):
            self._runtime.receiver.put_back(events)

    def _on_change(self) -> None:
        self._snapshot = self._runtime.driver.status()
        with contextlib.suppress(RuntimeError):  # the loop was closed with the agent still open
            self._loop.call_soon_threadsafe(self._announce)

    def _fetch(self, renew: Renew) -> CredentialSource:
        self._opened.result()  # as for `on_status`
        result = renew()
        if not inspect.isawaitable(result):
            return result
        # The empty context keeps the coroutine outside any `reader` block.
        return Context().run(asyncio.run_coroutine_threadsafe, self._await_credential(result), self._loop).result()

    def _call_back(self, on_status: Callable[[Status], object], status: Status) -> None:
        self._opened.result()  # the callback may use the name that `async with` binds
        result = on_status(status)
        if inspect.isawaitable(result):
            self._loop.call_soon_threadsafe(self._start_callback, result, context=Context())  # outside any block
