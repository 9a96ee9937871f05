"""Limits and timers of the station cores, and the time and size units of the package."""

from __future__ import annotations

from dataclasses import dataclass

MS = 1_000
"""One millisecond. The cores measure all times in microseconds."""
SECOND = 1_000_000
DAY = 86_400 * SECOND
MIB = 1 << 20
AUTO_COPIES = 0
"""The value of `Settings.copies` that means two copies wherever a peer can hold the second (`custody.pair`)."""
RELEASES = {(1, 7): "0.6.0", (1, 8): "0.7.0"}
"""The values of `Settings.lowest_version` in ascending order, each with the release that operators know it by."""


def earliest(*deadlines: int | None) -> int | None:
    """Return the earliest of the deadlines that are not None, or None."""
    first = None
    for deadline in deadlines:
        if deadline is not None and (first is None or deadline < first):
            first = deadline
    return first


@dataclass(frozen=True, kw_only=True, slots=True)
class Settings:
    """The settings of a station core. Durations are in microseconds, and sizes in bytes.

    To change a setting, pass a new object to `StationCore.configure`. `mss_station.config.settings` lists the settings
    that operators can change, with their ranges.
    """

    window_entries: int = 512
    """The most messages, spooled ones included, that are sent to a host without an acknowledgement."""
    window_bytes: int = MIB
    """The same limit in payload bytes."""
    frame_bytes: int = 48 << 10
    """The size at which a MSG frame is split. A larger message gets a frame of its own."""
    lowest_version: tuple[int, int] = (1, 7)
    """The lowest version of the host link that the group admits. Hosts may send packs once all agents can read them."""
    message_bytes_max: int = 256 << 10
    """The largest message body that a host may send."""
    claims_tick: int = 20 * MS
    """The shortest interval between two CLAIMS frames."""
    claims_ticks_max: int = 50
    """The most of these intervals for which a large group delays CLAIMS that nothing waits for."""
    nack_timeout: int = 60 * MS
    """The wait before missing entries are requested. It doubles with each unanswered request."""
    poll_timeout: int = 120 * MS
    """The time without progress before lagging peers are asked for full CLAIMS. It doubles with each poll."""
    poll_timeout_max: int = 2 * SECOND
    """The upper limit of both doubling timeouts."""
    copies: int = AUTO_COPIES
    """The number of stations that must store a message before it is acknowledged or delivered, or `AUTO_COPIES`."""
    failover_timeout: int = SECOND
    """The wait for the former station, plus four round trips, before a host is admitted on its token alone."""
    isolation_timeout: int = 3 * SECOND
    """The silence of all peers after which hosts are sent away, or a pair goes on with one copy."""
    pull_retry: int = 100 * MS
    """The wait before a PULL is repeated. It doubles with each attempt."""
    pull_retry_max: int = 5 * SECOND
    """The upper limit of that wait."""
    send_window: int = 1024
    """The most entries that are transmitted beyond the lowest acknowledgement among the live peers."""
    out_of_order_max: int = 1024
    """The most entries per stream that are buffered after a gap."""
    nack_rows_max: int = 256
    """The most entries in one DATA frame between stations, and so in the answer to one NACK."""
    nack_bytes_max: int = MIB
    """The payload size at which such a frame, or the answer to a PULL, is split."""
    heartbeat: int = SECOND
    """The interval between full CLAIMS frames."""
    down_after: int = 3 * SECOND
    """The silence after which a peer counts as down."""
    topics_max: int = 1_000
    """The most subscriptions of one host."""
    subscription_changes_max: int = 2_000
    """The most changes of one host's subscriptions that its floor does not cover. A further one waits."""
    presence_grace: int = 10 * SECOND
    """The time without a connection after which a host's presence becomes offline."""
    spool_grace: int = 10 * SECOND
    """The age at which a log entry that is still needed moves from memory to the backlog on disk."""
    spool_behind_rows: int = 10_000
    """Younger entries move too if this many, plus twice `collect_rows`, follow them."""
    sender_rate: int = 0
    """The messages per second that a station accepts from one host; 0 for no limit."""
    sender_byte_rate: int = 0
    """The same limit in body bytes per second."""
    sender_burst: int = SECOND
    """The time for which an idle sender saves up its rates, to use them at once."""
    sender_backlog_max: int = 0
    """The payload size of one host's unread messages in one queue (`state.sender_backlog`); 0 for no limit."""
    recipient_backlog_max: int = 0
    """The payload size of one host's backlog beyond which direct messages to it are refused; 0 for no limit."""
    retained_bytes_max: int = 0
    """The payload size of the retained messages of all topics; 0 for no limit."""
    away_max: int = 30 * DAY
    """The time after which a host expires if it is absent, or acknowledges nothing, while a message waits for it."""
    ephemeral_away_max: int = 60 * SECOND
    """The same for a host whose agent keeps no state."""
    retain_bytes: int = 8 << 30
    """The payload size of the log, without the backlog, at which the station stops accepting messages from hosts."""
    retain_rows: int = 2_000_000
    """The same limit in entries."""
    collect_interval: int = 5 * SECOND
    """The interval between garbage collections of the log."""
    collect_rows: int = 10_000
    """The number of new entries that starts a garbage collection early."""
    handoff_retry: int = 250 * MS
    """The wait before a handoff request is repeated. It doubles with each attempt."""
    handoff_retry_max: int = 5 * SECOND
    """The upper limit of that wait."""
    spool_part_bytes: int = MIB
    """The payload size at which a spool is split into parts for transfer."""
    spool_parts_per_answer: int = 8
    """The most spool parts sent in answer to one handoff request."""
    wait_interval: int = 5 * SECOND
    """The interval between WAIT frames to a host that is kept waiting."""
    attach_interval: int = SECOND
    """The refill interval of the token bucket that limits each host's HELLOs."""
    attach_burst: int = 20
    """The capacity of that bucket."""
    connection_memory_max: int = 512 * MIB
    """The memory that the queues of all hosts' connections may take. The driver enforces it."""
    takeovers_max: int = 5
    """The number of times per minute that a newer incarnation can displace an attached host before the name is
    suspended for a minute."""
    silence_slack: int = 10 * SECOND
    """A host's connection is closed after a silence of twice its ping interval plus this."""
    ping_idle_max: int = 0
    """The longest idle ping interval that agents may use; 0 for no limit."""
    live_delta: int = 500 * MS
    """The longest lifetime of a live message. It must be the same at all stations."""
    live_skew: int = 50 * MS
    """The largest tolerated difference between two stations' clocks. Beyond it, live messages are refused."""
    live_entries: int = 4
    """The most predecessors that a live message lists (MAX_CB in Yoshimoto et al.). A receiver waits for the deadline
    of any that do not fit."""
    clock_settle: int = 3_600 * SECOND
    """The uptime since the last clock jump of over 5 minutes that is required before a host can expire by age."""
