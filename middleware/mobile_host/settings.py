"""The agent's limits and timers."""

from __future__ import annotations

from dataclasses import dataclass

from roamcast.middleware.model.settings import MIB, MS, SECOND

DEADLINE_S_MAX = 86_400


class Default(int):
    """The default of a timer that the agent adapts. The type tells it from an equal value that was passed."""

    __slots__ = ()


TTL_S_MAX = 3_650 * 86_400
"""The longest lifetime of a durable message, in seconds."""


def deadline_of(seconds: float) -> float:
    """Convert a live message's deadline from seconds to microseconds.

    Raises:
        TypeError: it is not a number.
        ValueError: it is not positive, or longer than a day.
    """
    _check_seconds("deadline", seconds, DEADLINE_S_MAX)
    return seconds * 1e6


def ttl_of(seconds: float) -> int:
    """Convert a durable message's `ttl` from seconds to microseconds.

    Raises:
        TypeError: it is not a number.
        ValueError: it is not positive, or longer than ten years.
    """
    _check_seconds("ttl", seconds, TTL_S_MAX, "; pass None for no limit")
    return max(1, round(seconds * 1e6))


def _check_seconds(name: str, seconds: float, most: int, remedy: str = "") -> None:
    if isinstance(seconds, bool) or not isinstance(seconds, (int, float)):
        raise TypeError(f"{name} must be a number of seconds (int or float), not {type(seconds).__name__}")
    if not 0 < seconds <= most:
        raise ValueError(f"{name} must be greater than 0 and at most {most} seconds{remedy}")


@dataclass(frozen=True, kw_only=True, slots=True)
class AgentSettings:
    """The limits and timers of an agent. Sizes are in bytes, and **durations are in microseconds**.

    Pass only the fields to change: `Agent(file, settings=AgentSettings(outbox_entries=10_000))`.
    """

    outbox_entries: int = 1_000
    """Messages that may wait for a station. Beyond this, sending raises `OutboxFull`."""
    outbox_bytes: int = 8 * MIB
    """Bytes of bodies that may wait for a station. Beyond this, sending raises `OutboxFull`."""
    idempotency_keys: int = 10_000
    """The newest idempotency keys that are remembered, at 32 bytes of state each. The key of a pending message is
    remembered in any case."""
    message_bytes_max: int = 256 << 10
    """The largest body in bytes, until a station reports the group's limit."""
    name_bytes_max: int = 64
    """The longest recipient name in bytes. The wire format allows no more than the default."""
    topic_bytes_max: int = 96
    """The longest topic name in bytes. The wire format allows no more than the default."""
    window_entries: int = 512
    """Unacknowledged messages that a station may send, until a station reports the group's window."""
    window_excess: int = 64
    """The agent disconnects from a station that exceeds its window by this factor. Some excess is normal, because a
    frame that several hosts share holds all messages of one tick."""
    ack_entries: int = 256
    """An ACK is sent after this many acknowledged messages, or after a quarter of the window if that is less."""
    ack_bytes: int = 256 << 10
    """An ACK is sent after this many acknowledged bytes, or after a quarter of the window's bytes if that is less."""
    ack_delay: int = SECOND
    """Microseconds for which an acknowledgement may wait before an ACK is sent."""
    ping_active: int = Default(5 * SECOND)
    """Microseconds between pings after traffic, and while anything is unacknowledged. The default is 3 s once the
    host's resume token is valid. A confirmed message counts as an answered ping, unless you pass a value for this or
    for `active_period`."""
    active_period: int = Default(30 * SECOND)
    """Microseconds after the last traffic for which pings continue at the interval `ping_active`. A lone message after
    so long a pause causes no pings, unless you pass a positive value for this or for `ping_active`."""
    ping_idle: int = 240 * SECOND
    """Microseconds between pings on an idle connection. The agent shortens the interval behind a NAT."""
    answer_timeout: int = Default(10 * SECOND)
    """Microseconds after which an unanswered ping, message or request to leave ends the session. With a valid token,
    the default for a station that is entirely silent is 3 s on a fast link, and up to 10 s on a slow one."""
    allowance_max: int = 20 * SECOND
    """The link's measured delay is added to every timeout, up to this many microseconds."""
    timeout_backoff_max: int = 120 * SECOND
    """After a transfer has timed out, and while no station is quick, the agent waits longer for an answer, by up to
    this many microseconds."""
    slowest_bytes_per_s: int = 300
    """Received messages extend the timeouts by their line time at this rate. A quarter of 10 kbit/s leaves room for
    stalls and for other traffic."""
    stall_notice: int = 3 * SECOND
    """Microseconds after which `status["problem"]` reports an unanswered message or ping."""
    freeze: int = 10 * SECOND
    """If a timer fires this many microseconds late, the agent assumes that the device slept, and tests the link."""
    suspect_timeout: int = 2 * SECOND
    """Microseconds to wait for the answer to the ping that tests the link after sleep."""
    wait_grace: int = 15 * SECOND
    """Microseconds for which timeouts are suspended when a station asks the host to wait."""
    attach_timeout: int = 2 * SECOND
    """Microseconds to wait for a handshake before also trying the next station, and again for the answer to HELLO."""
    redial: int = 5 * SECOND
    """Microseconds for which a handshake must have run before a second connection to that station is opened.
    If the station has accepted the TCP connection, half of `handshake_timeout` applies instead."""
    handshake_timeout: int = 40 * SECOND
    """Microseconds after which a connection that is not in use is closed, including its name lookup."""
    backoff: int = 500 * MS
    """The longest pause in microseconds after all stations have failed once. It doubles with each failed round, and
    the actual pause is random."""
    backoff_max: int = 8 * SECOND
    """The upper limit of that pause in microseconds."""
    settled: int = 5 * SECOND
    """A session that ends within this many microseconds counts as a failed round."""
    hold_min: int = 15 * SECOND
    """The shortest pause in microseconds after another process has attached with the same identity. The default allows
    two such processes to replace each other at most four times a minute."""
    hold_max: int = 30 * SECOND
    """The longest such pause in microseconds."""
    stale_max: int = 3
    """STALE answers (outdated epoch) that are accepted on one connection before the attempt counts as failed."""
    may_take_over: bool = True
    """Whether a new state may replace the one with which the host has attached before. If not, the agent ends with the
    code `taken`, and the other state is unaffected."""
    live_in_hand: int = 1_000
    """Live messages that may wait to be read. Beyond this, the oldest are dropped."""
    live_in_hand_bytes: int = 2 * MIB
    """Bytes of live messages that may wait to be read. Beyond this, the oldest are dropped."""
    live_backlog: int = 2 * SECOND
    """When a live message arrives this many microseconds late, live delivery pauses until the link's queue is empty."""
    late_max: int = 4_096
    """Acknowledgements that are remembered by message id across a reconnect. Beyond this, the oldest are forgotten, and
    their messages may be delivered again."""
