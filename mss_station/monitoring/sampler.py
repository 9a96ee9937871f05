"""The taking of snapshots. This is the only part of monitoring that runs in the station's thread."""

from __future__ import annotations

import shutil
from collections import Counter
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import replace
from pathlib import Path
from typing import Final

from roamcast.middleware.model.fitness import Ailment
from roamcast.middleware.model.rows import TOPIC_KINDS, Kind
from roamcast.middleware.model.settings import SECOND
from roamcast.middleware.model.writes import PutRow
from roamcast.middleware.station.status import CoreStatus
from roamcast.mss_station.config.registry import ConfigRegistry
from roamcast.mss_station.config.schema import ACTIVE
from roamcast.mss_station.errors import StoreDamaged, StoreError
from roamcast.mss_station.log.uploader import Uploader
from roamcast.mss_station.log.writer import DeliveryLog
from roamcast.mss_station.mail.service import MailService
from roamcast.mss_station.monitoring.census import Census
from roamcast.mss_station.monitoring.health import Health, assess
from roamcast.mss_station.monitoring.reports import PeerReports, report_json, report_of
from roamcast.mss_station.monitoring.snapshot import (
    Delivery,
    Faults,
    Hosts,
    Intake,
    Peer,
    Snapshot,
    StationProcess,
    Storage,
)
from roamcast.mss_station.net.listeners import Listeners
from roamcast.mss_station.runtime.commit import CLOSED
from roamcast.mss_station.runtime.engine import Engine
from roamcast.mss_station.services.catching_up import CatchUpMonitor
from roamcast.mss_station.services.clusters import ClusterMonitor
from roamcast.mss_station.services.waiting import WaitingHosts
from roamcast.mss_station.services.wakeup import Wakeups
from roamcast.mss_station.store import Store, StoreWrite
from roamcast.mss_station.system.control import Json
from roamcast.mss_station.system.histogram import Histogram
from roamcast.mss_station.system.metrics import Metrics

MESSAGE_KINDS: Final = TOPIC_KINDS | {Kind.BROADCAST, Kind.MAIL}
"""The log entries that carry a host's message."""


STALLED_AFTER: Final = 30 * SECOND
DISCARD_SHOWN: Final = 1_800 * SECOND
"""The time for which a discard counts as recent, as in the alert rules."""


class Stalls:
    """The time since which each stream that is behind has not advanced. Times are monotonic microseconds."""

    def __init__(self) -> None:
        self._behind: dict[int, tuple[int, int]] = {}
        """(highest stored number, time of its first observation) by slot."""

    def observe(self, streams: Iterable[Mapping[str, int]], now: int) -> None:
        """Record the `streams` of the core's status."""
        before, self._behind = self._behind, {}
        for stream in streams:
            slot, stored = stream["origin"], stream["stored"]
            if stream["known"] > stored:
                is_unchanged = slot in before and before[slot][0] == stored
                self._behind[slot] = before[slot] if is_unchanged else (stored, now)

    def slots(self, now: int) -> tuple[int, ...]:
        """Return the slots of the stalled streams."""
        return tuple(slot for slot, (_, since) in self._behind.items() if now - since >= STALLED_AFTER)


class Sampler:
    """The source of snapshots of the station in the directory `path`. It also counts the committed messages.

    Every second, it reports the station's health to the peers.

    Args:
        is_watched: Returns whether somebody has the live page open.
        observers: Functions that the station's thread calls with a new snapshot every second.
    """

    def __init__(
        self,
        *,
        path: Path,
        identity: StationProcess,
        engine: Engine,
        registry: ConfigRegistry,
        store: Store,
        listeners: Listeners,
        mail: MailService,
        clusters: ClusterMonitor,
        catching_up: CatchUpMonitor,
        log: DeliveryLog,
        uploader: Uploader | None,
        wakeups: Wakeups | None,
        waiting: WaitingHosts,
        metrics: Metrics,
        is_watched: Callable[[], bool],
        observers: Sequence[Callable[[Snapshot], object]],
    ) -> None:
        self.identity = identity
        self._path = path
        self._engine = engine
        self._registry = registry
        self._store = store
        self._listeners = listeners
        self._mail = mail
        self._clusters = clusters
        self._catching_up = catching_up
        self._log = log
        self._uploader = uploader
        self._wakeups = wakeups
        self._metrics = metrics
        self._observers = observers
        self._published: Snapshot | None = None
        self._is_watched = is_watched
        self._stalls = Stalls()
        self._reports = PeerReports(engine.peers)
        self._census = Census(engine, waiting)
        self._discarded = 0
        self._discard_shown_until = 0
        engine.on_commit(self._count_messages)
        engine.loop.every_second(lambda: self._stalls.observe(engine.core.inspect().streams(), engine.clock.now()))
        engine.loop.every_second(self._publish)

    def _publish(self) -> None:
        live = self._engine.peers.live
        if not (self._observers or live.has_peers):
            self._census.cover(())  # the last peer may have left while its page was open
            return
        if (discarded := self._metrics.counters.get("messages_discarded", 0)) > self._discarded:
            self._discarded, self._discard_shown_until = discarded, self._engine.clock.now() + DISCARD_SHOWN
        snapshot = self._published = self.take()
        self._census.cover(_homes_to_count(snapshot))
        if live.has_peers:
            live.send_report(report_of(snapshot, assess(snapshot, snapshot.taken_at)))
        for observer in self._observers:
            observer(snapshot)

    def close(self) -> None:
        """Tell the observers that the station is stopping. This does not read the core, which may have failed."""
        if self._published is not None:
            last = replace(self._published, taken_at=self._engine.clock.now(), intake=Intake(is_stopping=True))
            for observer in self._observers:
                observer(last)

    def _count_messages(self, writes: Sequence[StoreWrite]) -> None:
        own = self.identity.slot
        accepted = replicated = refused = size = 0
        for write in writes:
            if type(write) is PutRow:
                row = write.row
                if row.slot != own:
                    replicated += row.count if row.kind in MESSAGE_KINDS else 0
                elif row.kind in MESSAGE_KINDS:
                    accepted += row.count
                    size += row.size
                elif row.kind is Kind.REFUSED:
                    refused += row.count
        if accepted:
            self._metrics.count("messages_accepted", accepted)
            self._metrics.count("accepted_bytes", size)
        if replicated:
            self._metrics.count("messages_replicated", replicated)
        if refused:
            self._metrics.count("messages_refused", refused)

    def health(self) -> Health:
        """Return the station's health at this moment."""
        snapshot = self.take()
        return assess(snapshot, snapshot.taken_at)

    def take(self) -> Snapshot:
        """Return a snapshot. This neither opens a tick nor queries the database."""
        engine, handshakes = self._engine, self._listeners.handshakes
        core = engine.core.inspect()
        now, wall = engine.clock.now(), engine.wall()
        totals, mail = core.totals(wall), self._mail.status()
        counters = Counter(self._metrics.counters)
        counters.update({f"live_{outcome}": count for outcome, count in totals["live"].items()})
        return Snapshot(
            taken_at=now,
            station=self.identity,
            intake=self._intake(),
            faults=self._faults(totals),
            peers=self._peers(totals, mail, now),
            hosts=Hosts(self._registry.host_count(), len(engine.core.attached_channels), core.attaching),
            storage=self._storage(totals, mail),
            counters=tuple(counters.items()),
            connections_ended=tuple((port, each.ended) for port, each in handshakes.items()),
            handshakes_failed=tuple((port, sum(each.failed.values())) for port, each in handshakes.items()),
            keys_refused=tuple({**dict.fromkeys(handshakes, 0), **self._listeners.zap.refused}.items()),
            commits=self._metrics.commit_histogram(),
            delivery=self._delivery(core, wall),
            wall=wall,
            is_watched=self._is_watched(),
            waiting=tuple(self._census.counts.items()),
            has_just_discarded=now < self._discard_shown_until,
        )

    def links(self) -> list[Json]:
        """Return the `links` section of the station status, with each peer's own account of its health."""
        now = self._engine.clock.now()
        links = _link_states(self._engine)
        return [{**link, "health": report_json(self._reports.current(link["slot"], now))} for link in links]

    def _delivery(self, core: CoreStatus, wall: int) -> Delivery:
        ages, latency = core.waiting_ages(wall), core.latency
        fresh, backlog = (Histogram(tuple(one.counts), one.total / SECOND) for one in (latency.fresh, latency.backlog))
        if self._engine.committer.state == CLOSED or ages is None:  # the core knows of no message
            return Delivery(None, None, fresh, backlog)
        return Delivery(ages[0] / SECOND, ages[1] / SECOND, fresh, backlog)

    def _intake(self) -> Intake:
        engine, core = self._engine, self._engine.core
        clock = engine.clock_state()
        return Intake(
            is_stopping=engine.is_stopping,
            store_failure=engine.committer.reason,
            older_peers=engine.upgrade_pause.reason,
            is_joining=core.is_joining,
            awaits_configuration=self._registry.catch_up.is_new,
            catching_up=self._catching_up.obstacle(),
            is_retiring=bool(core.view.retiring),
            awaits_peer=not engine.is_linked,
            awaited_witnesses=engine.awaited_witnesses(),
            is_log_stalled=self._log.stall_reason is not None,
            is_disk_low=engine.is_disk_low,
            backpressure=engine.backpressure_reason() or core.backpressure_reason(),
            is_confirmed=core.view.serving,
            is_isolated=core.is_isolated,
            is_aside=bool(core.standing.cause),
            is_aside_for_disk=core.standing.cause is Ailment.SLOW_DISK,
            copies=core.copies,
            may_keep_one_copy=core.is_pair,
            has_one_copy=core.has_one_copy,
            wrong_clock_lead=clock.lead if clock.is_wrong else None,
        )

    def _faults(self, totals: Json) -> Faults:
        clusters = self._clusters.status()
        return Faults(
            is_config_stale=self._engine.replicator.is_stale,
            config_incomplete=self._catching_up.warning(),
            log=self._log.problem,
            upload=None if self._uploader is None else self._uploader.problem,
            wakeup=None if self._wakeups is None else self._wakeups.problem,
            live=totals["live_refused"],
            parted_clusters=() if clusters is None else tuple(map(tuple, clusters["parted"])),
            limited_senders=len({limit["host"] for limit in self._engine.core.limited_senders()}),
            slow_sync_s=self._store.slow_sync_s(),
            stalled_streams=self._stalls.slots(self._engine.clock.now()),
        )

    def _peers(self, totals: Json, mail: Json, now: int) -> tuple[Peer, ...]:
        is_heard = {peer["slot"]: peer["live"] for peer in totals["peers"]}
        streams = {stream["origin"]: stream for stream in totals["streams"]}
        pending = {queue["slot"]: queue["mails"] for queue in mail["waiting"]}
        topology = self._engine.core.topology(now)
        is_closed = self._engine.committer.state == CLOSED
        peers = []
        for link in _link_states(self._engine):
            slot, record = link["slot"], self._registry.record(link["id"])
            stream = streams.get(slot, {"known": 0, "stored": 0, "waiting": 0})
            report = self._reports.current(slot, now)
            # The core gets no input while the store is closed, so its deafness says nothing about the peer.
            answers = report is not None if is_closed else is_heard.get(slot, False)
            is_up = link["linked"] and (answers or self._engine.core.is_joining)
            peer = Peer(
                id=link["id"],
                slot=slot,
                state=ACTIVE if record is None else record.state,
                is_up=is_up,
                problem="" if is_up else link["refusal"] or link["reason"],
                silent_s=link["heard_s"],
                round_trip_s=link["round_trip_s"],
                clock_offset_s=link["skew_s"],
                starts=link["starts"],
                missing=max(0, stream["known"] - stream["stored"]),
                waiting=stream["waiting"],
                endpoint=link["endpoint"],
                mail_pending=pending.get(slot, 0),
                report=report,
                lacking=topology.lag(slot),
            )
            peers.append(peer)
        return tuple(peers)

    def _storage(self, totals: Json, mail: Json) -> Storage:
        own = [stream for stream in totals["streams"] if stream["origin"] == self.identity.slot]
        disk = or_none(lambda: shutil.disk_usage(self._path))
        return Storage(
            log_entries=totals["rows"],
            log_bytes=totals["row_bytes"],
            unreplicated=sum(max(0, stream["stored"] - stream["stable"]) for stream in own),
            backlog_entries=totals["backlog"]["entries"],
            backlog_bytes=totals["backlog"]["bytes"],
            mail_unread=mail["inbox"]["mails"],
            database_bytes=or_none(self._store.log_bytes),
            wal_bytes=or_none(self._store.wal_bytes),
            disk_free_bytes=None if disk is None else disk.free,
            disk_bytes=None if disk is None else disk.total,
        )


def _homes_to_count(snapshot: Snapshot) -> tuple[int, ...]:
    """Return the slots whose hosts the census must cover. A store that fails or is being filled would miscount."""
    if snapshot.intake.store_failure is not None or snapshot.intake.is_joining:
        return ()
    if snapshot.is_watched:
        return 0, snapshot.station.slot, *(peer.slot for peer in snapshot.peers)
    return (snapshot.station.slot,) if any(peer.report and peer.report.wants_waiting for peer in snapshot.peers) else ()


def _link_states(engine: Engine) -> list[Json]:
    """Return the state of the link to each peer, with its address, its last failure and its round trip."""
    peers = engine.peers
    links: list[Json] = peers.links.status(engine.clock.now())
    for link in links:
        round_trip = peers.round_trips.get(link["slot"])
        link["endpoint"] = peers.endpoints.get(link["slot"], "")
        link["reason"] = peers.reasons.get(link["slot"], "")
        link["round_trip_s"] = None if round_trip is None else round_trip / SECOND
    return links


def or_none[T](read: Callable[[], T]) -> T | None:
    """Return the result of `read`, or None if the disk or the store fails. Raises StoreDamaged."""
    try:
        return read()
    except StoreDamaged:
        raise
    except OSError, StoreError:
        return None
