"""A simulated disk that loses unsynced writes in a crash and, with injected faults, synced ones too.

A *unit* is the group of facts (durable writes) passed to one `write` call. A unit survives entirely or not at all, and
units survive in order: a crash keeps a prefix of the unsynced ones.
"""

from __future__ import annotations

import sys
from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace
from random import Random
from typing import Any

from roamcast.middleware.errors import ensure
from roamcast.middleware.model.backlog import MemoryBacklog
from roamcast.middleware.model.config_records import LanImage
from roamcast.middleware.model.invitations import InvitationImage
from roamcast.middleware.model.rows import MessageId, Row
from roamcast.middleware.model.writes import DurableState

type Apply[State] = Callable[[State, tuple[Any, ...]], None]


@dataclass(frozen=True, slots=True)
class DiskFault:
    """An injected fault that affects the facts of one class in a crash. Tests use it to show that a write is needed."""

    how: str
    """The kind of fault.

    "disk": all such facts since the last start are lost. "late": the newest are lost although they were synced.
    "split": the unit that contains such a fact is not atomic.
    """
    fact: str
    """Class name of the affected facts."""
    field: str = ""
    value: str = ""
    """If `field` is set, only facts (or their `image`) whose `field` has this value are affected."""

    def hits(self, fact: Any) -> bool:
        """Return whether this fault affects `fact`."""
        if type(fact).__name__ != self.fact:
            return False
        holder = getattr(fact, "image", fact)
        return not self.field or str(getattr(holder, self.field)) == self.value


def parse_disk_faults(names: Sequence[str], owner: str) -> tuple[DiskFault, ...]:
    """Return the faults in `names` that apply to `owner`, which is "station" or "agent".

    A name has the form `<how>:<Fact>` or `<how>:<Fact>:<field>=<value>`, with the prefix `agent-` for an agent's disk.
    Raises ValueError for any other name.
    """
    faults = []
    prefix = "agent-" if owner == "agent" else ""
    for text in names:
        how, _, rest = text.partition(":")
        if how.removeprefix("agent-") not in ("disk", "late", "split"):
            raise ValueError(f"{text!r} is not a disk fault: use [agent-]disk:, late: or split: and a class name")
        if how in (prefix + "disk", prefix + "late", prefix + "split"):
            fact, _, condition = rest.partition(":")
            name, _, value = condition.partition("=")
            faults.append(DiskFault(how.removeprefix(prefix), fact, name, value))
    return tuple(faults)


class Disk[State]:
    """The durable storage of one process. `state` holds what is durable; `load` returns a copy for a new boot."""

    def __init__(
        self,
        state: State,
        apply: Apply[State],
        copy: Callable[[State], State],
        rng: Random,
        faults: tuple[DiskFault, ...] = (),
    ) -> None:
        self.state = state
        self.writes = 0
        self._apply = apply
        self._copy = copy
        self._rng = rng
        self._faults = faults
        self._unsynced: list[tuple[tuple[Any, ...], Callable[[], None] | None]] = []
        self._base = copy(state)
        self._journal: list[tuple[Any, ...]] = []

    def write(self, facts: Sequence[Any], durable: Callable[[], None] | None = None) -> None:
        """Write one unit. `durable` is called when the unit becomes durable, at a sync or in a crash that keeps it."""
        if any(fault.how == "split" and fault.hits(fact) for fault in self._faults for fact in facts):
            for fact in facts[:-1]:
                self._unsynced.append(((fact,), None))
            facts = facts[-1:]
        self._unsynced.append((tuple(facts), durable))

    def sync(self) -> None:
        """Make all written units durable."""
        if self._unsynced:
            self._keep(len(self._unsynced))

    def crash(self) -> None:
        """Keep a random prefix of the unsynced units, discard the rest, and apply the injected faults."""
        if self._unsynced:
            self._keep(self._rng.randint(0, len(self._unsynced)))
        if self._journal:
            self._lose()

    def load(self) -> State:
        """Return a copy of the durable state, without unsynced units."""
        return self._copy(self.state)

    def reset(self, state: State) -> None:
        """Replace the contents of the disk with `state`."""
        self.state = state
        self._unsynced = []
        self._journal = []
        self._base = self._copy(state)

    def _keep(self, count: int) -> None:
        units = self._unsynced[:count]
        self._unsynced = []
        for facts, durable in units:
            self._apply(self.state, facts)
            self.writes += 1
            if self._faults:
                self._journal.append(facts)
            if durable is not None:
                durable()

    def _lose(self) -> None:
        """Rebuild the state without the facts that the injected faults lose."""
        state = self._base
        late_from = len(self._journal) - self._rng.randint(1, 4)
        for number, facts in enumerate(self._journal):
            for fact in facts:
                gone = any(
                    fault.hits(fact) and (fault.how == "disk" or (fault.how == "late" and number >= late_from))
                    for fault in self._faults
                )
                if not gone:
                    try:
                        self._apply(state, (fact,))
                    except KeyError, IndexError, AttributeError:
                        continue  # the fact refers to one that was lost
        self.state = state
        self._base = self._copy(state)
        self._journal = []


def apply_writes(state: DurableState, writes: tuple[Any, ...]) -> None:
    """Apply a station's writes to its in-memory store."""
    state.apply(writes)


def copy_lan(image: LanImage) -> LanImage:
    """Return a copy that shares only immutable parts with `image`."""
    history = {key: dict(lines) for key, lines in image.history.items()}
    return LanImage(dict(image.entries), image.alive, list(image.found), history, incomplete=image.incomplete)


def copy_state(state: DurableState) -> DurableState:
    """Return a copy that shares only immutable parts with `state`."""
    return DurableState(
        rows={key: replace(row) for key, row in state.rows.items()},
        streams={slot: replace(stream) for slot, stream in state.streams.items()},
        last_position=state.last_position,
        hlc=state.hlc,
        clock_lag=state.clock_lag,
        starts=state.starts,
        runs=list(state.runs),
        records=dict(state.records),
        spools={key: list(entries) for key, entries in state.spools.items()},
        items=dict(state.items),
        last=dict(state.last),
        hosts=dict(state.hosts),
        held=dict(state.held),
        view=state.view,
        reserved=dict(state.reserved),
        invitations=InvitationImage(dict(state.invitations.invitations)),
        lan=copy_lan(state.lan),
        host_states=dict(state.host_states),
        duplicates=dict(state.duplicates),
        unexplained=set(state.unexplained),
        topic_drafts=dict(state.topic_drafts),
        backlog=MemoryBacklog(state.backlog.following(0, sys.maxsize)),
    )


def stored_rows(state: DurableState) -> dict[MessageId, Row]:
    """Return the entries of the log and the backlog, by id."""
    return {entry.row.id: entry.row for entry in state.backlog.following(0, sys.maxsize)} | state.rows


def stored_item(disk: Disk[DurableState], slot: int, n: int) -> bytes:
    """Sync the disk and return the encoded payload of a message that the core has evicted from memory."""
    disk.sync()
    row = stored_rows(disk.state).get((slot, n))
    item = row.item if row is not None and not row.lean else disk.state.items[slot, n].item
    ensure(item is not None, "the store has no payload for this message")
    return item or b""
