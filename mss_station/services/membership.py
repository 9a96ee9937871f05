"""The bridge between the station records in the configuration and the core's membership protocol.

The configuration states which stations are retiring, retired or lost. The core receives all of that in its first tick
and after every change, and ignores what it knows already.

Only a station itself writes that it is retired, once its core has handed everything to its successor. It keeps running
until a peer confirms that record. The confirmation is stored, so that any later start fails at once.
See docs/internals/membership.md.
"""

from __future__ import annotations

from collections import Counter
from dataclasses import replace
from typing import Final

from roamcast.middleware.lan_update.errors import LanRefused
from roamcast.middleware.model.effects import Halt, HandedOver, Notice
from roamcast.middleware.model.writes import PutView
from roamcast.mss_station.config import schema
from roamcast.mss_station.config.own_record import REJOIN_REMEDY
from roamcast.mss_station.config.registry import ConfigRegistry
from roamcast.mss_station.config.schema import ACTIVE, ENDED, LOST, RETIRED, RETIRING, StationRecord
from roamcast.mss_station.errors import RetirementDone, StationRetired
from roamcast.mss_station.runtime.commit import CLOSED
from roamcast.mss_station.runtime.engine import Engine
from roamcast.mss_station.system.control import Json
from roamcast.mss_station.system.files import StationInfo
from roamcast.mss_station.system.metrics import Metrics
from roamcast.transport.identity.endpoints import advertised

OBSTACLES_SHOWN: Final = 100


class MembershipService:
    """The service that passes station records to the core, and publishes the core's membership decisions."""

    def __init__(self, *, own: StationInfo, registry: ConfigRegistry, engine: Engine, metrics: Metrics) -> None:
        self._own = own
        self._registry = registry
        self._engine = engine
        self._metrics = metrics
        self._handed_to: int | None = None
        """The slot of the successor, once it holds everything that this station had."""
        engine.on_first_tick(self._prime_core)
        engine.on_effect(Halt, self._halt)
        engine.on_effect(HandedOver, self._handed_over)
        engine.every_second(self._maintain)
        engine.loop.after_poll(self._check_not_dismissed)
        engine.loop.after_poll(self._advertise_joined_stations)

    # ---- the end of this station ----

    def _handed_over(self, effect: HandedOver) -> None:
        self._handed_to = effect.successor
        self._publish_own_state()

    def _halt(self, effect: Halt) -> None:
        self._engine.loop.fail(self._record_end(effect.text))

    def _check_not_dismissed(self) -> None:
        if (text := self._engine.peers.dismissal) is not None:
            raise self._record_end(text)

    def _record_end(self, text: str) -> StationRetired:
        """Store, if possible, that this station's membership has ended. Return the error that stops the station."""
        engine = self._engine
        view = engine.core.view
        ended = replace(view, closed={**view.closed, self._own.slot: view.retiring})
        engine.committer.commit((PutView(ended),), engine.clock.now())
        record = self._registry.own_record()
        if record is not None and record.state == RETIRED:
            return RetirementDone(f"{self._own.id} has been retired; station {record.heir} has taken its place")
        return StationRetired(f"{text}. {REJOIN_REMEDY}")

    # ---- from the configuration to the core ----

    def _prime_core(self) -> None:
        self._handed_to = None
        self.update_core()

    def update_core(self) -> None:
        """Pass the state of every station in the configuration to the core. A tick must be open."""
        core = self._engine.core
        core.set_stations(self._serving_stations())
        members = self._registry.members()
        newest = {record.key_for_hosts: record.slot for record in members}
        core.set_replacements({record.slot: newest[record.key_for_hosts] for record in members if record.state == LOST})
        for record in self._registry.ended():
            if core.reserved_slots.get(record.slot, record.generation) != record.generation:
                continue  # the slot went to another station
            if record.state == LOST:
                core.close_station(record.slot, 0)
                if record.released:
                    core.release_station(record.slot)
            elif (successor := self._registry.record(record.heir or "")) is not None:
                core.close_station(record.slot, successor.slot)
        own = self._registry.own_record()
        if own is not None and own.state == RETIRING and not core.is_joining:
            successor = self._eligible_successor(own.heir)
            if successor is not None:
                core.retire(successor.slot)
        if own is not None and own.state not in ENDED and not self._registry.stations():
            core.cancel_retirement()

    def _maintain(self) -> None:
        """Apply the changes that come from the passage of time or from the peers' views."""
        engine = self._engine
        self._advertise()
        for record in self._registry.ended():
            if self._is_release_due(record):
                engine.core.release_station(record.slot)
        self._publish_own_state()
        self._republish_endings()

    def _advertise_joined_stations(self) -> None:
        """List a station as soon as it serves, because a host keeps the list of its WELCOME for the whole session."""
        is_one_missing = len(self._engine.core.advertised_stations) <= len(self._registry.stations())
        if is_one_missing and self._engine.committer.state != CLOSED:
            self._advertise()

    def _advertise(self) -> None:
        engine = self._engine
        if (stations := self._serving_stations()) != engine.core.advertised_stations:
            engine.open_tick()
            engine.core.set_stations(stations)

    def _serving_stations(self) -> tuple[tuple[str, int, str, bytes], ...]:
        """Return (id, slot, endpoint, key) of the stations that serve hosts. One that has sent no view yet counts."""
        view, peer_views = self._engine.core.view, self._engine.core.peer_views
        serving = {slot for slot, peer_view in peer_views.items() if peer_view.serving}
        serving |= {info.slot for info in self._registry.stations() if info.slot not in peer_views}
        if view.serving and not view.retiring:
            serving.add(self._own.slot)
        return tuple(
            (record.id, record.slot, advertised(record.hosts), record.key_for_hosts.encode())
            for record in self._registry.members()
            if record.state == ACTIVE and record.slot in serving and record.slot not in view.closed
        )

    def _eligible_successor(self, id: str | None) -> StationRecord | None:
        """Return the record of the station `id` if that is an active peer, else None."""
        record = self._registry.record(id or "")
        eligible = record is not None and record.state == ACTIVE and self._registry.peer(record.id) is not None
        return record if eligible else None

    def _is_release_due(self, record: StationRecord) -> bool:
        """Return whether the group has waited long enough for a lost station's hosts, by a clock that has settled."""
        engine = self._engine
        view, settings = engine.core.view, engine.settings
        if record.state != LOST or record.slot not in view.closed or record.slot in view.released:
            return False
        lost_at = engine.replicator.entries[schema.station_key(record.id)].version.time
        if engine.wall() - lost_at < settings.away_max:
            return False
        engine.open_tick()  # only a tick notices a jump
        settled = engine.clock.now() - engine.core.clock_jumped_at >= settings.clock_settle
        return settled and self._registry.catch_up.is_settled

    # ---- from the core to the configuration ----

    def _publish_own_state(self) -> None:
        """Make this station's record match the progress of its retirement."""
        own = self._registry.own_record()
        if own is not None and (wanted := self._with_progress(own)) != own:
            self._put(wanted)

    def _with_progress(self, own: StationRecord) -> StationRecord:
        """Return `own` with the core's retirement state. A retirement that has begun overrides the record."""
        if own.state in ENDED:
            return own
        if not self._registry.stations():  # the last station cannot retire
            return replace(own, state=ACTIVE, heir=None)
        if self._handed_to is not None:
            return replace(own, state=RETIRED, heir=self._name(self._handed_to))
        retiring_to = self._engine.core.view.retiring
        if own.state == ACTIVE and retiring_to:
            own = replace(own, state=RETIRING, heir=self._name(retiring_to))
        if own.state == RETIRING and self._eligible_successor(own.heir) is None:
            others = [info.id for info in self._registry.stations() if self._eligible_successor(info.id) is not None]
            return replace(own, heir=others[0]) if others else own
        return own

    def _republish_endings(self) -> None:
        """Correct any record that shows an ended station as active, because its author did not know of the end yet."""
        view = self._engine.core.view
        if self._own.slot != min(view.living):
            return
        for info in self._registry.stations():
            ending, record = view.final.get(info.slot), self._registry.record(info.id)
            if ending is None or record is None:
                continue
            if ending.successor:
                self._put(replace(record, state=RETIRED, heir=self._name(ending.successor)))
            else:
                self._put(replace(record, state=LOST, heir=None))

    def _put(self, record: StationRecord) -> None:
        """Write a station record. After a refusal, the next timer tries again."""
        key = schema.station_key(record.id)
        try:
            self._engine.put_config(key, schema.station_value(record, self._engine.replicator.entries[key].value))
        except LanRefused as error:
            self._metrics.notice(Notice("warning", "record_not_published", {"id": record.id, "reason": str(error)}))

    def _name(self, slot: int) -> str:
        """Return the id of the station in `slot`."""
        return next((record.id for record in self._registry.members() if record.slot == slot), f"slot {slot}")

    # ---- status ----

    def status(self) -> Json:
        """Return the `group` section of the station status."""
        core = self._engine.core
        view = core.view
        joining = {"sponsor": self._name(view.sponsor), "rows": core.snapshot_rows} if core.is_joining else None
        retiring = None
        if view.retiring:
            obstacles = _truncated(core.retirement_obstacles())
            retiring = {"heir": self._name(view.retiring), "handing": view.handing_over, "obstacles": obstacles}
        return {
            "members": list(view.members),
            "serving": view.serving and not view.retiring,
            "told_to_hosts": [name for name, _, _, _ in core.advertised_stations],
            "joining": joining,
            "retiring": retiring,
            "held": {self._name(slot): count for slot, count in Counter(core.held_record_origins()).items()},
            "ended": [self._ended_status(slot) for slot in sorted(view.closed)],
        }

    def _ended_status(self, slot: int) -> Json:
        core = self._engine.core
        view, peer_views = core.view, core.peer_views
        final = view.final.get(slot)
        successor = view.closed[slot] if final is None else final.successor
        unaware = [
            self._name(peer)
            for peer in core.peer_slots
            if peer not in peer_views or slot not in [closing.slot for closing in peer_views[peer].closings]
        ]
        return {
            "slot": slot,
            "id": self._name(slot),
            "heir": self._name(successor) if successor else None,
            "cut": None if final is None else final.cut,
            "waits_for": [] if final is not None else unaware or [f"messages of {self._name(slot)}"],
            "released": slot in view.released,
            "guarded": not successor and slot not in view.released,
        }


def _truncated(lines: list[str]) -> list[str]:
    more = len(lines) - OBSTACLES_SHOWN
    return [*lines[:OBSTACLES_SHOWN], f"{more} more"] if more > 0 else lines
