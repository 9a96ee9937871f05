"""The end of custody by expiry, leaving, revocation or a newer incarnation, and the hosts' membership.

An ended record becomes a *tombstone* (state 'tomb'). It holds no messages, and its `base` covers everything that was
ever sent to the host. If the host returns, it continues from the end of the log after a reported gap.
"""

from __future__ import annotations

from dataclasses import replace

from roamcast.middleware.custody.retries import Retries
from roamcast.middleware.custody.takeovers import Takeovers
from roamcast.middleware.delivery.downlink import Downlink
from roamcast.middleware.delivery.subscriptions import Subscriptions
from roamcast.middleware.model.delivery_log import EXPIRED, LEFT, MEMBER
from roamcast.middleware.model.host_frames import Refused, Replaced
from roamcast.middleware.model.rows import Kind, Row, merged
from roamcast.middleware.model.station_frames import Accept, Expire
from roamcast.middleware.model.writes import HostEntry, PutHost, PutRecord, Write
from roamcast.middleware.state.backpressure import Backpressure
from roamcast.middleware.state.record import Record
from roamcast.middleware.state.station import StationState


class Expiry:
    """The rules that turn records into tombstones and apply membership entries."""

    def __init__(
        self,
        station: StationState,
        downlink: Downlink,
        retries: Retries,
        backpressure: Backpressure,
        subscriptions: Subscriptions,
    ) -> None:
        self.station = station
        self.subscriptions = subscriptions
        self.backpressure = backpressure
        self.downlink = downlink
        self.retries = retries
        self.takeovers = Takeovers(station)

    def expire(self, record: Record) -> None:
        """End the custody of an absent host. Its backlog is discarded, and its next session reports a gap."""
        self.terminate(record, Kind.EXPIRE)

    def terminate(self, record: Record, kind: Kind) -> None:
        """Turn `record` into a tombstone, atomically with an EXPIRE or LEAVE entry, and notify its former station.

        The entry is omitted while no peer has answered since the start, because no sequence number may be assigned.
        """
        station = self.station
        self._detach(record)
        self._make_tombstone(record)
        writes = station.spools.trim(record, station.table.last_position)
        station.log(MEMBER, *record.host_id, LEFT if kind is Kind.LEAVE else EXPIRED, record.base)
        if self.backpressure.linked:
            station.write_row(kind, *record.host_id, PutRecord(record.image()), *writes)
        else:
            station.save(record, *writes)
        self._notify_former(record)

    def _make_tombstone(self, record: Record) -> None:
        record.state = "tomb"
        record.join = 0
        self.subscriptions.end_all(record)
        record.base = merged(record.base, self.station.vector())
        if record.link and record.confirmed:
            record.ready = True

    def expire_promised(self, record: Record, bound: tuple[int, ...]) -> None:
        """Turn a promised record into a tombstone, because the new station has sent EXPIRE.

        `bound` covers everything that the new station may have sent. The host can still name this record in a HELLO.
        """
        station = self.station
        self._make_tombstone(record)
        record.base = merged(record.base, bound)
        station.log(MEMBER, *record.host_id, EXPIRED, record.base)
        station.save(record, *station.spools.trim(record, station.table.last_position))
        self._notify_former(record)

    def _notify_former(self, record: Record) -> None:
        """Let the former station stop retaining the log: send ACCEPT if the record is ready, otherwise EXPIRE."""
        if record.link and record.prev is not None:
            if record.ready:
                self.station.send_to_peer(record.prev, Accept(record.host_id, record.arrival_epoch))
            else:
                self.station.send_to_peer(record.prev, Expire(record.host_id, record.arrival_epoch, record.base))
            self.retries.schedule(record)

    def _detach(self, record: Record) -> None:
        """Stop all frames to the record's channel."""
        channel = self.station.unbind(record)
        if channel is not None:
            self.downlink.remove(channel)

    # ---- membership of hosts ----

    def membership(self, row: Row) -> list[Write]:
        """Apply a control entry to its host's membership. Return the writes to persist with the entry's position."""
        station = self.station
        match row.kind:
            case Kind.ENROL if row.host not in station.hosts:
                entry = HostEntry(row.host, 0, (0, 0, 0), False)
            case Kind.BIND | Kind.JOIN:
                entry, _ = station.bind_row(row)
                station.raise_join_order(row.number)
            case Kind.LEAVE:
                entry = replace(station.hosts.get(row.host) or HostEntry(row.host, 0, (0, 0, 0), False), gone=True)
            case _:
                return []
        station.hosts[row.host] = entry
        return [PutHost(entry)]

    def after(self, row: Row) -> None:
        """End the records that a delivered control entry makes obsolete."""
        if row.kind is Kind.BIND or row.kind is Kind.JOIN:
            self.end_replaced(row.host)
            for record in self.station.records_of(row.host):
                elsewhere = record.host_id[1] == row.incarnation and row.slot != self.station.own
                if record.join and (elsewhere or (record.channel is None and record.join < row.number)):
                    self._detach(record)
                    self.station.drop(record)  # an abandoned join: the host has joined again since
        elif row.kind is Kind.LEAVE:
            self.end_gone(row.host)

    def end_gone(self, number: int) -> None:
        """End all custody of a host that has left or was revoked."""
        self._end_all(number, Refused("gone", "this host has left"))

    def end_replaced(self, number: int) -> None:
        """Expire the records of the host's superseded incarnations, and send their channels a final REPLACED."""
        for record in self.station.records_of(number):
            if record.state == "open" and self.station.is_superseded(record):
                self.report_replaced(record)
                self.end(record, Replaced(0))

    def report_replaced(self, record: Record) -> None:
        """Report a replaced incarnation. If it is attached, two devices share the identity, which raises an alarm."""
        attached = record.channel is not None
        name = self.station.name_of(record.host_id[0])
        level = "alarm" if attached else "warning"
        self.station.notice(level, "host-replaced", host=name, incarnation=record.host_id[1] & 0xFFFF)
        if attached:
            self.takeovers.count(record.host_id[0])

    def revoke(self, number: int) -> None:
        """Revoke a host: close its channels and turn its records into tombstones."""
        station = self.station
        station.revoked.add(number)
        entry = station.hosts.get(number) or HostEntry(number, 0, (0, 0, 0), False)
        if not entry.gone:
            station.hosts[number] = replace(entry, gone=True)
            station.log(MEMBER, number, 0, LEFT, ())
            station.persist(PutHost(station.hosts[number]))
        self._end_all(number, Refused("revoked", "this host was revoked"))

    def _end_all(self, number: int, reason: Refused) -> None:
        for record in self.station.records_of(number):
            if record.state == "open":
                self.end(record, reason)

    def end(self, record: Record, reason: Refused | Replaced) -> None:
        """End the custody of an open record, and send `reason` to its host if attached."""
        self._close_session(record, reason)
        if record.join:
            self.station.drop(record)
        else:
            self.expire(record)

    def _close_session(self, record: Record, reason: Refused | Replaced) -> None:
        if record.channel is not None:
            channel = record.channel
            self._detach(record)
            self.station.send_to_host(channel, reason)
            self.station.close_channel(channel, "the host's membership ended")
