"""`Sender`, the base class of `Agent` that has the calls for sending and for receipts."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from typing import Any

from roamcast.mh_agent import clock
from roamcast.mh_agent.content import Body, Headers, checked_key, key_to_answer, payload_of, payloads_of
from roamcast.mh_agent.driver import Driver
from roamcast.mh_agent.errors import AgentClosed
from roamcast.mh_agent.events import Message
from roamcast.mh_agent.group_commit import GroupCommit, Submission
from roamcast.mh_agent.options import broadcast_kind
from roamcast.mh_agent.receipt import Receipt
from roamcast.middleware.errors import LocalProtocolError
from roamcast.middleware.mobile_host.core import AgentCore
from roamcast.middleware.mobile_host.outcomes import Numbered
from roamcast.middleware.mobile_host.settings import deadline_of
from roamcast.middleware.model.rows import Kind
from roamcast.transport.wire.properties import MessageKey


class Sender(Driver):
    """The sending half of `Agent`. Its arguments are those of `Driver`."""

    def __init__(self, *arguments: Any) -> None:
        self._submitted = 0
        self._group_commit = GroupCommit(self._commit)
        super().__init__(*arguments)

    def broadcast(
        self,
        body: Body,
        topic: str | None = None,
        retain: bool = False,
        deadline: float | None = None,
        *,
        headers: Headers | None = None,
    ) -> Receipt:
        """Send a message to every host, or to the subscribers of a topic.

        A durable message is synced to the agent's state before this returns, and is sent once a station is reachable.
        If the call raises, the message is not sent.

        Args:
            body: Bytes, or text to send as UTF-8. The limit is 256 KiB, or the group's `message-bytes-max` if that is
                lower; for a live message it is 64 KiB.
            topic: The topic to publish on. None sends to every host, including this one.
            retain: Keep the message as the topic's retained message, which later subscribers receive. An empty body
                clears it. Requires `topic`, and excludes `deadline`.
            deadline: Seconds, up to 86,400. Makes this a live message, which is sent now or dropped. It is delivered
                within this time of reaching the station (and within the group's `live-delta`), or never.
            headers: Up to 64 names with their values, all of them text, 8 KiB together. They count towards the limit of
                `body`. Agents of release 0.1.0 receive only the body, and stations of that release refuse the message.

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
            ValueError: `deadline` is out of range, or was combined with `retain`.
        """
        return self._submit(payload_of(body, headers), topic, broadcast_kind(topic, retain), deadline)

    def broadcast_many(
        self, bodies: Iterable[Body], topic: str | None = None, *, headers: Headers | None = None
    ) -> list[Receipt]:
        """Send several durable messages to every host or to a topic, with one write and one sync.

        All of them are queued, in order, or none is: if the call raises, no message is sent, and a crash leaves all or
        none in the state. Recipients get them as separate messages.

        Args:
            bodies: The bodies, each as for `broadcast`. Together they must fit the outbox.
            topic: As for `broadcast`.
            headers: The headers of each message, as for `broadcast`.

        Returns:
            One receipt for each body.

        Raises:
            OutboxFull: The outbox has no room for all of them.
            TypeError: `bodies` is a single body, or holds something that is not a body.
            Error: As for `broadcast`.
        """
        return self._submit_many(payloads_of(bodies, headers), topic, broadcast_kind(topic))

    def send(self, host: str, body: Body, deadline: float | None = None, *, headers: Headers | None = None) -> Receipt:
        """Send a direct message to one host, in the same causal order as broadcasts.

        Args:
            host: The recipient's name. If there is no such host, the receipt becomes `refused`.
            body: As for `broadcast`.
            deadline: Seconds. Makes this a live message, as for `broadcast`.
            headers: As for `broadcast`.

        Returns:
            A receipt, which the agent updates as it learns the outcome.

        Raises:
            BadAddressee: `host` is not 1 to 64 bytes long.
            Error: As for `broadcast`.
        """
        return self._submit(payload_of(body, headers), host, Kind.MAIL, deadline)

    def send_many(self, host: str, bodies: Iterable[Body], *, headers: Headers | None = None) -> list[Receipt]:
        """Send several durable messages to one host: all or none, with one write and one sync.

        Args:
            host: As for `send`.
            bodies: As for `broadcast_many`.
            headers: As for `broadcast_many`.

        Returns:
            One receipt for each body.

        Raises:
            Error: As for `send` and `broadcast_many`.
        """
        return self._submit_many(payloads_of(bodies, headers), host, Kind.MAIL)

    def reply(
        self,
        message: Message | MessageKey,
        body: Body,
        deadline: float | None = None,
        *,
        headers: Headers | None = None,
    ) -> Receipt:
        """Send a direct message to the sender of `message`, with `message.key` as its `in_reply_to`.

        The sender receives it among its other events, and finds the request by comparing `in_reply_to` with the
        `Receipt.key` that it kept. Replying does not acknowledge `message`.

        Args:
            message: The message to answer, of any kind but live; or its `key`, which may be from an earlier run.
            body: As for `broadcast`.
            deadline: Seconds. Makes the reply a live message, as for `broadcast`.
            headers: As for `broadcast`. Those of `message` are not copied.

        Returns:
            A receipt, which the agent updates as it learns the outcome.

        Raises:
            TypeError: `message` is neither a `Message` nor a key.
            Error: As for `broadcast`.
        """
        key = key_to_answer(message)
        return self._submit(payload_of(body, headers, key), key[0], Kind.MAIL, deadline)

    def subscribe(self, topic: str) -> Receipt:
        """Subscribe to `topic`. The subscription lasts across moves and restarts.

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

    def flush(self, timeout: float | None = None) -> bool:
        """Wait until a station has answered every message queued before this call, including those of earlier runs.

        A refusal counts as an answer: check the message's receipt.

        Args:
            timeout: Seconds to wait; None waits indefinitely.

        Returns:
            False if messages are still pending after `timeout`, or when the agent is closed or its membership ends.
        """
        return self._wait_for_station(self._flush_condition(), timeout)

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
        sender, incarnation32, number = checked_key(key)
        if sender != self.name:
            raise ValueError(f"this key is that of a message from {sender!r}; only its sender has a receipt")
        return self._tick(lambda _: self._receipt_of((incarnation32, number)))

    def receipts(self) -> list[Receipt]:
        """Return the receipts of all durable messages that are not `stored`, including those of earlier runs.

        These are the pending messages, and the newest 1,000 that are `refused`, `lost` or `unknown`, in the order of
        sending. Requests to subscribe and unsubscribe count as messages.

        Raises:
            AgentClosed: The agent is closed.
        """
        return self._tick(lambda core: list(map(self._receipt_of, core.session.outcomes.not_stored())))

    def _receipt_of(self, message: Numbered) -> Receipt:
        (incarnation32, number), state, reason = self._core.session.outcomes.find(message)
        key = self.name, incarnation32, number
        if (receipt := self._receipts.get(number)) is None or receipt.key != key:
            receipt = Receipt(self._wait_for_station, number, state, reason, key)
            if state in ("pending", "stored"):
                self._receipts.add(receipt)
        return receipt

    def _submit(self, payload: bytes, to: str | None, kind: Kind, deadline_s: float | None = None) -> Receipt:
        if deadline_s is None:
            return self._submit_many((payload,), to, kind)[0]
        return self._send_live(payload, to, kind, deadline_s, clock.now())

    def _send_live(self, body: bytes, to: str | None, kind: Kind, deadline_s: float, since: int) -> Receipt:
        def send(core: AgentCore) -> Receipt:
            live = core.send_live(body, deadline_of(deadline_s), to, kind, self._todo.live.has_room(body), since)
            receipt = Receipt(self._wait_for_station, live.number, live.state, live.reason)
            self._receipts.add(receipt)
            return receipt

        return self._tick(send)

    def _submit_many(self, bodies: Sequence[bytes], to: str | None, kind: Kind) -> list[Receipt]:
        return self._group_commit.submit(Submission(bodies, to, kind), self._lock)

    def _commit(self, group: Sequence[Submission]) -> None:
        """Save the submissions in one tick, and set their outcomes. The caller holds the lock."""
        accepted: list[tuple[Submission, range]] = []

        def queue(core: AgentCore) -> None:
            for one in group:
                try:
                    accepted.append((one, core.submit_many(one.payloads, one.to, one.kind)))
                except (LocalProtocolError, TypeError, UnicodeError) as error:
                    one.outcome = error

        try:
            self._tick(queue, submits=True)
        except AgentClosed as error:
            for one in group:
                if one.outcome is None:
                    one.fail(error)
            return
        for one, numbers in accepted:
            self._submitted += len(numbers)
            one.outcome = [self._new_receipt(number) for number in numbers]

    def _new_receipt(self, number: int) -> Receipt:
        receipt = Receipt(self._wait_for_station, number, "pending", "", self._key_of(number))
        self._receipts.add(receipt)
        return receipt

    def _flush_condition(self) -> Callable[[], bool]:
        """Return a test for whether the messages queued so far have left. It counts, because numbers can change."""
        with self._lock:
            submitted = self._submitted
        return lambda: len(self._core.session.outbox) <= self._submitted - submitted

    def _wait_for_station(self, condition: Callable[[], bool], timeout: float | None) -> bool:
        with self._lock:
            if self._todo.held_until is not None and not condition():
                self._send_held()
            self.wait_for(lambda: condition() or self._has_ended(), timeout)
            return condition()
