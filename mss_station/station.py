"""`Station`, the public entry point, and the assembly of its parts in `Station._assemble`."""

from __future__ import annotations

import logging
import secrets
import threading
from collections.abc import Callable
from contextlib import ExitStack, closing, suppress
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from types import TracebackType
from typing import TYPE_CHECKING, Final, Self

from roamcast.middleware.model.config_records import Entry
from roamcast.middleware.model.effects import Notice
from roamcast.middleware.peer_link.core import Links
from roamcast.middleware.peer_link.effects import Identity
from roamcast.mss_station.config.grants import grant_command
from roamcast.mss_station.config.keys import read_host_keys, recover
from roamcast.mss_station.config.logins import PassIssuer
from roamcast.mss_station.config.own_record import OwnRecord, check_membership
from roamcast.mss_station.config.registry import ConfigRegistry
from roamcast.mss_station.config.replicator import ConfigReplicator
from roamcast.mss_station.config.schema import log_key
from roamcast.mss_station.errors import StationRetired, StoreError, StoreWentBack, UsageError
from roamcast.mss_station.log.heads import HeadPublisher, read_heads
from roamcast.mss_station.log.uploader import Uploader
from roamcast.mss_station.log.writer import DeliveryLog
from roamcast.mss_station.mail.api import Mailbox, MailLoss, StationMessage
from roamcast.mss_station.mail.requests import MailRequestHandler
from roamcast.mss_station.mail.service import MailService
from roamcast.mss_station.monitoring.health import Health, assess
from roamcast.mss_station.monitoring.sampler import Sampler
from roamcast.mss_station.monitoring.snapshot import Snapshot, StationProcess
from roamcast.mss_station.net.dialer import Dialer, PeerSockets
from roamcast.mss_station.net.hosts import HostPort
from roamcast.mss_station.net.listeners import Listeners, open_listeners
from roamcast.mss_station.net.live import LivePort
from roamcast.mss_station.net.live_budget import LiveBudget
from roamcast.mss_station.net.peers import PeerPort
from roamcast.mss_station.requests.handlers import CommandHandlers
from roamcast.mss_station.requests.status import StatusReport
from roamcast.mss_station.runtime.bootstrap import (
    CurrentCore,
    LocalConfig,
    begin_log_in_pages,
    group_setting,
    load_store,
    open_store,
    record_start,
)
from roamcast.mss_station.runtime.commit import Committer
from roamcast.mss_station.runtime.disk_guard import DiskGuard
from roamcast.mss_station.runtime.dispatch import Dispatcher
from roamcast.mss_station.runtime.engine import Engine
from roamcast.mss_station.services.catching_up import CatchUpMonitor
from roamcast.mss_station.services.clusters import ClusterMonitor
from roamcast.mss_station.services.config_handover import ConfigHandover
from roamcast.mss_station.services.eraser import Eraser
from roamcast.mss_station.services.forgetter import Forgetter
from roamcast.mss_station.services.holds import Holds
from roamcast.mss_station.services.invitations import Invitations
from roamcast.mss_station.services.key_rotation import KeyInstaller, KeyProbes, KeyRotation, ProofSecret
from roamcast.mss_station.services.logins import Logins
from roamcast.mss_station.services.membership import MembershipService
from roamcast.mss_station.services.peer_checks import PeerChecks
from roamcast.mss_station.services.peer_list import PeerList
from roamcast.mss_station.services.reconciler import Reconciler
from roamcast.mss_station.services.reinstater import Reinstater
from roamcast.mss_station.services.restatements import RestatementWriter
from roamcast.mss_station.services.snapshot_log import SnapshotLogWriter
from roamcast.mss_station.services.sponsor import Sponsor
from roamcast.mss_station.services.subscription_sources import SubscriptionSources
from roamcast.mss_station.services.superseded import SupersededEnrolments
from roamcast.mss_station.services.topic_drafts import TopicDrafts, set_drafts_aside
from roamcast.mss_station.services.unknown_keys import UnknownKeys
from roamcast.mss_station.services.waiting import WaitingHosts
from roamcast.mss_station.services.wakeup import Wakeups
from roamcast.mss_station.setup import damage, join_files
from roamcast.mss_station.setup.upgrade_wait import UpgradeWait
from roamcast.mss_station.store import Store
from roamcast.mss_station.system import datadir
from roamcast.mss_station.system.clock import Clock
from roamcast.mss_station.system.control_server import ControlServer
from roamcast.mss_station.system.datadir import PeersSeen, lock_for_station, network_filesystem
from roamcast.mss_station.system.failpoints import KillPoint
from roamcast.mss_station.system.files import HTTP_WANTED, http_endpoint
from roamcast.mss_station.system.loop import EventLoop
from roamcast.mss_station.system.memory import long_lived
from roamcast.mss_station.system.metrics import Metrics
from roamcast.mss_station.system.wakeup_key import wakeup_key
from roamcast.transport.identity.endpoints import BadEndpoint, normalise
from roamcast.transport.real_threads import check_real_threads
from roamcast.transport.sockets.station import HOSTS, STATIONS
from roamcast.transport.version import package_version

if TYPE_CHECKING:
    from roamcast.mss_station.monitoring.routes import Site

LINGER_MS: Final = 250
"""The time for which the last frames of a station that has sent its hosts away may stay queued in its sockets."""

_log = logging.getLogger("roamcast.station")


@dataclass(frozen=True, slots=True)
class _State:
    """The parts that are loaded from the station directory. None of them uses a socket."""

    store: Store
    starts: int
    topic_drafts: dict[str, bytes]
    registry: ConfigRegistry
    invitations: Invitations
    peers_seen: PeersSeen
    replicator: ConfigReplicator
    current: CurrentCore
    uploader: Uploader | None
    log: DeliveryLog


@dataclass(frozen=True, slots=True)
class _Network:
    """The listening sockets and the ports that read and write them."""

    listeners: Listeners
    hosts: HostPort
    peers: PeerPort


class Station:
    """A station that runs in one thread of your program. `mss-station run` is this class plus signal handlers.

    The constructor locks the station directory, `run` serves hosts and peers, and `close` releases the lock. Other
    threads can exchange station mail through `send` and `receive`. If a command is working on the directory, the
    constructor waits for it for up to ten minutes. It waits 2 s for another station, which may be stopping.

    Example:
        ```python
        with Station("north") as station:
            thread = threading.Thread(target=station.run)
            thread.start()
            station.ready.wait()
            station.send("south", b"hello")
            station.stop()
            thread.join()
        ```

    Args:
        path: The station directory, created by `mss-station init` or `mss-station join`.
        alone: Accept messages even if no peer has answered since the start. By default the station waits for an
            answer, which would reveal a store restored from an old backup.
        kill_point: A hook for Roamcast's own crash tests; applications leave it empty. It has the form
            `"<name>:<count>"` and kills the process at that point (`mss_station/system/failpoints.py`).
        log_level: Let the group setting `log-level`, if present, set the level of the `roamcast` logger.
        http: The address at which `run` serves metrics, health checks and the live page, such as `"127.0.0.1:9464"`.
            By default the key `http` of station.toml decides.
        on_health: A function that the station's thread calls with the station's health, about once a second. It must
            not block.

    Raises:
        UsageError: `http` is not an address.
        KeyFileError: A file in the directory is missing or invalid.
        StoreError: Another process is still using the directory after that wait.
        LocalProtocolError: gevent or eventlet has replaced the threads of this process.
    """

    def __init__(
        self,
        path: str | Path,
        *,
        alone: bool = False,
        kill_point: str = "",
        log_level: bool = False,
        http: str | None = None,
        on_health: Callable[[Health], object] | None = None,
    ) -> None:
        check_real_threads("a station")
        self._http = None if http is None else http_endpoint(http)
        if http is not None and self._http is None:
            raise UsageError(f"the HTTP address {http!r} must be {HTTP_WANTED}")
        self._on_health = on_health
        self._observers: list[Callable[[Snapshot], object]] = []
        self._site: Site | None = None
        self.ready = threading.Event()
        """An event that is set once hosts and peers can connect."""
        self._path = Path(path)
        self._alone = alone
        self._log_level = log_level
        self._kill = KillPoint(kill_point)
        self._metrics = Metrics()
        self._clock = Clock()
        self._mailbox = Mailbox()
        self._stopping = False
        self._engine: Engine | None = None
        self._lock = lock_for_station(self._path)
        try:
            recover(self._path)
            self._local = LocalConfig(self._path)
            self._host_keys = read_host_keys(self._path)
        except BaseException:
            self._lock.release()
            raise

    def run(self) -> None:
        """Serve hosts and peers in the calling thread until `stop` is called.

        After an upgrade, this first waits until no peer runs an older release, and only then migrates the store.

        Raises:
            CannotBind: An endpoint cannot be bound.
            ControlError: The control socket cannot be created.
            StoreWentBack: The store is an old copy: a peer or host knows of later state, or did at an earlier start.
            StoreError: The store cannot be opened, or has become unusable.
            StationRetired: The group has ended this station's membership.
            InvariantError: An internal check failed. This is a bug in Roamcast.
        """
        self._lock.keep_from_children()
        datadir.check_not_rolled_back(self._path)
        with ExitStack() as stack:
            stack.callback(self._mailbox.close, "this station has stopped")
            join_files.check_not_half_replaced(self._path, self._local.config.info)
            stack.enter_context(damage.remembering(self._path, self._local.config.info))
            stack.enter_context(datadir.remembering_end(self._path))
            self._warn_about_directory()
            self._open_observers(stack)  # first, so that probes are answered while a large store opens
            if not self._await_upgrade():
                return
            engine = self._engine = self._assemble(stack)
            if engine is None:
                return
            damage.unmark(self._path)
            datadir.unmark_end(self._path)
            self._mailbox.open(engine.loop.wake)
            self.ready.set()
            if self._stopping:
                return
            try:
                engine.run()
            except StoreWentBack as error:
                datadir.mark_rolled_back(self._path, str(error))
                raise

    def stop(self, *, flush: bool = True) -> None:
        """Make `run` finish its current tick and return. Safe at any time, from any thread or a signal handler.

        Args:
            flush: If the station has peers, first send the attached hosts to them, and wait up to two seconds for one
                of them to store this station's messages. A later call with False ends that wait.
        """
        self._stopping = True
        if self._engine is not None:
            self._engine.stop(flush=flush)

    def send(self, station: str, body: bytes, timeout: float | None = None) -> int:
        """Send station mail to the program at another station of the group, or at this one.

        The message is durable at this station when the call returns. It is delivered exactly once and in causal
        order; while the destination is down, it waits here. Do not call this from the thread that calls `run`.

        Args:
            station: The id of the destination station.
            body: The message.
            timeout: Seconds to wait for the station to accept the message, or None to wait without limit. After a
                start, the station accepts mail only once a peer has answered.

        Returns:
            The message's number. Numbers count all mail that this station has sent, to any destination.

        Raises:
            MailRefused: The message was not accepted. `code` gives the reason, such as `unknown-station`,
                `retired`, `too-large`, `mailbox-full`, `inbox-full`, `store` or `not-now` (the timeout expired).
            StationStopped: The station is not running.
            MailUnknown: The station stopped during the call, and the message may have been accepted. This is a
                subclass of `StationStopped`.
        """
        return self._mailbox.send(station, body, timeout)

    def receive(self, timeout: float | None = None) -> StationMessage | MailLoss | None:
        """Return the next station mail for this station, or a report that sent mail was lost.

        Call the result's `ack()` when it is done. Unacknowledged results are delivered again after a restart, and
        count towards `mail-inbox-bytes`. The first call makes the program the station's only mail reader, which
        excludes `mss-station mail read`.

        Args:
            timeout: Seconds to wait, or None to wait without limit.

        Returns:
            A `StationMessage`, a `MailLoss`, or None if the timeout expired.

        Raises:
            MailReaderBusy: `mss-station mail read` is reading this station's mail.
            StationStopped: The station is not running.
        """
        return self._mailbox.receive(timeout)

    def close(self) -> None:
        """Release the lock on the station directory. Call this after `run` has returned."""
        self._lock.release()

    def __enter__(self) -> Self:
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        self.close()

    # ---- assembly ----

    def _assemble(self, stack: ExitStack) -> Engine | None:
        """Build the station bottom-up, or return None if stopped early. `stack` closes the parts in reverse order."""
        own = self._local.config.info
        with long_lived():
            state = self._load_state(stack)
        if state is None:
            return None
        loop = stack.enter_context(closing(EventLoop(self._clock)))
        mail = MailService(
            own=own,
            registry=state.registry,
            store=state.store,
            current=state.current,
            loop=loop,
            mailbox=self._mailbox,
            metrics=self._metrics,
        )
        stack.callback(mail.warn_of_missing_acks, "this mail will come again")
        network = self._open_network(stack, state, loop, mail)
        engine = self._build_engine(state, loop, network, mail)
        commands = self._start_services(stack, state, network, engine, mail)
        stack.enter_context(closing(ControlServer(self._path, loop, commands.handle)))
        fields = {"station": own.id, "slot": own.slot, "start": state.starts}
        _log.info("running: station %s, slot %d, start %d", *fields.values(), extra={"fields": fields})
        return engine

    def _open_observers(self, stack: ExitStack) -> None:
        """Set up the receivers of snapshots: the HTTP port and `on_health`, if they are wanted."""
        self._observers = []
        if (on_health := self._on_health) is not None:
            self._observers.append(lambda snapshot: on_health(assess(snapshot, snapshot.taken_at)))
        if (endpoint := self._http or self._local.config.http) is not None:
            # Other commands should not pay for importing the HTTP server and prometheus_client.
            from roamcast.mss_station.monitoring.routes import serving

            self._site = stack.enter_context(serving(endpoint, self._clock.now))
            self._observers.append(self._site.publish)

    def _await_upgrade(self) -> bool:
        """Wait while a peer's older release forbids the store's migration. Return False if stopped meanwhile."""

        def report(health: Health) -> None:
            if self._site is not None:
                self._site.waiting = health
            if self._on_health is not None:
                self._on_health(health)

        config = self._local.config
        wait = UpgradeWait(self._path, config, alone=self._alone, is_stopping=lambda: self._stopping, report=report)
        may_open = wait.run()
        if self._site is not None:
            self._site.waiting = None
        return may_open

    def _warn_about_directory(self) -> None:
        if (kind := network_filesystem(self._path)) is not None:
            _log.warning("network_filesystem: %s is on %s, where file locks are not reliable", self._path, kind)
        own = self._local.config.info
        for key, endpoint in ((HOSTS, own.hosts), (STATIONS, own.stations)):
            try:
                normalise(endpoint)
            except BadEndpoint as error:  # an edited station.toml may hold addresses that `init` rejects
                _log.warning("bad_address: %s = %r in station.toml should be %s", key, endpoint, error)

    def _load_state(self, stack: ExitStack) -> _State | None:
        """Open the store, the replicated configuration, the core and the delivery log, unless stopped meanwhile."""
        config, signer, metrics = self._local.config, self._local.signer, self._metrics
        own = config.info
        opened = stack.enter_context(open_store(self._path, config))
        if set_drafts_aside(opened):
            opened = load_store(self._path, config, opened.store)
        store, image, registry = opened.store, opened.image, opened.registry
        if store.is_in_doubt():
            _log.warning(
                "store_in_doubt: the write-ahead log in %s was torn by a crash or is damaged, so confirmed messages "
                "may be missing; the station waits for all its peers, and tells its hosts unless those rule out a loss",
                self._path,
            )
        check_membership(own, registry.own_record(), image.view)
        starts = record_start(opened, own.slot)
        replicator = ConfigReplicator(own=own, image=image.lan, signer=signer, registry=registry, metrics=metrics)
        _report_faults(registry, metrics)
        uploader = None if config.log_upload is None else Uploader(self._path, config.log_upload, self._clock, metrics)
        log = DeliveryLog(
            directory=self._path,
            own=own,
            signer=signer,
            tail=store.load_tail(),
            heads=lambda: read_heads(_log_entries(own.id, registry, replicator)),
            clock=self._clock,
            metrics=metrics,
            keep=lambda: int(group_setting(registry, "logs-keep")),
            is_uploaded=None if uploader is None else uploader.has,
        )
        stack.push(lambda _kind, error, _trace: _close_log(log, store, error))
        if not begin_log_in_pages(log, opened, own.slot, lambda: self._stopping):
            return None
        if uploader is not None:
            uploader.start()
            stack.callback(uploader.stop)
        return _State(
            store=store,
            starts=starts,
            topic_drafts=image.topic_drafts,
            registry=registry,
            invitations=Invitations(image.invitations),
            peers_seen=PeersSeen(self._path),
            replicator=replicator,
            current=CurrentCore(registry, own.slot, image),
            uploader=uploader,
            log=log,
        )

    def _open_network(self, stack: ExitStack, state: _State, loop: EventLoop, mail: MailService) -> _Network:
        """Bind the listening sockets and build the ports for hosts and peers."""
        local, clock, metrics, registry = self._local, self._clock, self._metrics, state.registry
        own = local.config.info
        listeners = stack.enter_context(
            open_listeners(
                config=local.config,
                host_keys=self._host_keys,
                registry=registry,
                is_invited=lambda key: state.invitations.admits(key, (self._engine or clock).wall()),
                loop=loop,
                metrics=metrics,
            )
        )
        auth = listeners.authenticator
        links = Links(
            Identity(own.group, own.id, own.slot, own.generation, secrets.randbits(64), state.starts),
            members=[],  # the dialer adds them
            seen=state.peers_seen.seen,
            highest=lambda slot: state.current.core.highest_known(slot),
            alone=self._alone,
            mail=mail,
            streams=lambda: state.current.core.stream_counters,
        )
        live = LivePort(links, metrics, clock, LiveBudget(lambda: state.current.core.live_sends))
        peers = PeerPort(
            socket=listeners.stations,
            links=links,
            metrics=metrics,
            slot_of=auth.slot_of,
            dismissal_of=auth.dismissal_of,
            remember=state.peers_seen.remember,
            live=live,
            guard=listeners.guards[STATIONS],
        )
        hosts = HostPort(
            socket=listeners.hosts,
            settings=registry.settings(),
            metrics=metrics,
            number_of=auth.number_of,
            ban=auth.ban,
            budget=live.budget,
            guard=listeners.guards[HOSTS],
        )
        loop.every_second(live.send_clocks)
        return _Network(listeners, hosts, peers)

    def _build_engine(self, state: _State, loop: EventLoop, network: _Network, mail: MailService) -> Engine:
        spacing = self._local.config.spacing_us
        return Engine(
            loop=loop,
            store=state.store,
            committer=Committer(state.store, state.starts, self._metrics, self._kill, self._clock.wall),
            disk=DiskGuard(self._path, state.store, self._metrics),
            log=state.log,
            registry=state.registry,
            current=state.current,
            replicator=state.replicator,
            participants=[mail],
            hosts=network.hosts,
            peers=network.peers,
            dispatcher=Dispatcher(
                network.hosts,
                network.peers,
                self._metrics,
                self._kill,
                state.store.load_item,
                state.store.load_archived_items,
                partial(grant_command, self._path, state.registry),
            ),
            spacing_per_host=int(group_setting(state.registry, "spacing-us")) if spacing is None else spacing,
        )

    def _start_services(
        self, stack: ExitStack, state: _State, network: _Network, engine: Engine, mail: MailService
    ) -> CommandHandlers:
        """Build the services, and return the handlers of the control socket.

        A service that takes the engine registers its own timers and handlers. The others are scheduled here.
        """
        local, metrics, loop = self._local, self._metrics, engine.loop
        registry, log, uploader, listeners = state.registry, state.log, state.uploader, network.listeners
        own = local.config.info

        dialer = Dialer(
            loop=loop,
            peers=network.peers,
            feed=engine.feed_peer,
            sockets=PeerSockets(listeners.context, lambda: local.config.keys),
            routes=local.config.routes,
            seen=state.peers_seen.seen,
            keys_of=registry.keys,
            metrics=metrics,
        )
        stack.callback(_close_connections, engine, dialer, listeners)
        dialer.set_peers(registry.stations())

        own_record = OwnRecord(
            path=self._path,
            own=lambda: local.config.info,
            read=registry.own_value,
            put=engine.put_config,
            metrics=metrics,
        )
        engine.every_second(own_record.publish)
        proofs = ProofSecret(self._path, own, engine)
        engine.every_second(HeadPublisher(own=own, log=log, put=engine.put_config, metrics=metrics).publish)
        if uploader is not None:
            loop.every_second(lambda: uploader.poll(log.head and log.head[0]))
        SnapshotLogWriter(engine=engine, current=state.current, store=state.store, log=log)
        RestatementWriter(engine=engine, log=log, mail=mail)

        membership = MembershipService(own=own, registry=registry, engine=engine, metrics=metrics)
        clusters = ClusterMonitor(registry=registry, engine=engine, metrics=metrics)
        sponsor = Sponsor(local=local, registry=registry, engine=engine, invitations=state.invitations)
        mail_requests = MailRequestHandler(mail=mail, engine=engine, mailbox=self._mailbox)
        catching_up = CatchUpMonitor(registry=registry, engine=engine, metrics=metrics)
        SubscriptionSources(registry=registry, engine=engine)
        TopicDrafts(drafts=state.topic_drafts, registry=registry, engine=engine, metrics=metrics)
        checks = PeerChecks(engine)
        listeners.zap.postpones = UnknownKeys(registry=registry, engine=engine, checks=checks).postpones
        handover = ConfigHandover(registry=registry, engine=engine)
        SupersededEnrolments(registry=registry, engine=engine)
        Reconciler(
            own=own,
            registry=registry,
            engine=engine,
            dialer=dialer,
            membership=membership,
            mail=mail,
            own_record=own_record,
            metrics=metrics,
            sets_log_level=self._log_level,
        )
        PeerList(path=self._path, registry=registry, engine=engine)
        Eraser(registry=registry, engine=engine, store=state.store)
        Reinstater(path=self._path, registry=registry, engine=engine, metrics=metrics)
        Forgetter(slot=own.slot, registry=registry, engine=engine, metrics=metrics)

        keys = KeyInstaller(
            local=local, listeners=listeners, dialer=dialer, log=log, own_record=own_record, proofs=proofs
        )
        rotation = KeyRotation(
            path=self._path,
            registry=registry,
            make_probes=lambda new_keys: KeyProbes(listeners.context, new_keys),
            addresses=dialer.addresses,
            announce=own_record.invalidate,
            install=keys.install_station_keys,
            metrics=metrics,
        )
        stack.callback(rotation.close)
        loop.every_second(lambda: rotation.poll(loop.clock.now()))

        Logins(group=own.group, registry=registry, engine=engine, metrics=metrics)
        holds = Holds(own=own.id, registry=registry, engine=engine)
        waiting = WaitingHosts(engine, state.store.load_item)
        wakeups = self._start_wakeups(stack, engine, waiting)

        sampler = Sampler(
            path=self._path,
            identity=StationProcess(own.id, own.slot, own.group, package_version(), state.starts),
            engine=engine,
            registry=registry,
            store=state.store,
            listeners=listeners,
            mail=mail,
            clusters=clusters,
            catching_up=catching_up,
            log=log,
            uploader=uploader,
            wakeups=wakeups,
            waiting=waiting,
            metrics=metrics,
            is_watched=lambda: self._site is not None and self._site.is_watched(),
            observers=self._observers,
        )
        stack.callback(sampler.close)
        status = StatusReport(
            own=own,
            sampler=sampler,
            registry=registry,
            engine=engine,
            store=state.store,
            listeners=listeners,
            metrics=metrics,
            group=membership.status,
            sections={
                "catch_up": catching_up.status,
                "clusters": clusters.status,
                "holds": holds.status,
                "invitations": state.invitations.status,
                "newcomers": sponsor.status,
                "mail": mail.status,
                "log": lambda: {**log.status(), "upload": uploader and uploader.status()},
                "wakeup": lambda: wakeups and wakeups.status(),
                "rotation_waits_for": rotation.waits_for,
            },
        )
        return CommandHandlers(
            path=self._path,
            slot=own.slot,
            registry=registry,
            engine=engine,
            sponsor=sponsor,
            rotation=rotation,
            keys=keys,
            mail=mail_requests,
            status=status,
            waiting=waiting,
            catching_up=catching_up,
            checks=checks,
            handover=handover,
            holds=holds,
            passes=PassIssuer(own.slot, registry, local.signer, engine.wall),
        )

    def _start_wakeups(self, stack: ExitStack, engine: Engine, waiting: WaitingHosts) -> Wakeups | None:
        """Start the wake-up webhook, if station.toml has one."""
        config = self._local.config
        if config.wakeup is None:
            return None
        from roamcast.mss_station.net.webhook import WebhookSender  # other commands need no HTTP client

        sender = WebhookSender(config.wakeup.url, wakeup_key(self._path), config.info, engine.clock_lead)
        stack.enter_context(closing(sender))
        interval = config.wakeup.interval
        return Wakeups(engine=engine, waiting=waiting, sender=sender, interval=interval, metrics=self._metrics)


def _report_faults(registry: ConfigRegistry, metrics: Metrics) -> None:
    """Log the faults of the stored configuration. The reconciler logs those that later entries may resolve."""
    for text in registry.lasting_faults():
        metrics.notice(Notice("alarm", "configuration_fault", {"text": text}))


def _log_entries(own: str, registry: ConfigRegistry, replicator: ConfigReplicator) -> dict[str, Entry]:
    """Return the configuration entries that hold the stations' log heads, without reading those of the hosts."""
    keys = map(log_key, (own, *(record.id for record in registry.members())))
    return {key: replicator.entries[key] for key in keys if key in replicator.entries}


def _close_connections(engine: Engine, dialer: Dialer, listeners: Listeners) -> None:
    """Close the connections to peers. After a flush, let queued frames to hosts and peers leave first."""
    linger_ms = LINGER_MS if engine.has_sent_hosts_away else 0
    listeners.hosts.linger = linger_ms
    dialer.close(linger_ms)


def _close_log(log: DeliveryLog, store: Store, cause: BaseException | None) -> None:
    """Close the delivery log and record its final position in the store. `cause` has stopped the station."""
    if writes := log.close(is_final=isinstance(cause, StationRetired)):
        with suppress(StoreError):
            store.commit(writes)
