"""An agent process: runs several hosts, obeys JSON commands, and writes an application log (see history.py).

Usage: ``python worker.py LOG``. Each line on stdin is a command, ``{"id": 1, "do": NAME, "host": HOST, ...}``, and is
answered by one line on stdout. At the end of stdin the process closes all agents and exits.

    open        Open the agent with the credential `file`. Optional: `seed`, `via`, `journal`, `settings` (fields of
                `AgentSettings`), `ack_every`, the most messages that one acknowledgement covers, and `poll_s`.
    close       Acknowledge all delivered messages and close the agent.
    send        Send `count` messages of `size` bytes to `to` (null: broadcast), as fast as the agent accepts them.
                Optional for a broadcast: `topic` and `retain`.
    load        For `duration_s`, send `rate` messages per second at random. The fraction `direct` goes to one of the
                hosts `to`, the fraction `on_topics` to one of `topics`, and the rest are broadcasts. About every
                `roam_s` (0: never), move to one of `stations` (null: any that the agent knows). About every
                `toggle_s`, subscribe to one of `toggled` or unsubscribe from it. Subscribe to the topics `kept`,
                also after their subscriptions have ended. Answer the fraction `answered` of the other hosts' messages
                with a reply or a broadcast. Make the fraction `batched` of the calls with several messages. The topic
                fields, `answered` and `batched` are optional.
    quiet       Cancel `load`.
    move        Call `Agent.move` for each of `stations`, without waiting in between.
    read        Stop (`enabled` false) or resume calling `Agent.receive`.
    status      Return `Agent.status`, with `ended`, `backlog` (messages of `send` that are still to be sent), `sent`
                (the uid of the last message sent) and `heard` (that of the last one received from each host).
    receipts    Log the present receipt of each message in `keys` (uid -> key), which may be from an earlier process.
    subscribe, unsubscribe (with `topic`), suspend, resume, network_changed
                Call the agent's method of that name.

Each host has one thread, so its log lines are in program order.
"""

from __future__ import annotations

import contextlib
import json
import os
import queue
import random
import sys
import threading
import time
import zlib
from collections import deque
from collections.abc import Callable
from pathlib import Path
from typing import Any

sys.path.insert(0, str(Path(__file__).resolve().parents[2]))

from examples.demo.load import Load
from roamcast.mh_agent import (
    Agent,
    AgentEnded,
    AgentSettings,
    Discontinuity,
    Event,
    LocalProtocolError,
    Message,
    OutboxFull,
    Presence,
    Receipt,
    Status,
    Subscription,
)

POLL_S = 0.05
"""The longest time that a host waits for an event before it checks for commands, unless `open` has `poll_s`."""

BURST = 20
"""The most backlog messages that are sent between two calls of `receive`."""

WATCHED_RECEIPTS = 2_000
"""The number of settled receipts that are watched, because `stored` can still change to `lost` or `refused`."""

WATCH_INTERVAL_S = 0.25

RETAINED_FRACTION = 0.3
"""The fraction of random topic messages that is retained."""

BODY_BYTES = 64

Json = dict[str, Any]


class Log:
    """An application log. Each line is a single write, so a kill can truncate only the last line."""

    def __init__(self, path: str) -> None:
        self._file = os.open(path, os.O_WRONLY | os.O_CREAT | os.O_APPEND, 0o600)

    def write(self, event: str, host: str, **fields: Any) -> None:
        """Append one event, timed in microseconds of the monotonic clock, which all local processes share."""
        line = {"event": event, "host": host, **fields, "t": time.monotonic_ns() // 1_000}
        os.write(self._file, json.dumps(line, separators=(",", ":")).encode() + b"\n")


def pack(uid: str, size: int) -> bytes:
    """Return a message body: a checksum, the message's uid, and padding up to `size` bytes."""
    text = uid.encode() + b"\n"
    text += b"." * (size - len(text) - 4)
    return zlib.crc32(text).to_bytes(4, "big") + text


def unpack(message: Message) -> str:
    """Return the uid in a body. A wrong checksum or sender yields a uid that nobody sent, which the checker reports."""
    body = message.body
    if zlib.crc32(body[4:]).to_bytes(4, "big") != body[:4]:
        return "damaged"
    uid = body[4:].partition(b"\n")[0].decode()
    return uid if uid.partition(".")[0] == message.sender else f"{uid}, attributed to {message.sender}"


class Host(threading.Thread):
    """The thread of one host. `command` is its `open` command, and `tag` makes its uids unique across restarts."""

    def __init__(self, command: Json, log: Log, reply: Callable[..., None], tag: str) -> None:
        super().__init__(name=command["host"], daemon=True)
        self.host: str = command["host"]
        self.commands: queue.SimpleQueue[Json] = queue.SimpleQueue()
        self._open_command = command
        self._close_command: Json | None = None
        self._log = log
        self._reply = reply
        self._tag = tag
        self._rng = random.Random(f"{command.get('seed', 0)} {self.host}")
        self._ack_every: int = command.get("ack_every", 16)
        self._poll_s: float = command.get("poll_s", POLL_S)
        self._sent = 0
        self._last_sent: str | None = None
        self._heard: dict[str, str] = {}
        self._reading = True
        self._load: Load | None = None
        self._subscribed: set[str] = set()
        """The topics that this process has subscribed to. Those of earlier processes are unknown."""
        self._backlog: deque[tuple[str | None, int, str, bool]] = deque()
        self._unacknowledged: list[tuple[str, Message]] = []
        self._pending: list[tuple[str, Receipt]] = []
        self._watched: deque[tuple[str, Receipt]] = deque(maxlen=WATCHED_RECEIPTS)
        self._watch_at = 0.0
        self._ended: str | None = None

    def run(self) -> None:
        """Open the agent and serve commands until `close`."""
        command = self._open_command
        try:
            agent = Agent(
                command["file"],
                via=command.get("via", "auto"),
                on_status=self._on_status,
                journal=command.get("journal"),
                settings=AgentSettings(**command.get("settings", {})),
            )
        except Exception as error:
            self._reply(command, error=f"{type(error).__name__}: {error}")
            return
        with agent:
            self._log.write("start", self.host)
            self._reply(command)
            while self._close_command is None:
                self._step(agent)
            self._acknowledge(agent)
        self._log_receipts()
        self._log_changed_receipts()
        self._log.write("end", self.host)
        self._reply(self._close_command)

    def _on_status(self, status: Status) -> None:
        """Log a change of the agent's status. Runs in a thread of the agent."""
        if status["state"] == "open":
            self._log.write("attached", self.host, station=status["station"], epoch=status["epoch"])
        elif status["problem"]:
            self._log.write("problem", self.host, text=status["problem"])

    def _step(self, agent: Agent) -> None:
        """Run the queued commands, send what is due, and receive at most one event."""
        while not self.commands.empty():
            command = self.commands.get()
            try:
                self._execute(agent, command)
            except Exception as error:
                self._reply(command, error=f"{type(error).__name__}: {error}")
        if self._close_command is not None:
            return
        timeout_s = self._poll_s
        if self._load is not None:
            for topic in self._load.kept:
                if topic not in self._subscribed:
                    self._set_subscribed(agent, topic, True)
            now = time.monotonic()
            if (due := self._load.pop_due(now)) is not None:
                self._perform(agent, self._load, *due)
            timeout_s = min(timeout_s, self._load.idle_s(now))
        for _ in range(min(BURST, len(self._backlog))):
            if not self._send(agent, *self._backlog[0]):
                break
            self._backlog.popleft()
            timeout_s = 0.0
        self._receive(agent, timeout_s)
        self._log_receipts()

    def _perform(self, agent: Agent, load: Load, action: str, target: str | None) -> None:
        match action:
            case "move":
                self._roam(agent, load.stations)
            case "toggle" if target is not None:
                self._set_subscribed(agent, target, target not in self._subscribed)
            case "publish":
                retain = self._rng.random() < RETAINED_FRACTION
                self._send(agent, None, BODY_BYTES, target or "", retain, count=1 if retain else load.draw_count())
            case _:
                self._send(agent, target, BODY_BYTES, count=load.draw_count())

    def _execute(self, agent: Agent, command: Json) -> None:
        match command["do"]:
            case "close":
                self._close_command = command
                return
            case "send":
                message = (command["to"], command["size"], command.get("topic", ""), command.get("retain", False))
                self._backlog += [message] * command["count"]
            case "load":
                self._load = Load(command, self._rng)
            case "quiet":
                self._load = None
            case "move":
                self._move(agent, command["stations"])
            case "subscribe" | "unsubscribe" as call:
                self._set_subscribed(agent, command["topic"], call == "subscribe")
            case "suspend" | "resume" | "network_changed" as name:
                self._log.write(name, self.host)
                getattr(agent, name)()
            case "read":
                self._reading = command["enabled"]
            case "receipts":
                for uid, key in command["keys"].items():
                    self._log.write("receipt", self.host, uid=uid, outcome=agent.receipt(key).state)
            case "status":
                own = {"ended": self._ended, "backlog": len(self._backlog), "sent": self._last_sent}
                self._reply(command, status={**agent.status, **own, "heard": self._heard})
                return
            case other:
                raise ValueError(f"unknown command {other!r}")
        self._reply(command)

    def _send(
        self,
        agent: Agent,
        to: str | None,
        size: int,
        topic: str = "",
        retain: bool = False,
        *,
        re: Message | None = None,
        count: int = 1,
    ) -> bool:
        """Send `count` messages in one call, or one reply to `re`. Return False if the outbox is full."""
        uids = [f"{self.host}.{self._tag}.{self._sent + index}" for index in range(1, count + 1)]
        self._sent += count
        body, *more = bodies = [pack(uid, size) for uid in uids]
        audience = {"to": to, "topic": topic, "retain": retain} if topic else {"to": to}
        for uid in uids:
            self._log.write("call", self.host, uid=uid, **audience)
        try:
            if more:
                receipts = agent.broadcast_many(bodies, topic or None) if to is None else agent.send_many(to, bodies)
            elif to is None:
                receipts = [agent.broadcast(body, topic or None, retain)]
            else:
                receipts = [agent.send(to, body) if re is None else agent.reply(re, body)]
        except OutboxFull:
            for uid in uids:
                self._log.write("failed", self.host, uid=uid)
            return False
        for uid, receipt in zip(uids, receipts, strict=True):
            self._log.write("sent", self.host, uid=uid, key=receipt.key, **audience)
            self._pending.append((uid, receipt))
        self._last_sent = uids[-1]
        return True

    def _set_subscribed(self, agent: Agent, topic: str, subscribed: bool) -> None:
        self._log.write("request", self.host, topic=topic, state="in" if subscribed else "out")
        with contextlib.suppress(OutboxFull):
            if subscribed:
                agent.subscribe(topic)
                self._subscribed.add(topic)
            else:
                agent.unsubscribe(topic)
                self._subscribed.discard(topic)

    def _move(self, agent: Agent, stations: list[str]) -> None:
        for station in stations:
            self._log.write("move", self.host, station=station)
            agent.move(station)

    def _roam(self, agent: Agent, stations: list[str] | None) -> None:
        station = self._rng.choice(stations or agent.status["stations"])
        with contextlib.suppress(LocalProtocolError):  # the agent has just learned that this station is retired
            self._move(agent, [station])

    def _receive(self, agent: Agent, timeout_s: float) -> None:
        if not self._reading:
            time.sleep(timeout_s)
            return
        try:
            event = agent.receive(timeout=timeout_s)
        except AgentEnded as error:
            self._log.write("ended", self.host, text=str(error))
            self._ended = str(error)
            self._reading = False
            return
        if event is None:
            self._acknowledge(agent)
        elif isinstance(event, Message) and not event.retained:
            uid = unpack(event)
            topic_fields = {"topic": event.topic, "stamp": event.stamp} if event.topic else {}
            self._log.write("delivered", self.host, uid=uid, **topic_fields)
            self._heard[event.sender] = uid
            self._answer(agent, event)
            self._unacknowledged.append((uid, event))
            if len(self._unacknowledged) >= self._rng.randint(1, self._ack_every):
                self._acknowledge(agent)
        else:
            self._acknowledge(agent)
            self._log_notification(agent, event)

    def _answer(self, agent: Agent, message: Message) -> None:
        answer = None if self._load is None or message.sender == self.host else self._load.draw_answer()
        if answer == "reply":
            self._send(agent, message.sender, BODY_BYTES, re=message)
        elif answer == "broadcast":
            self._send(agent, None, BODY_BYTES)

    def _log_notification(self, agent: Agent, event: Event) -> None:
        """Log an event other than a new message, and acknowledge it at once."""
        if isinstance(event, Message):
            self._log.write("retained", self.host, uid=unpack(event), topic=event.topic, stamp=event.stamp)
        elif isinstance(event, Presence):
            value = {"of": event.host, "attempt": event.attempt, "online": event.online, "stamp": event.stamp}
            self._log.write("presence", self.host, retain=event.retained, **value)
        elif isinstance(event, Subscription):
            self._log.write("change", self.host, topic=event.topic, state=event.state, reason=event.reason)
            if event.state != "subscribed":
                self._subscribed -= {event.topic} if event.topic else self._subscribed
        else:
            self._log.write("gap" if isinstance(event, Discontinuity) else "lost", self.host)
        event.ack()
        if isinstance(event, Subscription):
            status = agent.status
            epoch = status["epoch"] if status["state"] == "open" else 0
            self._log.write("change_acked", self.host, topic=event.topic, epoch=epoch)

    def _acknowledge(self, agent: Agent) -> None:
        if self._unacknowledged:
            uid, _ = self._unacknowledged[-1]
            self._log.write("acking", self.host, uid=uid)
            agent.ack(message for _, message in self._unacknowledged)
            self._log.write("acked", self.host, uid=uid)
            self._unacknowledged.clear()

    def _log_receipts(self) -> None:
        still_pending = []
        for uid, receipt in self._pending:
            if receipt.state == "pending":
                still_pending.append((uid, receipt))
            else:
                self._log.write("receipt", self.host, uid=uid, outcome=receipt.state)
                self._watched.append((uid, receipt))
        self._pending = still_pending
        if time.monotonic() >= self._watch_at:
            self._watch_at = time.monotonic() + WATCH_INTERVAL_S
            self._log_changed_receipts()

    def _log_changed_receipts(self) -> None:
        """Log stored messages that were later lost with their station, or refused at their place in the order."""
        for uid, receipt in list(self._watched):
            if receipt.state in ("lost", "refused"):
                self._log.write("receipt", self.host, uid=uid, outcome=receipt.state)
                self._watched.remove((uid, receipt))


def main(arguments: list[str]) -> int:
    """Serve commands until stdin ends."""
    log = Log(arguments[0])
    tag = Path(arguments[0]).stem
    hosts: dict[str, Host] = {}
    lock = threading.Lock()

    def reply(command: Json, **fields: Any) -> None:
        with lock:
            print(json.dumps({"id": command.get("id"), **fields}), flush=True)

    for line in sys.stdin:
        command = json.loads(line)
        host = hosts.get(command["host"])
        if command["do"] == "open":
            hosts[command["host"]] = host = Host(command, log, reply, tag)
            # A thread that waits for the GIL wakes once per interval. On a busy machine, many would starve its holder.
            sys.setswitchinterval(max(sys.getswitchinterval(), 0.002 * len(hosts)))
            host.start()
        elif host is None or not host.is_alive():
            reply(command, error=f"{command['host']} is not open in this process")
        else:
            host.commands.put(command)
    for host in hosts.values():
        host.commands.put({"do": "close"})
    for host in hosts.values():
        host.join()
    return 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
