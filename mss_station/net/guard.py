"""The connection guard: the bounds on what the clients of a listening socket can make libzmq hold.

**The problem.** libzmq reads from every connection in a thread of its own, and shows the station only whole messages.
A client that sends part after part of a message, and never the last one, could therefore fill the station's memory
unseen. So the guard compares two counts for each connection: the bytes that libzmq has taken from it, which the kernel
knows, and the bytes of the frames that the station has read. libzmq holds the difference, the *unread* input.

**One connection's life.** The guard knows a connection by its file *descriptor*, and the rest of the station knows it
by its *channel*, which is its routing id. Only a frame shows which channel belongs to which descriptor.

1. libzmq accepts the connection, and its monitor reports the descriptor. `_accepted` adds a `Connection` to `_open`,
   `_unidentified` and `_in_handshake`.
2. The client makes its handshake. Until the kernel's counts show that it has succeeded, `measure` allows
   `HANDSHAKE_BYTES_MAX`, and from then until the first frame `FIRST_FRAME_BYTES_MAX`. If no frame comes within
   `FIRST_FRAME_WAIT`, `expire` ends the connection.
3. The first frame brings the channel and the User-Id (`_first_frame`). `_identify` moves the connection from
   `_unidentified` and `_in_handshake` to `_by_user`, and checks its key and the number of connections with that key.
4. `received` counts every part that the station reads, and `measure` compares the two counts at the times that
   guard_schedule.py chooses. On the port for hosts, a connection with a size is in `_nonempty`, and a `MemoryBudget`
   bounds the sum of those sizes.
5. The client hangs up, or the guard shuts the connection down for a `Reason`. After a revocation or an ordinary ban,
   it first waits in `_closing` for `CLOSE_GRACE`. In every case, `_ended` removes it from the collections above.
6. libzmq may still hold whole messages of the connection, which only reading frees. `ended_queues` follows them, and
   decides how many are served. The channel waits in `_lost` while they are read, and `expire` then calls `on_lost`,
   which ends the host's session.

**Special cases**, which a first reading can skip. The kernel reuses descriptors, so a frame that is read after step 5
can bear the descriptor of a newer connection. If the frame counted for that one, the revocation of one host could close
the connection of another. If the station's loop is held up, as by a slow disk, libzmq goes on reading. A second thread
then calls `enforce_budget`, which also closes all connections if the process has grown by the budget beyond what they
explain. On a system without the kernel's counts, growth_bound.py takes the place of the measurements.

**Faults of libzmq.** The table lists the faults and omissions of libzmq 4.3.5 that a client can reach. The docstring of
this package lists the assertions that are out of a host's reach.

Fault                                        Workaround                           Fix in libzmq that would remove it
-------------------------------------------  -----------------------------------  ------------------------------------
An unfinished message is kept without        `measure` ends a connection with     Limits on the size of a whole
limit, and a handshake command up to the     too many unread bytes                message and of a handshake.
size of the largest frame. The station       (`Reason.HANDSHAKE` and
sees neither, and `alloc_assert` aborts      `Reason.UNFINISHED`).
when memory runs out.

A heartbeat behind a full receive queue,     The hosts' receive queues have no    No abort, so that the queues can
followed by a reset, aborts in               limit. memory_budget.py,             have a limit. The budget would still
`stream_engine_base` (`!_io_error`,          ended_queues.py and                  be needed for the sum of all
`_input_stopped`; libzmq's issue 4364).      growth_bound.py bound their memory   connections and for their output,
                                             instead.                             and growth_bound.py for the first
                                                                                  fault.

In `curve_mechanism_base`, the monitor       The hosts' monitor does not follow   Preserving `errno`.
event for a damaged frame overwrites         protocol errors, so a wrong
`errno`. libzmq takes the error for a full   station key is reported as another
queue, and never frees the connection.       protocol.

`router` aborts on a duplicate routing id    Ids are random (`seed_ids`), and     No abort on a duplicate. ZAP's id
if a client presents the next automatic      ZAP overrides the client's.          would stay, because it also keeps a
one.                                                                              client from taking the id of
                                                                                  another's former connection.

No outcome of the handshake is reported      other_protocols.py infers their      A monitor event for such a client.
for a client that does not speak ZMTP 3.     number from the other events.

No end is reported for the connections of    `measure` looks for closed           The usual monitor event.
an address that has been unbound.            descriptors.

There is no interface to measure or end      `Accepted` uses libzmq's             Such an interface, by routing id.
one accepted connection.                     descriptor, and `_first_frame`       The rules for keys, bans and silent
                                             copes with the reuse of its          clients would stay.
                                             number.

Times are monotonic microseconds.
"""

from __future__ import annotations

import itertools
import logging
from collections.abc import Callable
from enum import Enum
from typing import Final

import zmq

from roamcast.middleware.model.settings import MIB, SECOND
from roamcast.mss_station.net.auth import AuthState, user_id
from roamcast.mss_station.net.connection import Connection
from roamcast.mss_station.net.ended_queues import EndedQueue, EndedQueues
from roamcast.mss_station.net.memory_budget import MemoryBudget
from roamcast.mss_station.net.other_protocols import OtherProtocols
from roamcast.mss_station.system.metrics import Metrics
from roamcast.transport.limits import UP_FRAME_BYTES_MAX
from roamcast.transport.sockets.accepted import Accepted, SocketCounters, wire_bytes
from roamcast.transport.sockets.context import has_input
from roamcast.transport.sockets.listener import Listener
from roamcast.transport.sockets.station import HOSTS, HandshakeMonitor

HANDSHAKE_BYTES_MAX: Final = 8 << 10
FIRST_FRAME_BYTES_MAX: Final = 1 << 20
UNREAD_BYTES_MAX: Final = 20 << 20
"""The limit on a port without a budget."""
UNFINISHED_BYTES_MAX: Final = 2 << 20
"""The limit of a stuck connection. If its message ended, all other hosts would wait while its parts are skipped."""
CONNECTIONS_PER_KEY_MAX: Final = 4
FIRST_FRAME_WAIT: Final = 60 * SECOND
"""Twice the time for a handshake. Until its first frame, the station cannot tell whose connection it is."""
CLOSE_GRACE: Final = 5 * SECOND
"""The delay before the connection of a revoked or banned host is closed, so that the station's last frames reach it."""

LAST_FRAMES: Final = SECOND
"""The time after the end of a connection in which its last frames are read and served."""
LAST_FRAMES_WHEN_BEHIND: Final = 10 * SECOND

SRCFD: Final = int(zmq.SRCFD)

_log = logging.getLogger("roamcast.station")


class Reason(Enum):
    """Why the station ends a connection. The name is that of the counter, and the value is for the log."""

    HANDSHAKE = f"it sent more than {HANDSHAKE_BYTES_MAX >> 10} KiB before it was authenticated"
    UNFINISHED = "it sent too much without finishing a message"
    SILENT = f"it sent no frame in its first {FIRST_FRAME_WAIT // SECOND} s"
    SURPLUS = f"its key has {CONNECTIONS_PER_KEY_MAX} newer connections"
    KEY = "its key was revoked or replaced"
    BANNED = "it broke the protocol"
    MEMORY = "its queues did not fit into settings/connection-memory-max"


ROUTINE: Final = (Reason.SILENT, Reason.SURPLUS, Reason.KEY)
"""Reasons that also apply to correct clients, such as those whose network has lost their earlier connections."""


class PortGuard:
    """The connections of one listening socket. Create it before the socket accepts any, and read its `monitor`.

    Args:
        domain: The socket's ZAP domain.
        auth_state: Returns the present state of a User-Id.
        budget: The bound on the sum of the connections, if there is one.
    """

    def __init__(
        self,
        listener: Listener,
        domain: str,
        auth_state: Callable[[str], AuthState],
        metrics: Metrics,
        now: Callable[[], int],
        budget: MemoryBudget | None = None,
    ) -> None:
        self.monitor = HandshakeMonitor(listener, self._accepted, self._ended, protocol_errors=domain != HOSTS)
        self.budget = budget
        self.ended_queues = EndedQueues()
        self._nonempty: dict[Connection, None] = {}
        """The connections whose size was not zero at their last measurement."""
        self._listener = listener
        self._domain = domain
        self._auth_state = auth_state
        self._metrics = metrics
        self._now = now
        self._open: dict[int, Connection] = {}
        """By descriptor, in the order in which `measure` visits them."""
        self._unidentified: dict[Connection, None] = {}
        """Oldest first."""
        self._in_handshake: set[Connection] = set()
        """The open connections that are not known to have finished their handshake."""
        self._by_user: dict[str, list[Connection]] = {}
        self._closing: dict[Connection, tuple[int, Reason]] = {}
        """The connections that are to be ended, earliest first."""
        self.is_cleared_out = False
        """Whether `clear_out` has been called, and the port has not been reopened."""
        self._cleared: list[Accepted] = []
        self._have_keys_changed = False
        self._other_protocols = OtherProtocols(self.monitor, domain, metrics)
        self._lost: dict[bytes, int] = {}
        """The channels whose connections have ended, with the time, oldest first."""
        self.on_lost: Callable[[bytes], None] = lambda channel: None
        """Called with the channel of each connection that has ended, once its last frames have been read."""

    def __len__(self) -> int:
        return len(self._open)

    def close(self) -> None:
        """Stop following the socket. Call this before closing it."""
        self.monitor.close()

    @property
    def is_full(self) -> bool:
        """Whether the queues of ended connections alone exceed the budget, so that no new one must begin."""
        return self.is_cleared_out or (self.budget is not None and self.ended_queues.size > self.budget.limit)

    def clear_out(self) -> None:
        """End all connections to free their memory, and admit no new one until `reopen_if_empty` succeeds."""
        self.monitor.catch_up()
        self.is_cleared_out, self._cleared = True, [each.tcp for each in self._open.values()]
        for connection in list(self._open.values()):
            self._shut_down(connection, discard_output=True)
        if self._cleared:
            self._metrics.count("connections_closed.memory", len(self._cleared))
            text = "the station has grown by over connection-memory-max, and cannot tell which connection is the cause"
            self._metrics.line(logging.WARNING, "connections_closed", text)

    def reopen_if_empty(self) -> bool:
        """Admit connections again if libzmq has freed all those of `clear_out`. Return whether it has."""
        while self._cleared and not self._cleared[-1].is_open:
            self._cleared.pop()
        self.is_cleared_out = bool(self._cleared or has_input(self._listener))
        return not self.is_cleared_out

    def received(self, channel: bytes, part: zmq.Frame) -> bool:
        """Account for a message part, and return whether to serve it. Call this for every part after the routing id."""
        ended_queues, size = self.ended_queues, wire_bytes(len(part))
        if not part.more:
            ended_queues.messages += 1
        if channel in ended_queues.by_channel:
            return ended_queues.take(channel, size)
        connection = self._open.get(part.get(SRCFD))
        if connection is None or connection.channel != channel:
            self._first_frame(channel, part)
        else:
            connection.read += size
        return True

    def _first_frame(self, channel: bytes, part: zmq.Frame) -> None:
        self.monitor.catch_up()
        connection = None if channel in self._lost else self._open.get(part.get(SRCFD))
        intake = None if connection is None else connection.tcp.intake()
        user = user_id(part) or ""
        if connection is None or not (intake is None or intake.is_authenticated):
            self.ended_queues.add(channel, EndedQueue(user))  # it has ended, and another may have its descriptor
            return
        if connection.channel:  # one of the two channels belongs to the descriptor's previous connection
            connection.displaced = {**(connection.displaced or {}), connection.channel: connection.read}
        connection.read = (connection.displaced or {}).get(channel, 0) + wire_bytes(len(part))
        if intake is not None:
            self._update_size(connection, intake)
        self._identify(connection, channel, user)

    def keys_changed(self) -> None:
        """End the connections whose keys are no longer valid, after `CLOSE_GRACE`."""
        self._have_keys_changed = True

    def ban(self, channel: bytes) -> None:
        """End the connection of a client that has broken the protocol, after `CLOSE_GRACE`."""
        for connection in self._open.values():
            if connection.channel == channel:
                self._end_after_grace(connection, Reason.BANNED)

    def close_user(self, user: str) -> None:
        """End all connections of a User-Id at once, for a violation that holds up the other clients."""
        for connection in list(self._by_user.get(user, ())):
            self._end(connection, Reason.BANNED)

    def retire_ended_queues(self) -> None:
        """Forget the ended connections whose frames have all been read."""
        if self.ended_queues.by_channel:
            for channel in self.ended_queues.retire(len(self._open), is_socket_empty=not has_input(self._listener)):
                self._forget_output(channel)

    def _forget_output(self, channel: bytes) -> None:
        if self.budget is not None:
            self.budget.written.pop(channel, None)

    def expire(self) -> None:
        """End the connections whose time is up, and report those that have ended."""
        self.monitor.catch_up()
        if self._have_keys_changed:
            self._have_keys_changed = False
            for user, connections in self._by_user.items():
                if self._auth_state(user) is AuthState.INVALID:
                    for connection in connections:
                        self._end_after_grace(connection, Reason.KEY)
        now = self._now()
        for connection, (_, reason) in list(itertools.takewhile(lambda due: due[1][0] <= now, self._closing.items())):
            self._end(connection, reason)
        for connection in list(itertools.takewhile(lambda c: c.since + FIRST_FRAME_WAIT <= now, self._unidentified)):
            self._end(connection, Reason.SILENT)
        if self._lost:
            wait = LAST_FRAMES_WHEN_BEHIND if has_input(self._listener) else LAST_FRAMES
            for channel, _ in list(itertools.takewhile(lambda lost: lost[1] + wait <= now, self._lost.items())):
                del self._lost[channel]
                self._forget_output(channel)
                self.on_lost(channel)

    def measure(self, count: int | None = None) -> None:
        """End those of the next `count` connections, or of all, for which libzmq holds too much."""
        self.monitor.catch_up()
        for descriptor in list(itertools.islice(self._open, count)):
            connection = self._open[descriptor] = self._open.pop(descriptor)
            if (intake := connection.tcp.intake()) is None:
                if not connection.tcp.is_open:  # libzmq reports no end for the connections of an unbound address
                    self._ended(descriptor)
                continue
            self._update_size(connection, intake)
            if not intake.is_authenticated:
                if intake.taken > HANDSHAKE_BYTES_MAX:
                    self._end(connection, Reason.HANDSHAKE)
            elif self._is_unfinished(connection, intake.taken - connection.read):
                self._end(connection, Reason.UNFINISHED)
        if self.budget is not None and self.budget.may_be_exceeded(self._nonempty, self.ended_queues.size):
            self.budget.enforce(self._nonempty, self.ended_queues.size)
            for connection in [each for each in self._nonempty if each.is_too_large]:
                self._ended(connection.tcp.descriptor)

    def enforce_budget(self, growth: int) -> None:
        """Shut down the connections that exceed the budget. Safe from another thread; `monitor` reports their end.

        `growth` is that of the process since the loop was held up. A client that sends and hangs up between two calls
        leaves a queue that only this shows. If such queues exceed the budget, any connection could be the next.
        """
        if self.budget is None:
            return
        connections = self._open.copy().values()
        self.budget.enforce(connections, self.ended_queues.size)
        if growth - sum(each.size for each in connections if each.is_too_large or each.tcp.is_open) > self.budget.limit:
            _log.warning("connections_closed: the station is held up, and has grown by over connection-memory-max")
            for each in connections:
                each.tcp.shut_down(discard_output=True)

    def _update_size(self, connection: Connection, intake: SocketCounters) -> None:
        if self.budget is not None:
            self.budget.update_size(connection, intake)
            self._check_stuck(connection, intake.taken - connection.read)
            if connection.size:
                self._nonempty[connection] = None
            else:
                self._nonempty.pop(connection, None)

    def _check_stuck(self, connection: Connection, unread: int) -> None:
        """Mark a connection as stuck if it has more than one frame of unread input, and still yields no message.

        It is then sending an unfinished multipart message. Without the mark, the budget could close a busy agent in its
        place.
        """
        if unread <= UP_FRAME_BYTES_MAX + HANDSHAKE_BYTES_MAX:
            connection.is_stuck, connection.backed_up = False, None
            return
        if connection.backed_up is None or connection.backed_up[0] != connection.read:
            connection.is_stuck, connection.backed_up = False, (connection.read, self.ended_queues.messages)
        if connection.backed_up[1] < self.ended_queues.rounds_ago(len(self._open)) or not has_input(self._listener):
            connection.is_stuck = True

    def _is_unfinished(self, connection: Connection, unread: int) -> bool:
        if not connection.channel:
            return unread > FIRST_FRAME_BYTES_MAX
        if self.budget is not None:
            return connection.is_stuck and unread > UNFINISHED_BYTES_MAX
        return unread > UNREAD_BYTES_MAX and self._auth_state(connection.user) is not AuthState.TRUSTED

    def report_other_protocols(self) -> None:
        """Log the connections that began with something other than a ZeroMQ greeting."""
        self.monitor.catch_up()
        self._other_protocols.report(
            past_handshake=len(self._open) - len(self._in_handshake),
            is_settled=not (self._in_handshake or self.is_cleared_out),
        )

    def _accepted(self, descriptor: int) -> None:
        self._ended(descriptor)
        if (tcp := Accepted.find(descriptor, self._listener.port)) is not None:
            connection = self._open[descriptor] = Connection(tcp, self._now())
            self._unidentified[connection] = None
            self._in_handshake.add(connection)

    def _ended(self, descriptor: int) -> None:
        if (connection := self._open.pop(descriptor, None)) is None:
            return
        self._unlist(connection)
        self._in_handshake.discard(connection)
        self._nonempty.pop(connection, None)
        for channel in connection.displaced or ():
            self._lost.setdefault(channel, self._now())
        if connection.channel:
            self._lost.setdefault(connection.channel, self._now())
            closed = connection.tcp if connection.is_too_large else None
            left = connection.size_after_end
            self.ended_queues.add(connection.channel, EndedQueue(connection.user, left, closed, bool(closed and left)))
        if connection.is_too_large:
            self._report(connection, Reason.MEMORY, f" (up to {connection.size / MIB:.0f} MiB)")

    def _unlist(self, connection: Connection) -> None:
        self._unidentified.pop(connection, None)
        self._closing.pop(connection, None)
        if connection.channel:
            self._by_user[connection.user].remove(connection)
            if not self._by_user[connection.user]:
                del self._by_user[connection.user]

    def _identify(self, connection: Connection, channel: bytes, user: str) -> None:
        """Record whose connection this is.

        A late frame of the descriptor's previous connection can cause a wrong identity, which the next frame corrects.
        """
        self._unlist(connection)
        connection.channel, connection.user = channel, user
        connection.is_exempt = self.budget is not None and self.budget.is_exempt(user)
        self._in_handshake.discard(connection)
        connections = self._by_user.setdefault(user, [])
        connections.append(connection)
        auth_state = self._auth_state(user)
        if auth_state is AuthState.INVALID:
            self._end_after_grace(connection, Reason.KEY)
        if auth_state is AuthState.BANNED:
            self._end(connection, Reason.BANNED)
        elif self.budget is not None and user in self.ended_queues.users:  # it was opened before the refusals began
            self._end(connection, Reason.MEMORY)
        elif auth_state is not AuthState.TRUSTED and len(connections) > CONNECTIONS_PER_KEY_MAX:
            self._end(connections[0], Reason.SURPLUS)

    def _end_after_grace(self, connection: Connection, reason: Reason) -> None:
        self._closing.setdefault(connection, (self._now() + CLOSE_GRACE, reason))

    def _end(self, connection: Connection, reason: Reason) -> None:
        # Without a reset, a client that has filled the TCP window stays blocked in its write.
        if self._shut_down(connection, discard_output=reason in (Reason.SURPLUS, Reason.UNFINISHED)):
            self._report(connection, reason)

    def _shut_down(self, connection: Connection, *, discard_output: bool) -> bool:
        """End a connection. Return False if it had already been shut down or closed."""
        self._ended(connection.tcp.descriptor)
        if connection.is_too_large or not connection.tcp.is_open:
            return False
        if connection.channel:
            self.ended_queues.by_channel[connection.channel].tcp = connection.tcp
        connection.tcp.shut_down(discard_output=discard_output)
        return True

    def _report(self, connection: Connection, reason: Reason, detail: str = "") -> None:
        client, address, code = connection.client, connection.tcp.address, reason.name.lower()
        self._metrics.count(f"connections_closed.{code}")
        self._metrics.line(
            logging.INFO if reason in ROUTINE else logging.WARNING,
            "connection_closed",
            f"{client} at {address}, on the port for {self._domain}: {reason.value}{detail}",
            (self._domain, client, code),
            {"client": client, "address": address, "port": self._domain, "reason": code},
        )
