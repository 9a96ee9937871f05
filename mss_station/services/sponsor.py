"""This station as a sponsor: it issues invitations and admits joining stations. See docs/internals/membership.md.

Every answer is durable before it is sent. The first commit binds the invitation to the joining station; a second one
adds its record and its membership together. Nothing else about a join is stored: a station that gets no answer asks
again and receives the same slot.
"""

from __future__ import annotations

from dataclasses import replace
from typing import Final

from roamcast.middleware.lan_update.errors import LanRefused
from roamcast.middleware.model.effects import SlotGiven
from roamcast.middleware.model.invitations import InvitationWrite
from roamcast.middleware.model.join_frames import Join, Joined, JoinRefused
from roamcast.middleware.model.settings import SECOND
from roamcast.mss_station.config import schema
from roamcast.mss_station.config.registry import ConfigRegistry
from roamcast.mss_station.config.schema import StationRecord
from roamcast.mss_station.errors import NotNow
from roamcast.mss_station.net.join import JoinRequest
from roamcast.mss_station.runtime.bootstrap import LocalConfig
from roamcast.mss_station.runtime.commit import CLOSED
from roamcast.mss_station.runtime.engine import Engine
from roamcast.mss_station.services.invitations import (
    VALID,
    CannotInvite,
    Invitations,
    malformed,
    other_version,
    record_of,
    refusal,
)
from roamcast.mss_station.system.control import Json
from roamcast.transport.wire.invitation import Token

ADVISE_AFTER: Final = 10 * SECOND
"""A member that is not linked may only be starting, so a join names the remedy for a lost one after this time."""
TRIAL_GENERATION: Final = 0
"""An invalid generation, with which `recover` asks whether a replacement would be safe, without causing one."""


class Sponsor:
    """The service that handles `mss-station invite` and the Join frames of invited stations."""

    def __init__(
        self, *, local: LocalConfig, registry: ConfigRegistry, engine: Engine, invitations: Invitations
    ) -> None:
        self._local = local
        self._id = local.config.info.id
        self._registry = registry
        self._engine = engine
        self._invitations = invitations
        self._port = engine.peers.joins
        self._pending: dict[int, JoinRequest] = {}
        """By generation: the latest request of each station that is waiting for its slot."""
        self._asked_at: dict[int, int] = {}
        """By generation: the monotonic time of the first such request."""
        engine.loop.after_poll(self._serve_requests)
        engine.on_effect(SlotGiven, self._admit)
        engine.on_reload(lambda image: invitations.reload(image.invitations))
        engine.every_second(self._expire)

    # ---- invitations ----

    def invite(self, valid: int) -> Token:
        """Issue a token that is valid for `valid` microseconds. Show it only after the open tick is committed.

        Raises:
            NotNow: This station cannot act as a sponsor at present.
            CannotInvite: Too many invitations are open, or no slot is left.
        """
        engine = self._engine
        reason = self._why_no_sponsor() or engine.committer.reason
        if reason is not None:
            raise NotNow(f"{self._id} cannot invite now: {reason}")
        engine.open_tick()
        token, writes = self._invitations.issue(self._local.config.info, self._highest_slot(), engine.wall(), valid)
        engine.core.persist(*writes)
        return token

    def _highest_slot(self) -> int:
        core = self._engine.core
        return max(*core.view.members, *core.reserved_slots, *(record.slot for record in self._registry.members()))

    def _why_no_sponsor(self) -> str | None:
        """Return why no station may join through this one, or None."""
        view = self._engine.core.view
        if view.retiring:
            return "it is being retired; ask another station of the group"
        return None if view.serving else "it is still joining the group"

    def _expire(self) -> None:
        """Drop the invitations that have expired, or whose station has linked with its own key."""
        links = self._engine.peers.links
        linked = [info.generation for info in self._registry.stations() if links.is_linked(info.slot)]
        wall = self._engine.wall()
        expired = self._invitations.expire(wall) if self._engine.clock_state().allows_expiry else ()
        self._persist((*expired, *self._invitations.arrived(linked)))
        for generation, request in list(self._pending.items()):
            if not self._invitations.admits(request.key, wall):
                del self._pending[generation]
        self._asked_at = {generation: self._asked_at[generation] for generation in self._pending}

    def _persist(self, writes: tuple[InvitationWrite, ...]) -> None:
        if writes:
            self._engine.open_tick()
            self._engine.core.persist(*writes)

    # ---- joins ----

    def _serve_requests(self) -> None:
        while self._port.requests:
            self._handle(self._port.requests.popleft())

    def _handle(self, request: JoinRequest) -> None:
        """Start reserving a slot for a joining station, or repeat the answer to an earlier request."""
        channel, key, join, station = request
        old = None if station is None else self._registry.record(station)
        if old is not None and old.state not in schema.ENDED and old.generation == join.generation:
            self._answer_when_durable(request)  # it has been admitted, and uses its new key
            return
        if old is not None and not self._invitations.admits(key, self._engine.wall()):
            if (refused := self._replace(old, request)) is not None:
                self._port.answer(channel, refused)
            return
        if (refused := self._refusal(request)) is not None:
            self._port.answer(channel, refused)
            return
        if self._record(join.generation) is None:
            self._pending[join.generation] = request
            self._asked_at.setdefault(join.generation, self._engine.clock.now())
            self._engine.open_tick()
            self._persist(self._invitations.use(key, join))
            self._engine.core.reserve(join.id, join.generation)
        self._answer_when_durable(request)

    def _replace(self, old: StationRecord, request: JoinRequest) -> JoinRefused | None:
        """Declare the station `old` lost and invite the holder of its key, who has restored a backup; or refuse.

        The key of a station that has been removed for any other reason must not bring it back.
        """
        engine = self._engine
        wall = engine.wall()
        if old.state in schema.ENDED:
            text = (
                f"{old.id} is {old.state}, so its key is invalid. If another station has replaced it, this copy is not "
                "needed. Otherwise run `mss-station invite` at a member, and add --token"
            )
            return JoinRefused("key", text, False)
        if engine.is_reachable(old.slot):
            text = f"{old.id} is still running; stop it, or try again in some seconds if it has only just failed"
            return JoinRefused("running", text, False)
        if request.join.generation == TRIAL_GENERATION and (reason := self._why_incomplete()) is not None:
            return JoinRefused("incomplete", f"{self._id} {reason}", False)
        lost = replace(old, state=schema.LOST, heir=None)
        others = [record for record in self._registry.members() if record != old]
        unfit = self._unable() or other_version(request.join) or malformed(request.join)
        if refused := unfit or refusal(request.join, [*others, lost], engine.is_reachable):
            return refused
        key = schema.station_key(old.id)
        try:
            self._persist(self._invitations.add(request.key, self._highest_slot(), wall, wall + VALID))
            engine.put_config(key, schema.station_value(lost, engine.replicator.entries[key].value))
        except (CannotInvite, LanRefused) as error:
            self._persist(self._invitations.withdraw(request.key))
            return JoinRefused("not-now", f"{self._id}: {error}", True)
        engine.after_commit(lambda committed: self._handle_again(request) if committed else None)
        return None

    def _why_incomplete(self) -> str | None:
        """Return why this station may lack something of which a damaged peer has the last copy, or None."""
        view = self._engine.core.view
        if self._registry.catch_up.is_new:
            return "has not caught up since it joined"
        if self._engine.awaited_witnesses():
            return "may have lost its last commits, because its write-ahead log was torn or damaged"
        pending = [each.id for each in self._registry.ended() if each.slot in view.counted]
        return f"has not finished collecting the messages of {', '.join(pending)}" if pending else None

    def _handle_again(self, request: JoinRequest) -> None:
        """Continue with a request after a commit, when the registry shows the replaced station as lost."""
        self._port.requests.append(request)
        self._engine.loop.wake()

    def _admit(self, effect: SlotGiven) -> None:
        """Add the joining station to the configuration and the view, now that every member has confirmed its slot."""
        request = self._pending.pop(effect.generation, None)
        if request is None:
            return  # the station will ask again
        refused = self._refusal(request)
        if refused is None:
            value = schema.station_value(record_of(request.join, effect.slot))
            try:
                self._engine.put_config(schema.station_key(effect.id), value)
            except LanRefused as error:
                refused = JoinRefused("not-now", f"{self._id}: {error}", True)
        if refused is not None:
            self._port.answer(request.channel, refused)
            return
        self._engine.core.add_station(effect.slot)
        self._answer_when_durable(request)

    def _refusal(self, request: JoinRequest) -> JoinRefused | None:
        refused = self._unable() or self._invitations.check(request.key, request.join, self._engine.wall())
        return refused or refusal(request.join, self._registry.members(), self._engine.is_reachable)

    def _unable(self) -> JoinRefused | None:
        committer = self._engine.committer
        if committer.state == CLOSED:
            return JoinRefused("store", f"{self._id} cannot write its store: {committer.reason}", True)
        if (reason := self._why_no_sponsor()) is not None:
            return JoinRefused("sponsor", f"{self._id} admits no stations: {reason}", False)
        return None

    def _answer_when_durable(self, request: JoinRequest) -> None:
        def answer(committed: bool) -> None:
            if committed and (frame := self._progress(request.join)) is not None:
                self._port.answer(request.channel, frame)

        self._engine.after_commit(answer)

    def _progress(self, join: Join) -> Joined | JoinRefused | None:
        """Return the answer to `join`: its admission, or the members that have yet to confirm its slot."""
        if (record := self._record(join.generation)) is not None:
            entries = self._engine.replicator.entries
            keys = sorted(key for key in entries if key.startswith(schema.STATIONS) or schema.is_permanent(key))
            return Joined(record.slot, self._local.config.info.group, tuple(entries[key] for key in keys))
        if unconfirmed := self._unconfirmed(join.generation):
            now = self._engine.clock.now()
            waited = now - self._asked_at.get(join.generation, now)
            return JoinRefused("confirming", _waiting_text(unconfirmed, waited), True)
        return None  # the slot was confirmed in this tick, and the admission is committed in the next

    def _record(self, generation: int) -> StationRecord | None:
        return next((record for record in self._registry.members() if record.generation == generation), None)

    def _unconfirmed(self, generation: int) -> dict[str, bool]:
        """Return, by id, whether each member that has not confirmed the slot is linked."""
        slots = self._engine.core.unconfirmed_peers(generation)
        names = {record.slot: record.id for record in self._registry.members()}
        return {names.get(slot, f"slot {slot}"): self._engine.peers.links.is_linked(slot) for slot in slots}

    def status(self) -> list[Json]:
        """Return the `newcomers` section of the station status: each pending join, and the members it waits for."""
        return [
            {"id": request.join.id, "waits_for": list(self._unconfirmed(generation))}
            for generation, request in sorted(self._pending.items())
        ]


def _waiting_text(unconfirmed: dict[str, bool], waited: int) -> str:
    names = ", ".join(id if linked else f"{id} (not linked)" for id, linked in unconfirmed.items())
    text = f"waiting for {names} to confirm the slot"
    if all(unconfirmed.values()) or waited < ADVISE_AFTER:
        return text
    return f"{text}; if a station will never return, declare it lost: mss-station stations retire DIR ID --lost"
