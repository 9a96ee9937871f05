"""Applying changes of the replicated configuration to the running station: hosts, topics, settings and peers."""

from __future__ import annotations

import logging

from roamcast.middleware.model.effects import Notice
from roamcast.mss_station.config.hosts import Fault, HostKnown, HostRevoked, HostShut
from roamcast.mss_station.config.own_record import OwnRecord, check_membership
from roamcast.mss_station.config.registry import (
    Change,
    ConfigRegistry,
    HostForgotten,
    LayoutChanged,
    MembersChanged,
    OwnChanged,
    SettingsChanged,
    StationsChanged,
    TopicsChanged,
)
from roamcast.mss_station.config.settings import LOG_LEVELS, SETTINGS
from roamcast.mss_station.errors import StationRetired
from roamcast.mss_station.mail.service import MailService
from roamcast.mss_station.net.dialer import Dialer
from roamcast.mss_station.runtime.engine import Engine
from roamcast.mss_station.services.membership import MembershipService
from roamcast.mss_station.system.files import StationInfo
from roamcast.mss_station.system.metrics import Metrics

PACKAGE_LOG = logging.getLogger("roamcast")
ORDER_SENSITIVE = (TopicsChanged, LayoutChanged, MembersChanged, SettingsChanged)
"""The changes that can leave the configuration inconsistent until related entries arrive."""


class Reconciler:
    """The service that routes each configuration change to the parts that it affects.

    Args:
        sets_log_level: Whether the setting `log-level` controls the level of the `roamcast` logger.
    """

    def __init__(
        self,
        *,
        own: StationInfo,
        registry: ConfigRegistry,
        engine: Engine,
        dialer: Dialer,
        membership: MembershipService,
        mail: MailService,
        own_record: OwnRecord,
        metrics: Metrics,
        sets_log_level: bool,
    ) -> None:
        self._own = own
        self._registry = registry
        self._engine = engine
        self._dialer = dialer
        self._membership = membership
        self._mail = mail
        self._own_record = own_record
        self._metrics = metrics
        self._sets_log_level = sets_log_level
        self._reported_faults: frozenset[str] = frozenset()
        self._faults_changed = True
        self.report_faults()
        self._apply_log_level()
        engine.replicator.subscribe(self.apply)
        engine.every_second(self._resume_replication)
        engine.loop.every_second(self.report_faults)

    def apply(self, changes: list[Change], rolled_back: bool) -> None:
        """Apply the changes of the open tick, or those that undo a rolled-back tick.

        After a rollback the core is skipped: its replacement receives the whole configuration in its first tick.
        """
        for change in changes:
            self._apply_to_station(change)
            if not rolled_back:
                self._apply_to_core(change)
        if any(type(change) in ORDER_SENSITIVE for change in changes):
            self._faults_changed = True
        if rolled_back:
            return
        if forgotten := [change.number for change in changes if isinstance(change, HostForgotten)]:
            self._engine.core.forget(forgotten)
        if MembersChanged() in changes:
            self._membership.update_core()
        if TopicsChanged() in changes:
            self._engine.core.set_topics(self._registry.topics(), is_local=self._engine.replicator.are_changes_local)
        if LayoutChanged() in changes:
            self._engine.core.set_layout(self._registry.layout())

    def _apply_to_station(self, change: Change) -> None:
        match change:
            case HostRevoked(host):
                if (winner := self._registry.named(host.name)) is not None and winner.number != host.number:
                    self._engine.hosts.disconnect(host.number)  # its device must try again, instead of ending for good
                    fields = {"host": host.name, "key": "same" if winner.key == host.key else "different"}
                    fields["groups"] = ",".join(sorted(self._registry.topic_registry.host_groups.groups_of(host.name)))
                    self._metrics.notice(Notice("warning", "enrolment_superseded", fields))
                self._engine.hosts.forget(host.number)
            case HostShut(host):
                self._engine.hosts.disconnect(host.number)
            case SettingsChanged(settings, name):
                self._engine.configure(settings)
                self._mail.configure()
                self._apply_log_level()
                value = self._registry.value(name)
                shown = "default" if value is None else SETTINGS[name].show(value)
                self._metrics.notice(Notice("info", "setting_changed", {"name": name, "value": shown}))
            case StationsChanged(before, after):
                self._dialer.set_peers(after)
                remaining = {info.slot for info in after}
                self._dismiss([info for info in before if info.slot not in remaining])
                changed = sorted({info.id for info in {*before} ^ {*after}})
                fields = {"changed": ",".join(changed), "peers": ",".join(info.id for info in after)}
                self._metrics.notice(Notice("info", "stations_changed", fields))
            case OwnChanged(record, author):
                self._own_record.invalidate()
                if author != self._own.id:
                    try:
                        check_membership(self._own, record)
                    except StationRetired as error:
                        self._engine.loop.fail(error)
            case Fault(text):
                self._metrics.notice(Notice("alarm", "configuration_fault", {"text": text}))

    def _apply_to_core(self, change: Change) -> None:
        match change:
            case HostKnown(host):
                self._engine.core.learn_host(host.number, host.name, host.rekeys)
            case HostRevoked(host):
                self._engine.core.revoke(host.number)

    def _dismiss(self, stations: list[StationInfo]) -> None:
        """Inform these stations that their membership has ended, once that is durable."""

        def dismiss(committed: bool) -> None:
            if committed:
                for info in stations:
                    self._engine.peers.dismiss(info.slot, info.id)

        self._engine.after_commit(dismiss)

    def _resume_replication(self) -> None:
        """Resume replication with the peers that missed a packet although they are linked."""
        engine = self._engine
        for slot in engine.replicator.lapsed():
            if engine.peers.links.is_linked(slot):
                engine.open_tick()
                engine.replicator.peer_linked(slot)

    def report_faults(self) -> None:
        """Log new faults of topics and clusters. This runs on a timer, because entries arrive in any order."""
        if not self._faults_changed or self._registry.catch_up.is_incomplete:
            return
        self._faults_changed = False
        before, self._reported_faults = self._reported_faults, frozenset(self._registry.early_faults())
        for text in sorted(self._reported_faults - before):
            self._metrics.notice(Notice("warning", "configuration_fault", {"text": text}))

    def _apply_log_level(self) -> None:
        if self._sets_log_level:
            PACKAGE_LOG.setLevel(LOG_LEVELS.get(str(self._registry.value("log-level")), logging.NOTSET))
