"""The verdict on a station: whether it accepts messages, and its other problems.

`assess` is the only place that decides readiness. `mss-station health`, /readyz, the metrics, the page and the status
line for systemd all show its result.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import closing
from dataclasses import asdict, dataclass
from enum import StrEnum
from pathlib import Path
from typing import Final

from roamcast.middleware.errors import Error
from roamcast.middleware.model.settings import SECOND
from roamcast.mss_station.monitoring.snapshot import Peer, Snapshot
from roamcast.mss_station.system.control import ControlConnection, Json, NotRunning
from roamcast.mss_station.system.markers import how_to_start
from roamcast.transport.plain_text import printable

STUCK_AFTER: Final = 10 * SECOND
"""The age of the latest snapshot at which the event loop counts as stuck. The loop takes one every second."""
SYNCS_PER_SNAPSHOT: Final = 5
"""The syncs that may lie between two snapshots: of a commit, a checkpoint and the delivery log."""
SYNC_DELAY_MAX: Final = SYNCS_PER_SNAPSHOT * STUCK_AFTER
ANSWER_TIMEOUT_S: Final = 10.0


class Reason(StrEnum):
    """The reasons for which a station accepts no messages."""

    STOPPED = "stopped"
    STARTING = "starting"
    AWAITING_UPGRADE = "awaiting_upgrade"
    STUCK = "stuck"
    STOPPING = "stopping"
    STORE_FAILED = "store_failed"
    JOINING = "joining"
    RETIRING = "retiring"
    AWAITING_PEER = "awaiting_peer"
    CATCHING_UP = "catching_up"
    LOG_STALLED = "log_stalled"
    DISK_LOW = "disk_low"
    BACKPRESSURE = "backpressure"
    UNCONFIRMED = "unconfirmed"
    NO_SECOND_COPY = "no_second_copy"
    CLOCK_WRONG = "clock_wrong"
    STANDS_ASIDE = "stands_aside"


class ProblemKind(StrEnum):
    """The kinds of problem with which a station still accepts messages."""

    PEER_DOWN = "peer_down"
    ONE_COPY = "one_copy"
    CONFIG_STALE = "config_stale"
    CONFIG_INCOMPLETE = "config_incomplete"
    LOG_FAILED = "log_failed"
    UPLOAD_FAILED = "upload_failed"
    WAKEUP_FAILED = "wakeup_failed"
    LIVE_REFUSED = "live_refused"
    CLUSTERS_PARTED = "clusters_parted"
    SENDERS_LIMITED = "senders_limited"
    STREAM_STALLED = "stream_stalled"
    DISK_SLOW = "disk_slow"


@dataclass(frozen=True, slots=True)
class Problem:
    """A problem that does not stop messages."""

    kind: ProblemKind
    text: str


@dataclass(frozen=True, slots=True)
class Health:
    """Whether a station accepts messages from hosts."""

    reason: Reason | None
    """The reason why it accepts none, or None if it is ready."""
    text: str
    """The cause and its remedy, for people."""
    problems: tuple[Problem, ...] = ()

    @property
    def ready(self) -> bool:
        """Whether the station accepts messages."""
        return self.reason is None

    def __str__(self) -> str:
        return "ready" if self.reason is None else printable(f"not ready ({self.reason}): {self.text}")

    def to_json(self) -> Json:
        """Return the object that `mss-station health --json` prints."""
        return {"ready": self.ready, **asdict(self)}


def assess(snapshot: Snapshot | None, now: int) -> Health:
    """Judge a station by its latest snapshot, which is None while it starts. `now` is monotonic microseconds."""
    if snapshot is None:
        return Health(Reason.STARTING, "the station is opening its store")
    if (age := now - snapshot.taken_at) >= STUCK_AFTER + sync_delay(snapshot):
        return Health(Reason.STUCK, f"the station's loop has not run for {age // SECOND} s; check its disk and CPU")
    reason, text = next(_obstacles(snapshot), (None, "the station accepts messages"))
    return Health(reason, text, tuple(_problems(snapshot)))


def sync_delay(snapshot: Snapshot) -> int:
    """Return the microseconds by which a slow disk may delay the next snapshot."""
    return min(SYNCS_PER_SNAPSHOT * round((snapshot.faults.slow_sync_s or 0) * SECOND), SYNC_DELAY_MAX)


def _obstacles(snapshot: Snapshot) -> Iterator[tuple[Reason, str]]:
    """Yield the reasons that apply, causes before their consequences."""
    intake = snapshot.intake
    if intake.is_stopping:
        yield Reason.STOPPING, "the station is stopping"
    if intake.store_failure is not None:
        yield Reason.STORE_FAILED, intake.store_failure
    if intake.older_peers:
        yield Reason.AWAITING_UPGRADE, intake.older_peers
    if intake.is_joining:
        yield Reason.JOINING, "the station is still copying the group's messages from its sponsor"
    if intake.awaits_configuration:
        yield Reason.JOINING, intake.catching_up or "the station is still receiving the group's configuration"
    if intake.is_retiring:
        yield Reason.RETIRING, "the station is being retired, and sends its hosts to other stations"
    if (lead := intake.wrong_clock_lead) is not None:
        off = f"{round(abs(lead) / SECOND)} s {'ahead of' if lead > 0 else 'behind'}"
        yield Reason.CLOCK_WRONG, f"the clock of this station is {off} those of its peers; synchronise it"
    if intake.awaited_witnesses:
        cause = "the write-ahead log was torn or damaged, so every peer must confirm that the store lacks nothing"
        remedy = "declare a station that will never return lost with `mss-station stations retire ID --lost`"
        yield Reason.AWAITING_PEER, f"{cause}; start or reconnect {', '.join(intake.awaited_witnesses)}, or {remedy}"
    if intake.awaits_peer:
        remedy = (
            "start a peer, or wait for one; if their addresses have changed, list the new ones under [routes] in "
            "station.toml and restart; use `run --alone` only if all of them will stay down"
        )
        yield Reason.AWAITING_PEER, f"no peer station has answered since the start; {remedy}"
    if intake.catching_up is not None:
        yield Reason.CATCHING_UP, intake.catching_up
    if intake.backpressure is not None:
        cause = Reason.DISK_LOW if intake.is_disk_low else Reason.BACKPRESSURE
        yield Reason.LOG_STALLED if intake.is_log_stalled else cause, intake.backpressure
    if not intake.is_confirmed:
        yield Reason.UNCONFIRMED, "not every station has confirmed this station as a member; start those that are down"
    needs_peer = intake.copies > 1 and snapshot.peers and not intake.may_keep_one_copy
    if intake.is_isolated or (needs_peer and not any(peer.is_up for peer in snapshot.peers)):
        yield Reason.NO_SECOND_COPY, "no peer stores a second copy of messages; start a peer, or restore the network"
    if intake.is_aside_for_disk and snapshot.faults.slow_sync_s is not None:
        yield Reason.STANDS_ASIDE, "the disk is much slower than a peer's, so hosts use other stations; check the disk"
    elif intake.is_aside:
        yield Reason.STANDS_ASIDE, "the station has recovered, and serves again once it has caught up and stayed well"


def link_problem(peer: Peer) -> str:
    """Say why a peer is not up."""
    if peer.is_linked and (report := peer.report) is not None:
        return f"{peer.id} is linked, but is not ready ({report.reason}): {report.text}"
    dialled = f" (dialling {peer.endpoint})" if peer.endpoint else ""
    return f"no link to {peer.id}: {peer.problem or 'no answer'}{dialled}"


def _problems(snapshot: Snapshot) -> Iterator[Problem]:
    faults = snapshot.faults
    for peer in snapshot.peers:
        if not peer.is_up:
            yield Problem(ProblemKind.PEER_DOWN, link_problem(peer))
    if snapshot.intake.has_one_copy:
        peer_id = " or ".join(peer.id for peer in snapshot.peers) or "the other station"
        text = (
            f"{peer_id} is down, cannot store or is catching up, so new messages are confirmed with one copy "
            f"and would be lost with this station's disk; start {peer_id}, or check its disk and the network"
        )
        yield Problem(ProblemKind.ONE_COPY, text)
    if faults.is_config_stale:
        yield Problem(ProblemKind.CONFIG_STALE, "the configuration is stale: changes wait for an up-to-date peer")
    if faults.config_incomplete:
        yield Problem(ProblemKind.CONFIG_INCOMPLETE, faults.config_incomplete)
    if faults.log:
        yield Problem(ProblemKind.LOG_FAILED, f"the delivery log cannot be written: {faults.log}")
    if faults.upload:
        yield Problem(ProblemKind.UPLOAD_FAILED, f"the delivery log cannot be uploaded: {faults.upload}")
    if faults.wakeup:
        yield Problem(ProblemKind.WAKEUP_FAILED, f"the wake-up webhook fails: {faults.wakeup}")
    if faults.live:
        yield Problem(ProblemKind.LIVE_REFUSED, f"live messages are refused: {faults.live}")
    for pair in faults.parted_clusters:
        yield Problem(ProblemKind.CLUSTERS_PARTED, f"the clusters {' and '.join(pair)} have no gateway left")
    if count := faults.limited_senders:
        senders = "a sender" if count == 1 else f"{count} senders"
        yield Problem(
            ProblemKind.SENDERS_LIMITED, f"a quota or permission limits {senders}; `mss-station status` has the names"
        )
    names = {peer.slot: peer.id for peer in snapshot.peers}
    for slot in faults.stalled_streams:
        origin = names.get(slot, f"slot {slot}")
        text = f"messages of {origin} are missing and do not arrive; check the stations that have them, and this disk"
        yield Problem(ProblemKind.STREAM_STALLED, text)
    if faults.slow_sync_s is not None:
        cause = f"the disk is slow: a sync takes {faults.slow_sync_s:.1f} s, which delays messages"
        yield Problem(ProblemKind.DISK_SLOW, f"{cause}; check the disk and the other programs that use it")


def ask_health(directory: Path, timeout_s: float = ANSWER_TIMEOUT_S) -> Health:
    """Return the health of the station in `directory`. One that does not answer within `timeout_s` is stuck.

    Raises:
        Error: The control socket cannot be used.
    """
    try:
        with closing(ControlConnection(directory)) as conversation:
            conversation.send({"command": "health"})
            answer = conversation.receive(timeout_s)
    except NotRunning as error:
        return Health(Reason.STOPPED, f"{error}; {how_to_start(directory)}")
    if answer is None:
        return Health(Reason.STUCK, f"the station has not answered for {timeout_s:g} s; check its disk and CPU")
    if not answer["ok"]:
        raise Error(answer["error"])
    health = answer["health"]
    problems = tuple(Problem(ProblemKind(each["kind"]), each["text"]) for each in health["problems"])
    return Health(None if health["ready"] else Reason(health["reason"]), health["text"], problems)
