"""The station's sans-IO core: FIFO broadcast, causal delivery and custody over one message table.

`StationCore` composes the protocol parts and routes input to them. Its driver works in ticks: `begin`, any inputs,
`expire`, `flush`. The effects that `flush` returns are ordered, and each `Persist` must be durable before any later
effect leaves the process and before the next tick begins. The core reads its backlog through `image.backlog`.
`station.delivery` states when log entries are delivered.

Most ticks only pass on messages, acknowledgements and pings. A driver may omit `expire` in such a tick; see
`StationCore.is_routine`.

A core is in one of three phases. A joining station only fetches its sponsor's snapshot, and is then rebuilt from its
store. A member runs every part. A retiring station that is handing over (`view.handing_over`) redirects hosts and
freezes its custody records until its successor has adopted them.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from dataclasses import replace
from typing import Any

from roamcast.middleware.custody.admission import Admission
from roamcast.middleware.custody.expiry import Expiry
from roamcast.middleware.custody.failover import Failover
from roamcast.middleware.custody.handoff import Handoff
from roamcast.middleware.custody.migration import Migration
from roamcast.middleware.custody.progress import ProgressPublisher
from roamcast.middleware.custody.reports import CLOCK_JITTER
from roamcast.middleware.custody.retention import Retention
from roamcast.middleware.custody.reuse import ReusedNumbers
from roamcast.middleware.custody.sessions import Sessions
from roamcast.middleware.custody.uplink import Uplink
from roamcast.middleware.custody.waiting import WaitingSurvey
from roamcast.middleware.custody.watermark import Watermark
from roamcast.middleware.delivery.bodies import Bodies
from roamcast.middleware.delivery.downlink import Downlink
from roamcast.middleware.delivery.places import Places
from roamcast.middleware.delivery.presence import Presence
from roamcast.middleware.delivery.subscriptions import Subscriptions
from roamcast.middleware.fifo_broadcast.layout import FLAT, Layout
from roamcast.middleware.live.service import Live
from roamcast.middleware.membership.drain import Drain
from roamcast.middleware.membership.group import Group
from roamcast.middleware.membership.reservation import Reservation
from roamcast.middleware.membership.snapshot import JoiningStation, Sponsor
from roamcast.middleware.model import station_frames as sf
from roamcast.middleware.model.catch_up import CatchUpState
from roamcast.middleware.model.clock_state import TRUSTED, ClockState
from roamcast.middleware.model.config_records import LanFrame
from roamcast.middleware.model.delivery_log import Logged
from roamcast.middleware.model.effects import Channel, Effect, Halt
from roamcast.middleware.model.fitness import Standing
from roamcast.middleware.model.host_frames import Hello, Move, Seen, UpFrame
from roamcast.middleware.model.host_state import HostProgress, pack_progress
from roamcast.middleware.model.rows import PRESENCE, HostId, Item, Kind, Row, SpoolItem
from roamcast.middleware.model.settings import SECOND, Settings, earliest
from roamcast.middleware.model.station_frames import LiveCast
from roamcast.middleware.model.timeline import Run
from roamcast.middleware.model.topics import Topics
from roamcast.middleware.model.view import GroupView, View
from roamcast.middleware.model.writes import DurableState, PutRecord, PutRow, Write
from roamcast.middleware.peer_link.effects import StreamCounters
from roamcast.middleware.state.backpressure import Backpressure
from roamcast.middleware.state.contact import without_contact
from roamcast.middleware.state.host_rules import without_subscriptions
from roamcast.middleware.state.log_events import begin_log, log_enrolled, unacked_events
from roamcast.middleware.state.quotas import Quotas
from roamcast.middleware.state.record import Record
from roamcast.middleware.state.restatement import Restatement
from roamcast.middleware.state.station import StationState
from roamcast.middleware.state.stream_state import StreamState
from roamcast.middleware.station.absence import Absences
from roamcast.middleware.station.absence_watch import AbsenceWatch
from roamcast.middleware.station.control_entries import ControlEntries
from roamcast.middleware.station.delivery import Delivery
from roamcast.middleware.station.forgetting import Forgetting, LogBarrier
from roamcast.middleware.station.host_report import HostReport
from roamcast.middleware.station.status import CoreStatus
from roamcast.middleware.station.topology import Topology

WALL_JUMP = 300 * SECOND
"""A change of the UTC clock against the monotonic clock by more than this counts as a clock jump."""
ROUTINE_PEER_FRAMES = frozenset((sf.DataBatch, sf.Claims, LiveCast))


class StationCore:
    """The protocol state machine of one station. Times are in microseconds.

    Call inputs and commands between `begin` and `flush`. Queries, `configure`, `next_deadline` and `status` may be
    used at any time. Drivers use these methods only; the part attributes are for the simulator and tests.

    Args:
        slot: This station's slot.
        founders: The slots of the members, used if `image` has no membership view.
        settings: The initial settings.
        image: The contents of the store. The core takes ownership of it.
        encode_item: The encoder of a message into the payload that hosts receive.
        decode_item: Its inverse.
        layout: The initial cluster layout.
        split_request: A function that returns a payload without its request for an arrival report, and the tag of
            that request; 0 if it has none.
    """

    def __init__(
        self,
        *,
        slot: int,
        founders: Sequence[int],
        settings: Settings,
        image: DurableState,
        encode_item: Callable[[Item], bytes],
        decode_item: Callable[[bytes], Item],
        layout: Layout = FLAT,
        split_request: Callable[[bytes], tuple[bytes, int]] = lambda payload: (payload, 0),
    ) -> None:
        station = StationState(slot, founders, settings, image, encode_item, self._on_own_row, layout)
        self.station = station
        self.backpressure = Backpressure(station)
        self.quotas = Quotas(station)
        self.places = Places(station.table.last_position)
        self.subscriptions = Subscriptions(station, self.places, image.unexplained)
        self.presence = Presence(station, self.subscriptions)
        self.bodies = Bodies(station, self.places)
        self.downlink = Downlink(station, self.places, self.subscriptions, self.bodies)
        self.live = Live(station, self.downlink, self.subscriptions, self.quotas)
        self.sessions = Sessions(
            station, self.downlink, self.backpressure, self.subscriptions, self.presence, self.live
        )
        self.expiry = Expiry(station, self.sessions)
        self.migration = Migration(station)
        self.handoff = Handoff(station, self.sessions, self.migration, self.expiry.takeovers)
        self.admission = Admission(station, self.sessions, self.handoff, self.backpressure, self.expiry.takeovers)
        self.failover = Failover(station, self.sessions, self.admission, self.backpressure)
        self.uplink = Uplink(
            station,
            self.downlink,
            self.expiry,
            self.backpressure,
            self.sessions,
            self.subscriptions,
            self.live,
            self.quotas,
            self.failover.isolation,
            split_request,
        )
        self.progress = ProgressPublisher(station, self.sessions, self.migration)
        self.watermark = Watermark(station)
        waiting = WaitingSurvey(station, self.downlink, self.progress)
        self.retention = Retention(
            station, self.progress, self.watermark, self.expiry, self.bodies, self.quotas, waiting
        )
        self.drain = Drain(station, self.sessions, self.admission)
        self.group = Group(station)
        control = ControlEntries(station, self.sessions, self.expiry, self.watermark)
        reuse = ReusedNumbers(station, self.sessions, decode_item)
        self._delivery = Delivery(station, self.sessions, self.admission, self.uplink, control, reuse)
        caches = (self.expiry, self.presence, self.quotas)
        self.forgetting = Forgetting(station, image.highest_forgotten, [part.forget for part in caches])
        self._absences = Absences(station, self.places)
        self._watch = AbsenceWatch(self._absences, self.sessions)
        self.reservation = Reservation(station, dict(image.reserved))
        self.sponsor = Sponsor(station)
        self.joining_station = JoiningStation(station, bool(image.rows)) if station.view.sponsor else None
        self._unused_items = [] if station.view.sponsor else station.spools.unused(image)
        self._closed_by_driver: str | None = None
        self._started = False
        self._routine_view: View | None = None
        """The view with which the tick began, for as long as its frames are routine; otherwise None."""

    def _on_own_row(self, row: Row) -> None:
        """Pass a new entry from the shared state to the live service, which is built on that state."""
        self.live.tag_own_entry(row)

    # ---- ticks ----

    def begin_run(self, id: int) -> None:
        """Begin a run with a random `id` of `RUN_IDS`: before the first tick, and before the tick after a pause."""
        station = self.station
        table = station.table
        run = Run(station.own, id, table.origins[station.own].stored, table.last_position)
        station.persist(table.timeline.add(run))

    def begin(self, now: int, wall: int, clock: ClockState = TRUSTED) -> None:
        """Open a tick at the monotonic time `now` and the UTC time `wall`, with the verdict on the system clock."""
        station = self.station
        has_jumped = False
        self._routine_view = station.view if self._started and not station.next_tick else None
        if not self._started:
            self._start(now, wall)
        elif has_jumped := abs((wall - now) - (station.wall - station.now)) > WALL_JUMP:
            station.clock_jumped_at = now
        station.now = now
        station.wall = wall
        reports = self.sessions.reports
        if not 0 <= reports.clock_base - (wall - now) <= CLOCK_JITTER:
            reports.clock_changed(wall - now)
        station.committed_position = station.table.last_position
        station.queues.committed()
        if station.next_tick:
            steps, station.next_tick = station.next_tick, []
            for step in steps:
                step()
        self.live.follow()
        self.failover.begin_tick()
        self.admission.begin_tick()
        if clock is not station.clock:
            self._set_clock(clock, has_jumped)
        if not clock.allows_expiry:
            station.clock_jumped_at = now

    def _set_clock(self, clock: ClockState, has_jumped: bool) -> None:
        """Act on a new verdict on the system clock. `has_jumped` tells whether the time in use has changed with it."""
        station = self.station
        before, station.clock = station.clock, clock
        self._routine_view = None
        if clock.is_wrong and not before.is_wrong:
            station.notice("alarm", "clock-wrong", ahead_s=round(clock.lead / SECOND))
            if has_jumped:
                for record in station.all_records():
                    record.correct_absence(station.wall - station.now, clock.lead)
            self.failover.clock_is_wrong(has_jumped)
        elif before.is_wrong and not clock.is_wrong:
            station.notice("info", "clock-wrong-ended")
        if before.is_in_doubt and not clock.is_in_doubt:
            self._release()

    def _start(self, now: int, wall: int) -> None:
        """Recover in the first tick: mark every host as absent, and finish the work that the store shows as begun."""
        station = self.station
        self._started = True
        station.now = now
        station.wall = wall
        station.clock_jumped_at = now
        self.live.start()
        self.failover.isolation.restart()
        self._absences.note_log()
        if self.joining_station is not None:
            return
        if self._unused_items:
            station.persist(*self._unused_items)
        self.migration.start()
        self.sessions.undeliverable.start()
        for record in station.all_records():
            is_unpublished = record.last_epoch > station.registry.state(record.host_id.number).epoch
            stream, end = record.stream, station.table.last_position
            if is_unpublished or record.legacy is not None or stream.last_sent > end:
                station.touched[record] = None
            stream.stop_at(min(stream.last_sent, end))
            record.resume_absence(now, wall)
        for slot in station.view.final:
            self._ended(slot)  # a crash may have interrupted this
        for slot in station.fifo.origins:
            self._delivery.run(slot)

    @property
    def is_routine(self) -> bool:
        """Whether the tick's frames have left nothing for `expire` that `next_deadline` would not report.

        A driver may then omit `expire`, provided that no deadline has passed and the tick has had no input but
        `receive_host` and `receive_peer`. A routine tick has also left the view unchanged, and has found no denial
        that the driver must check.
        """
        view, denials = self.station.view, self.subscriptions.denials
        is_steady = view is self._routine_view and view.serving and not view.retiring
        return is_steady and not (self.is_isolated or denials.needs_check)

    def flush(self) -> list[Effect]:
        """Close the tick, and return its effects in order."""
        station = self.station
        if self.joining_station is None:
            self._advance_group()
            if station.fifo.peers:
                self.group.review_copies()
            self.failover.pair.update()
            self._delivery.run_and_admit()
            self._watch.end_tick()
            self.watermark.announce()
            if batches := station.fifo.pump(station.now):
                station.out += self.live.tagged(batches)
            self.uplink.flush()
            self.live.flush()
            if self.sessions.welcomes:
                self.sessions.announce_first_frames()
            if self.downlink.outdated:
                self.uplink.refuse_outdated()
            if self.downlink.receivers:
                self.uplink.prove_deliveries()
            self.bodies.run_timers(declare_lost=False)
            station.out += station.fifo.tick(station.now, station.hlc)
        out, station.out = station.out, []
        return out

    # ---- inputs ----

    def receive_host(self, channel: Channel, host: int, frame: UpFrame) -> None:
        """Handle a frame from a host. `host` is the number of the host that the driver has authenticated."""
        station = self.station
        if self.joining_station is not None or station.view.handing_over or self.failover.redirects(frame):
            station.send_to_host(channel, Move(station.stations))
        elif isinstance(frame, Hello):
            self.admission.hello(channel, host, frame)
            self._delivery.run_and_admit()
            if channel not in station.channels:  # the attempt's timers may be due at once
                self._routine_view = None
        elif isinstance(frame, Seen):
            self._routine_view = None
            self.uplink.seen(channel, host, frame)
            self.admission.seen(channel, frame)
        else:
            self.uplink.receive(channel, host, frame)
            self._delivery.run_own()

    def receive_peer(self, slot: int, frame: sf.PeerFrame) -> None:
        """Handle a frame from the linked station `slot`."""
        station = self.station
        # A joining station has no log until it has its sponsor's snapshot, so it ignores all other frames.
        if self.joining_station is not None:
            if isinstance(frame, sf.Snapshot):
                self.joining_station.receive(slot, frame)
            elif isinstance(frame, sf.Claims) and slot == station.view.sponsor:
                self.joining_station.receive_claims(frame)
            return
        if slot not in station.fifo.peers:
            self.group.send_claims(slot)
            return
        self._note_alive(slot)
        # Any other frame may leave work for `expire`, which a driver omits after a routine tick (`is_routine`).
        if type(frame) not in ROUTINE_PEER_FRAMES:
            self._routine_view = None
        if isinstance(frame, LiveCast):
            self.live.receive(slot, frame)
        elif isinstance(frame, sf.DataBatch):
            # The entries' tags must be known before they are delivered, or an entry could overtake the live messages
            # that precede it.
            self.live.learn(frame)
            rows, effects = station.fifo.receive_data(slot, frame, station.now)
            runs, station.fifo.new_runs = station.fifo.new_runs, []
            for row in rows:
                station.persist(*runs, PutRow(row))
                runs = []
            station.out += effects
            if station.fifo.forks:
                self._report_forks()
            if rows:
                self._delivery.run(frame.origin)
        elif isinstance(frame, sf.Claims):
            is_member = self.group.learn(slot, frame)
            self.sessions.announce_loss()
            if is_member:
                was_aside = frame.fitness.is_aside and station.fifo.is_aside(slot, station.now)
                station.out += station.fifo.receive_claims(slot, frame, station.now)
                if frame.fitness.is_aside and not was_aside:
                    self._routine_view = None
                    self.admission.peer_is_down(slot)
            if station.fifo.forks:
                self._report_forks()
        elif isinstance(frame, sf.Nack):
            station.out += self.live.tagged(station.fifo.receive_nack(slot, frame))
        elif isinstance(frame, sf.BodyFrame):
            self.bodies.receive(slot, frame, self.drain.kept)
        # The configuration has a core of its own, to which the driver passes its frames.
        elif not isinstance(frame, LanFrame):
            self._receive_group(slot, frame)

    def _report_forks(self) -> None:
        self.group.note_forks()
        self.sessions.announce_loss()

    def receive_after_gap(self, slot: int, cast: LiveCast) -> None:
        """Handle a live message from station `slot`, whose earlier ones the driver has dropped and are not awaited."""
        if self.joining_station is None:
            self.live.give_up(cast.stamp - 1)
        self.receive_peer(slot, cast)

    def peer_transferring(self, slot: int) -> None:
        """Note that bulk data is arriving from `slot`: it is alive, although its heartbeats may be queued."""
        fifo = self.station.fifo
        if self.joining_station is None and slot in fifo.peers:
            fifo.timing.transfer_at[slot] = self.station.now
            self._note_alive(slot)

    def set_round_trips(self, round_trips: Mapping[int, int]) -> None:
        """Set the measured round trips to linked peers, by slot, in microseconds."""
        self.station.fifo.timing.round_trips = round_trips

    def peer_lost(self, slot: int) -> None:
        """Note that the connection to station `slot` has closed or was refused. It is down until its next frame."""
        if self.joining_station is None and slot in self.station.fifo.peers:
            self.station.fifo.disconnected.add(slot)
            self.admission.peer_is_down(slot)

    def _note_alive(self, slot: int) -> None:
        if self.station.fifo.hear(slot, self.station.now):
            self._routine_view = None  # presence looks for peers that have returned
            self.admission.ask_again(slot)

    def _receive_group(self, slot: int, frame: sf.CustodyFrame | sf.GroupFrame) -> None:
        """Route a frame about custody or membership."""
        match frame:
            case sf.Adopt():
                self.drain.adopt(slot, frame)
            case sf.AdoptPart():
                self.drain.adopt_part(slot, frame)
            case sf.Adopted():
                self.drain.adopted(slot, frame)
            case sf.Reserve():
                self.reservation.reserve(slot, frame)
            case sf.Reserved():
                self.reservation.reserved_by(slot, frame)
            case sf.SnapshotReq():
                self.sponsor.receive(slot, frame)
            case sf.Snapshot():
                return  # a late duplicate: the snapshot is complete
            case sf.HandoffReq():
                frame = replace(frame, host_id=HostId(*frame.host_id))  # a program's own frame may have a plain tuple
                # The peer cannot read this station's proof, and its WELCOME would replace it.
                if self.sessions.evidence.reveals_rollback(frame.host_id.number, frame.proof):
                    return
                # The successor of a retiring station answers, once that station has ended.
                may_answer = not self.station.view.handing_over and not self.drain.holds(frame.host_id)
                if may_answer and self.handoff.receive(slot, frame):
                    self.admission.overtake(frame.host_id, frame.epoch)
            case _:
                self.admission.receive(slot, frame)
        self._delivery.run_own()

    def channel_lost(self, channel: Channel) -> None:
        """Handle the end of a host's connection."""
        self.admission.channel_lost(channel)

    def channel_full(self, channel: Channel, prev: int | None = None) -> None:
        """Pause delivery to a channel whose send queue is full.

        Args:
            prev: The `prev` field of the first `Deliver` that the channel did not accept in the last tick, if any.
        """
        self.places.block(channel, prev)
        self.sessions.evidence.may_have_missed(channel)

    def channel_writable(self, channel: Channel) -> None:
        """Resume delivery to a channel whose send queue may have drained."""
        self.places.window_opened(channel)

    def learn_host(self, number: int, name: str, rekeys: int = 0) -> None:
        """Record the name of a host in the configuration, and how often it has been given a new key."""
        if rekeys:
            self.station.rekeys[number] = rekeys
        self.station.names[number] = name
        self.station.moved[number] = None
        former = self.station.numbers.get(name)
        self.station.numbers[name] = number
        if former is not None:
            self.sessions.nameless.note(former)

    def enrol(self, number: int, name: str) -> None:
        """Enrol a host here. Its custody record, without an incarnation yet, and its ENROL entry are one write."""
        self.learn_host(number, name)
        station = self.station
        if self.joining_station is not None or station.view.retiring or not station.view.serving:
            return  # drivers check this first, and refuse the command
        base = station.vector()
        record = Record(HostId(number, 0), 0, StreamState(base), away_since=station.wall, away_from=station.now)
        station.add(record)
        log_enrolled(station, record)
        first = HostProgress(number, 0, base, lossy=station.view.lossy)
        station.write_row(Kind.ENROL, number, 0, PutRecord(record.image()), body=pack_progress([first]))
        self._delivery.run_own()

    def revoke(self, number: int) -> None:
        """Revoke a host: end its sessions, and keep no more messages for it."""
        if self.joining_station is None:
            self.expiry.revoke(number)
            self.retention.want()
        self.station.revoked.add(number)
        self._delivery.run_own()

    def expire_host(self, number: int) -> bool:
        """Discard a host's backlog at an operator's request. Return False if this station cannot do that now."""
        station = self.station
        if self.joining_station is not None or station.view.handing_over or not station.may_write:
            return False
        state = station.registry.state(number)
        if not (state.has_expired or station.has_left(number)):
            self.expiry.expire(state, "an operator has expired it")
            self._delivery.run_own()
        return number in station.registry.states

    def erase(self, number: int) -> None:
        """Delete the presence, contact and subscriptions of a revoked host, and retain none of its later messages.

        The core does not know who sent the messages that it has retained so far; see `topics_with_unknown_sender`.
        """
        station = self.station
        station.erased.add(number)
        state = station.registry.state(number)
        if (emptied := without_contact(without_subscriptions(state))) != state:
            station.persist(station.registry.put(emptied))
        self.erase_retained(PRESENCE | number)
        if station.retained.get(PRESENCE | number) is not None:
            self.presence.erased(number)

    def forget(self, numbers: Collection[int]) -> None:
        """Delete all state of revoked hosts. A `begin_barrier` after their revocation everywhere must have passed."""
        if self.joining_station is None:  # otherwise the snapshot can still bring them; see `left_over_hosts`
            for number in numbers:
                self.expiry.revoke(number)  # a station that has just joined may never have seen the revocation
            self.forgetting.forget(set(numbers))

    def left_over_hosts(self) -> list[int]:
        """Return the hosts that the others may have forgotten while this station joined (`Forgetting.left_over`)."""
        return self.forgetting.left_over()

    def begin_barrier(self) -> LogBarrier | None:
        """Begin to wait until all stations have delivered all existing entries. Return None if that cannot begin."""
        return LogBarrier(self.station) if self.station.may_write else None

    def erase_retained(self, topic: int) -> None:
        """Delete a topic's retained message at this station, without telling subscribers."""
        if writes := self.station.retained.erase(topic):
            self.station.persist(*writes)

    def set_topics(self, topics: Topics, *, is_local: bool = False) -> None:
        """Replace the topics and their permissions. Also call this before the first frame from a host.

        Args:
            is_local: Whether only entries of this station have changed them.
        """
        if self.joining_station is None and not self.station.view.handing_over:
            self.subscriptions.configure(topics, is_local)
            if self.station.catch_up.is_settled:
                self._release()  # a SUB may have waited for a denial that is now withdrawn
            self.presence.configured()
            self._delivery.run_own()

    def set_catch_up(self, state: CatchUpState) -> None:
        """Set how far the configuration that the core has been given can be relied on. Call it before `set_topics`."""
        was_behind, self.station.catch_up = self.station.catch_up.is_behind, state
        if state.is_settled:
            self.subscriptions.review_unexplained()
        if was_behind and not state.is_behind:
            self._release()

    def begin_denial_check(self) -> bool:
        """Return True if the driver must now fetch all that the peers have, and then call `end_denial_check`."""
        denials = self.subscriptions.denials
        if is_needed := denials.needs_check:
            denials.begin_check()
        return is_needed

    def end_denial_check(self) -> None:
        """End the subscriptions that were denied when the last check began, and still are. Expiries follow."""
        self.subscriptions.end_check()
        self._release()

    def review_unexplained(self, silent: Collection[int] = ()) -> int:
        """Delete the obsolete records of unexplained subscriptions, and return the serial number of the newest.

        While `has_unexplained`, the driver calls this regularly, and fetches all that the `awaited_sources` have.
        `silent` has the slots of the peers that do not respond.
        """
        unexplained = self.subscriptions.unexplained
        unexplained.silent = silent
        self.subscriptions.review_unexplained()
        if unexplained.holds_senders:
            unexplained.holds_senders = False
            self._release()
        return unexplained.serial

    def source_answered(self, slot: int, serial: int) -> None:
        """Note that the core has all the configuration that `slot` had when `review_unexplained` returned `serial`."""
        self.subscriptions.source_answered(slot, serial)

    def begin_refusal_check(self) -> bool:
        """Return True if the driver must now make a quick check, and then call `end_refusal_check`."""
        if is_needed := self.uplink.slowed.needs_check:
            self.uplink.slowed.begin_check()
        return is_needed

    def end_refusal_check(self) -> None:
        """Decide on the messages whose refusal has waited since before the last quick check."""
        self.uplink.slowed.end_check()

    def note_superseded(self, name: str, number: int) -> None:
        """Report a gap to the host `name`, whose other enrolment as `number` has lost with waiting messages."""
        self.sessions.announce_superseded(name, number)

    def configure(self, settings: Settings) -> None:
        """Replace the settings."""
        has_risen = settings.lowest_version > self.station.settings.lowest_version
        self.station.settings = self.station.fifo.settings = settings
        self.quotas.configure()
        self.live.configure()
        if has_risen:
            self.admission.require_lowest_version()

    def set_holds(self, ends: Mapping[int, int]) -> None:
        """Make the messages of these hosts wait, each until the given monotonic time, and release all others."""
        self.quotas.set_holds(ends)

    def set_layout(self, layout: Layout) -> None:
        """Replace the cluster layout. The caller has validated `layout`."""
        self.station.fifo.set_layout(layout)

    def set_secret(self, secret: bytes) -> None:
        """Set the secret behind the proofs that hosts get. Every copy of this station's directory must have it."""
        self.sessions.evidence.set_secret(secret)

    def peer_clock(self, slot: int, ahead: int) -> None:
        """Record a measurement: the clock of station `slot` is `ahead` microseconds ahead of the local one."""
        self.live.skew.compare(slot, ahead)

    def persist(self, *writes: Write) -> None:
        """Add the driver's own writes, such as invitations, to the effects of this tick."""
        self.station.persist(*writes)

    def begin_log(self, after: int = 0) -> None:
        """Emit the first events of a new delivery log: the entries ordered after position `after`, and each host."""
        begin_log(self.station, after)

    # ---- membership commands ----

    def reserve(self, id: str, generation: int) -> None:
        """Start reserving a slot for a joining station. `SlotGiven` follows once all members have confirmed it."""
        self.reservation.propose(id, generation)

    def add_station(self, slot: int) -> None:
        """Make the joining station in `slot` a member, which may then fetch this station's snapshot."""
        self.sessions.expect_member()
        self.group.add(slot)

    def retire(self, heir: int) -> None:
        """Start retiring this station. `heir` is the successor's slot: it adopts absent hosts; attached ones move."""
        self.drain.retire(heir)

    def cancel_retirement(self) -> None:
        """End this station's retirement if it is the last member. `Renew` then follows."""
        self.drain.cancel()

    def set_external_obstacles(self, obstacles: tuple[str, ...]) -> None:
        """Set the driver's own reasons to delay a retirement. The handover starts only when there are none."""
        self.drain.set_driver_obstacles(obstacles)

    def set_configuration_obstacles(self, obstacles: tuple[str, ...]) -> None:
        """Set the reasons why the remaining stations may lack configuration. A handover also ends only without any."""
        self.drain.set_configuration_obstacles(obstacles)

    def close_station(self, slot: int, heir: int) -> None:
        """End the membership of `slot`. `heir` is its successor's slot, or 0 if the station is lost."""
        station = self.station
        if slot == station.own:
            station.out.append(Halt("this station has been retired; its slot is never used again"))
        elif self.joining_station is not None:
            self.joining_station.ended.add(slot)
        elif slot in self.station.view.members:
            self.group.close(slot, heir)
            self.sessions.announce_loss()

    def release_station(self, slot: int) -> None:
        """Let the hosts of the lost station `slot` expire, unless they have attached elsewhere."""
        self.group.release(slot)

    def _advance_group(self) -> None:
        """Finalize the ended stations that can be finalized."""
        station, group = self.station, self.group
        if len(station.view.members) > 1 and (station.view.closed or not station.view.serving):
            self.sessions.announce_loss()
            for slot in group.advance():
                ending = station.view.final[slot]
                self._ended(slot)
                station.notice("warning", "station-ended", slot=slot, heir=ending.successor, cut=ending.cut)
            for origin in group.take_deliverable():
                self._delivery.run(origin)

    def _ended(self, slot: int) -> None:
        """Apply the end of a station to the hosts that this station holds or is waiting for."""
        self.drain.apply_succession(slot)
        if self.station.view.successor_of(slot) == self.station.own:
            self.live.pause()
        self.presence.ended(slot)
        self.admission.redirect(slot)
        self.retention.want()

    def stop(self) -> None:
        """Prepare a planned stop: send all hosts to other stations. See `has_flushed`."""
        if self.joining_station is None:
            self.failover.stop()
            self.sessions.reports.hurry()

    def final_events(self) -> list[Logged]:
        """Return the delivery log's events for the open sessions. A driver logs them when it gives up this core."""
        return unacked_events(self.station.channels.values())

    # ---- admission of messages ----

    def set_stations(self, stations: tuple[tuple[str, int, str, bytes], ...]) -> None:
        """Set the stations that WELCOME advertises to hosts, as (id, slot, endpoint, key)."""
        if stations != self.station.stations and self.station.channels:
            self.station.next_tick.append(self.failover.stations_changed)
        self.station.stations = stations

    def set_replacements(self, replacements: Mapping[int, int]) -> None:
        """Set, by the slot of a lost station, the newest station that has its key for hosts."""
        self.station.replacements = replacements

    def doubt_store(self) -> None:
        """Note that the store may lack its last commits. That causes a gap, unless all peers can rule out a loss."""
        self.group.is_store_in_doubt = True

    def set_linked(self) -> None:
        """Allow new message numbers, because a peer's LINK has shown that the store was not rolled back."""
        self.station.linked = True
        self.group.end_doubt()
        self.sessions.announce_loss()
        for session in list(self.station.channels.values()):
            if session.record.session_confirmed:
                self.presence.confirmed(session)  # "online" precedes the messages that have waited
        self.admission.ask_again(self.station.own)
        self._release()

    def set_uplinks(self, reason: str | None) -> None:
        """Make hosts wait, with `reason` as the explanation. None accepts their messages unless the log is full."""
        self._closed_by_driver = reason
        self._check_uplinks()

    def set_capacity(self, capacity: int) -> None:
        """Set `QueueRoom.capacity`. The driver may do so between ticks."""
        self.quotas.room.capacity = capacity

    def set_can_store(self, can_store: bool) -> None:
        """Set whether the driver passes on the entries of peers. It discards them while the disk is full."""
        self.station.fifo.set_can_store(can_store)

    def set_disk_pace(self, sync: int, is_slow: bool) -> None:
        """Set `Fitness.sync`, and whether the disk is slow for more than a moment."""
        self.failover.duties.sync, self.failover.duties.is_disk_slow = sync, is_slow

    def commit_has_failed(self, standing: Standing) -> None:
        """Note that this core replaces one, with this `standing`, whose commit has failed. The next may fail too."""
        self.station.fifo.doubt_storing()
        self.failover.duties.standing = standing

    def _check_uplinks(self) -> None:
        reason = self._closed_by_driver
        by = 0
        if reason is None and self.retention.full():
            by = self.retention.slowest_station()
            reason = "the log is full; a station holds back its collection"
        self.backpressure.reason = reason
        self.backpressure.blocking_slot = by
        if reason is None:
            self._release()

    def _release(self) -> None:
        """Resume the waiting hosts, unless another cause of backpressure remains."""
        if self.backpressure.blocked_reason() is None:
            self.uplink.resume()

    # ---- timers ----

    def expire(self) -> None:
        """Run every timer that is due."""
        station = self.station
        if self.joining_station is not None:
            self.joining_station.run_timers()
            return
        station.queues.count_more()
        self.reservation.run_timers()
        self.live.run_timers()
        self.drain.run_timers()
        self.failover.run_timers()
        if not station.view.handing_over:
            self.admission.run_timers()
            self.sessions.undeliverable.run_timers()
            self.sessions.reports.run_timers()
            self.progress.run_timers()
            self.presence.run_timers()
            self.expiry.run_timers()
            if self.bodies.run_timers():
                self.group.note_lost_body()
                self.sessions.announce_loss()
            due = self.retention.due()
            if due is not None and due <= station.now:
                self.retention.collect()
                self._check_uplinks()
        self._watch.run_timers()
        self.uplink.slowed.run_timers()
        self.uplink.close_silent()
        if self._delivery.reuse.indexes:
            self._delivery.continue_search()
        self._delivery.run_own()

    def next_deadline(self) -> int | None:
        """Return the monotonic time at which `expire` has work next, or None."""
        station = self.station
        if self.joining_station is not None:
            return self.joining_station.next_deadline()
        if station.next_tick or self.places.has_work or self.subscriptions.has_ends or not station.queues.has_counted:
            return station.now
        if self.subscriptions.denials.needs_check or self._delivery.searching:
            return station.now
        return earliest(
            self.reservation.next_deadline(),
            self.live.next_deadline(),
            self.drain.next_deadline(),
            self.failover.next_deadline(),
            None if station.view.handing_over else self._custody_deadline(),
            station.fifo.next_deadline(station.now),
            self._watch.next_deadline(),
            self.uplink.slowed.next_deadline(),
            self.uplink.silence_at if station.channels else None,
        )

    def _custody_deadline(self) -> int | None:
        return earliest(
            self.admission.next_deadline(),
            self.sessions.undeliverable.next_deadline(),
            self.sessions.reports.next_deadline(),
            self.progress.next_deadline(),
            self.presence.next_deadline(),
            self.expiry.next_deadline(),
            self.bodies.next_deadline(),
            self.retention.due(),
        )

    # ---- queries: membership ----

    @property
    def view(self) -> View:
        """This station's membership view. It is immutable, and replaced on every change."""
        return self.station.view

    @property
    def peer_slots(self) -> Sequence[int]:
        """The slots of the other members that have not ended."""
        return self.station.fifo.peers

    @property
    def peer_views(self) -> Mapping[int, GroupView]:
        """The latest view received from each peer, by slot."""
        return self.station.fifo.view_exchange.views

    @property
    def advertised_stations(self) -> tuple[tuple[str, int, str, bytes], ...]:
        """The stations last passed to `set_stations`."""
        return self.station.stations

    @property
    def is_joining(self) -> bool:
        """Whether this core is fetching its sponsor's snapshot. It stays true until the core is rebuilt."""
        return self.joining_station is not None

    @property
    def snapshot_rows(self) -> int:
        """The number of log entries that a joining station has fetched; 0 for a member."""
        return 0 if self.joining_station is None else self.joining_station.rows

    @property
    def reserved_slots(self) -> Mapping[int, int]:
        """The generation of the joining station that each reserved slot is promised to."""
        return self.reservation.reserved

    def unconfirmed_peers(self, generation: int) -> list[int]:
        """Return the slots of the members that have yet to confirm the reservation for `generation`."""
        return self.reservation.waits_for(generation)

    def retirement_obstacles(self) -> list[str]:
        """Return descriptions of everything known to delay this station's retirement."""
        return self.drain.obstacles()

    def held_record_origins(self) -> list[int]:
        """Return, for each custody record received as a successor and not yet in force, its retiring station's slot."""
        return [origin for origin, _ in self.station.held.values()]

    def topology(self, now: int) -> Topology:
        """Return the clusters, and the liveness and lag of the members at the monotonic time `now`."""
        return Topology(self.station.fifo, now)

    # ---- queries: hosts and messages ----

    @property
    def attached_channels(self) -> Collection[Channel]:
        """The channels that have a session."""
        return self.station.channels.keys()

    def attached_hosts(self) -> Iterator[tuple[Channel, int]]:
        """Return the channel and the host number of each session."""
        return ((channel, session.host_id.number) for channel, session in self.station.channels.items())

    def restate(self, restatement: Restatement, size: int) -> list[Logged]:
        """Return the next events of a restatement. See `Restatement.step`."""
        return restatement.step(self.station, size)

    def host_name(self, number: int) -> str | None:
        """Return the name of a host, or None if it is unknown."""
        return self.station.names.get(number)

    def host_numbers(self) -> list[int]:
        """Return every host number that this station knows to be in use, possibly with duplicates."""
        station = self.station
        return [*station.hosts, *station.names, *(number for number, _ in station.records)]

    @property
    def highest_forgotten(self) -> int:
        """The highest number of a forgotten host that this station has enrolled, or 0."""
        return self.forgetting.highest

    def unneeded_hosts(self, numbers: Collection[int]) -> set[int]:
        """Return those of the revoked hosts `numbers` whose names no other host depends on."""
        return self.forgetting.unneeded(numbers)

    def has_left(self, number: int) -> bool:
        """Return whether the host is known to have left or to have been revoked."""
        return self.station.has_left(number)

    def may_have_backlog(self, number: int) -> bool:
        """Return whether messages wait for the host, or may have been discarded with its expiry."""
        return self.joining_station is None and self.expiry.may_have_backlog(number)

    @property
    def hosts_with_denials(self) -> int:
        """The number of hosts whose streams are paused until a denied subscription has been checked."""
        unexplained = self.subscriptions.unexplained
        return len({*self.subscriptions.denials.hosts(), *filter(unexplained.pauses, unexplained.hosts())})

    @property
    def has_unexplained(self) -> bool:
        """Whether a peer has accepted a subscription whose permission this station has not seen."""
        return bool(self.subscriptions.unexplained)

    def awaited_sources(self) -> list[int]:
        """Return the slots of the peers that may have the missing permission of a subscription."""
        return self.subscriptions.unexplained.sources()

    def backpressure_reason(self) -> str | None:
        """Return why messages from hosts are not accepted, or None if they are."""
        return self.backpressure.blocked_reason()

    def limited_senders(self) -> list[dict[str, Any]]:
        """Return `host`, `action` and `setting` of up to 100 senders slowed or refused in the last minute."""
        return self.quotas.limited_senders()

    def highest_known(self, slot: int) -> int:
        """Return the highest number known to exist in the stream of station `slot`."""
        known = self.station.fifo.known
        return known[slot] if slot < len(known) else 0

    @property
    def stream_counters(self) -> StreamCounters:
        """The counters of log entries that a handshake with a peer compares."""
        return self.station.fifo

    @property
    def stored_bytes(self) -> int:
        """The total payload size of the message table."""
        return self.station.table.bytes_total

    @property
    def backlog_bytes(self) -> int:
        """The total payload size of the backlog on disk."""
        return self.station.queues.bytes

    @property
    def live_sends(self) -> int:
        """The number of live frames emitted so far, counted for each host and each peer."""
        return self.live.sends

    @property
    def copies(self) -> int:
        """The number of stations that must store a message before it is acknowledged, at present."""
        return self.station.fifo.copies

    @property
    def is_pair(self) -> bool:
        """Whether this station belongs to a pair, which goes on with one copy while the peer is down."""
        return self.station.fifo.is_pair

    @property
    def has_one_copy(self) -> bool:
        """Whether this station of a pair confirms messages without a second copy, or its peer still lacks some."""
        return self.failover.pair.has_one_copy

    @property
    def is_isolated(self) -> bool:
        """Whether the station is cut off from the stations that must copy its entries."""
        return self.failover.isolation.is_isolated

    @property
    def standing(self) -> Standing:
        """Whether and why the station leaves its duties to its peers."""
        return self.failover.duties.standing

    @property
    def has_flushed(self) -> bool:
        """Whether the process may exit after `stop` without duplicates or late marks. The driver limits the wait."""
        return self.failover.has_flushed and not self.sessions.reports.owes_marks

    @property
    def clock_jumped_at(self) -> int:
        """The monotonic time of the first tick, or of the last in which the UTC clock jumped or allowed no expiry."""
        return self.station.clock_jumped_at

    def retained_at(self, topic: int) -> int | None:
        """Return the UTC timestamp of a topic's retained message, or of a family's newest; None if there is none."""
        retained = self.station.retained
        values = map(retained.get, [topic, *retained.members(topic)])
        orders = (value.order for value in values if value is not None and not value.cleared)
        return max((timestamp for timestamp, _, _ in orders), default=None)

    def retained_message(self, topic: int) -> Row | SpoolItem | None:
        """Return the holder of a topic's retained message, or None if it has none."""
        return self.station.retained.holder(topic)

    def topics_with_unknown_sender(self) -> list[int]:
        """Return the topics where only the payload names the sender of the retained message, if there is one.

        They are the ordinary topics, and those of the host numbers that have no name, as after concurrent enrolments.
        """
        station = self.station
        nameless = sorted(station.hosts.keys() - station.numbers.values())
        owned = [topic for host in nameless for topic in station.retained.owned_by(host)]
        return [*station.retained.configured_topics(), *owned]

    @property
    def retained_of_nameless(self) -> int:
        """The number of messages that this core has retained from host numbers without a name."""
        return self.station.retained_of_nameless

    def subscriber_count(self, topic: int) -> int:
        """Return the number of attached hosts that subscribe to `topic`, or to any part of that family."""
        return self.subscriptions.subscriber_count(topic)

    def topic_totals(self) -> dict[str, int]:
        """Return the `topics` section of the station status."""
        station = self.station
        return {
            "topics": len(station.topics),
            "last_values": len(station.retained.topics()),
            "subscriptions": sum(map(self.subscriptions.count, station.channels)),
            "presence": station.topics.presence,
        }

    def status(self) -> dict[str, Any]:
        """Return the core's part of the station status as plain data."""
        return self.inspect().complete()

    def absences(self) -> Absences:
        """Return the queries about absent hosts."""
        return self._absences

    def watch_absences(self) -> AbsenceWatch:
        """Return the source of the hosts that may need a wake-up. Use it within a tick."""
        return self._watch

    def inspect_host(self, number: int, wall: int) -> HostReport:
        """Return the queries about one host at the UTC time `wall`."""
        return HostReport(self.station, self.downlink, number, wall)

    def inspect(self) -> CoreStatus:
        """Return the queries for single parts of the status."""
        return CoreStatus(
            self.station,
            backpressure_reason=self.backpressure_reason(),
            admission=self.admission,
            failover=self.failover,
            places=self.places,
            bodies=self.bodies,
            retention=self.retention,
            live=self.live,
            latency=self.uplink.latency,
        )
