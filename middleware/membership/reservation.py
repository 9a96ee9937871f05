"""Reservation of a slot for a joining station (docs/internals/membership.md).

The sponsor proposes the next slot for the joining station's *generation*, its unique identifier. Every station stores
the reservation and confirms it, or refuses because the slot is reserved for another generation. A refusal names the
highest known slot, and the sponsor tries again above it. A refused slot is never used. All stations must confirm, even
those that are down; otherwise two halves of a partition could assign one slot twice.
"""

from __future__ import annotations

from dataclasses import dataclass, field

from roamcast.middleware.errors import ensure
from roamcast.middleware.model.effects import SlotGiven
from roamcast.middleware.model.settings import SECOND
from roamcast.middleware.model.station_frames import Reserve, Reserved
from roamcast.middleware.model.writes import PutReservation
from roamcast.middleware.state.station import StationState

OPEN_MAX = 16
"""The limit on concurrent proposals of one sponsor."""
RETRY = SECOND
SLOT_MAX = 1_023
"""The highest slot that the wire format and the store support."""


@dataclass(slots=True)
class _Proposal:
    """A slot that this sponsor has proposed for the joining station `id`."""

    id: str
    slot: int
    confirmed: set[int] = field(default_factory=set)
    """The slots of the stations that have granted `slot`."""
    due: int = 0
    """The monotonic time at which RESERVE is repeated."""
    refused: int = 0
    """The number of refusals so far."""


class Reservation:
    """Both sides of slot reservation at one station."""

    def __init__(self, station: StationState, reserved: dict[int, int]) -> None:
        self.station = station
        self.reserved = reserved
        """The durable reservations: the generation of each reserved slot."""
        self._open: dict[int, _Proposal] = {}
        """The open proposals, by generation."""

    def propose(self, id: str, generation: int) -> None:
        """Begin to reserve a slot; `SlotGiven` follows. A repeated call for one generation resumes the reservation."""
        if generation in self._open or self.station.view.retiring:
            return
        if self._highest(0) >= SLOT_MAX:
            self.station.notice("alarm", "no-slot-left", highest=self._highest(0), most=SLOT_MAX)
            return
        view = self.station.view
        noted = [s for s, g in self.reserved.items() if g == generation and s not in view.closed]
        slot = max(noted, key=lambda s: (s in view.members, s), default=None)
        if len(self._open) >= OPEN_MAX:
            self._open.pop(next(iter(self._open)))
        self._open[generation] = _Proposal(id, slot or self._highest(0) + 1, due=self.station.now)
        self.run_timers()

    def waits_for(self, generation: int) -> list[int]:
        """Return the slots of the stations that have not yet confirmed the proposal for `generation`."""
        proposal = self._open.get(generation)
        if proposal is None:
            return []
        return [i for i in self.station.fifo.peers if i not in proposal.confirmed and i != proposal.slot]

    def _highest(self, above: int) -> int:
        proposed = (proposal.slot for proposal in self._open.values())
        return max(above, 0, *self.station.view.members, *self.reserved, *proposed)

    def run_timers(self) -> None:
        """Repeat RESERVE to the stations that have not confirmed, and emit `SlotGiven` for complete proposals."""
        station = self.station
        for generation, proposal in list(self._open.items()):
            if proposal.due > station.now:
                continue
            proposal.due = station.now + RETRY
            if proposal.slot in station.view.members:  # already admitted; the answer to the joining station was lost
                proposal.confirmed = set(station.fifo.peers)
            if self.reserved.get(proposal.slot) != generation:
                if proposal.slot in self.reserved:  # granted to another sponsor meanwhile
                    proposal.slot = self._highest(0) + 1
                self._note(proposal.slot, generation)
            for peer in self.waits_for(generation):
                station.send_to_peer(peer, Reserve(proposal.slot, generation))
            self._complete(generation, proposal)

    def _complete(self, generation: int, proposal: _Proposal) -> None:
        if not self.waits_for(generation) and not self.station.view.retiring:
            del self._open[generation]
            self.station.out.append(SlotGiven(proposal.id, generation, proposal.slot))

    def next_deadline(self) -> int | None:
        """Return the monotonic time at which `run_timers` must run, or None."""
        return min(proposal.due for proposal in self._open.values()) if self._open else None

    def reserve(self, sender: int, frame: Reserve) -> None:
        """Handle RESERVE: grant or refuse a sponsor's proposal."""
        known = self.reserved.get(frame.slot)
        taken = frame.slot in self.station.view.members or frame.slot < 1
        granted = known == frame.generation or (known is None and not taken)
        if granted and known is None:
            self._note(frame.slot, frame.generation)
        self.station.send_to_peer(sender, Reserved(frame.slot, frame.generation, granted, self._highest(0)))

    def reserved_by(self, sender: int, frame: Reserved) -> None:
        """Handle RESERVED: count a confirmation, or propose a higher slot after a refusal."""
        proposal = self._open.get(frame.generation)
        if proposal is None or proposal.slot != frame.slot:
            return
        if frame.granted:
            proposal.confirmed.add(sender)
            self._complete(frame.generation, proposal)
        else:
            # Two sponsors compete. Their generations differ, so growing offsets separate their next proposals.
            proposal.refused += 1
            apart = frame.generation % (1 << min(proposal.refused, 5))
            proposal.slot = min(self._highest(frame.highest) + 1 + apart, SLOT_MAX)
            proposal.confirmed = set()
            proposal.due = self.station.now

    def _note(self, slot: int, generation: int) -> None:
        ensure(slot not in self.reserved, f"slot {slot} is reserved for another station")
        self.reserved[slot] = generation
        # Suppose that this station grants slot 4 to one sponsor and restarts. If it had forgotten the grant, it would
        # also grant slot 4 to a second sponsor, for another joining station.
        self.station.persist(PutReservation(slot, generation))
