"""The rules by which delivered entries change a `HostState`, as pure functions.

Stations deliver concurrent entries in different orders, so every rule merges: vectors and counters by maximum, and
subscriptions by the host's own sequence numbers.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Sequence
from dataclasses import replace

from roamcast.middleware.model.host_state import (
    NO_TOPICS,
    Change,
    EndedSub,
    HostProgress,
    HostState,
    Stage,
    Sub,
    pack_progress,
)
from roamcast.middleware.model.rows import Kind, Row, Vector, minimum, raised
from roamcast.middleware.model.rows import covers as covers_all

ENDED_MAX = 1_000
"""The number of unconfirmed ends of subscriptions that are remembered per host. The oldest are forgotten first."""
REFUSED_KEPT = 16
"""The number of refused SUBs that are remembered per host, in case another station has accepted one of them."""

Covers = Callable[[Vector, Change], bool]
"""Returns whether a vector covers a change, under its own id or an alias."""


def applied(subs: dict[int, Sub], changes: Iterable[Change]) -> dict[int, Sub]:
    """Apply `changes` to `subs` in place, and return it."""
    for change in changes:
        subs.pop(change.topic, None)
        if change.subscribes:
            subs[change.topic] = Sub(change.slot, change.n, change.number)
    return subs


def after_change(state: HostState, row: Row) -> HostState:
    """Return the state after the delivery of a SUB, UNSUB or NOSUB of the host's newest incarnation."""
    change = Change(row.position or 0, row.slot, row.n, row.number, row.size, row.addressee, row.kind is Kind.SUB)
    refused = (*state.refused, row.number)[-REFUSED_KEPT:] if row.kind is Kind.NOSUB else state.refused
    return replace(state, changes=(*state.changes, change), refused=refused)


def after_duplicate_change(state: HostState, row: Row, name: Callable[[int], str]) -> HostState:
    """Return the state after a duplicate SUB or NOSUB. `name` returns the name of a topic.

    If one station has accepted the SUB and another has refused it, the subscription ends everywhere.
    """
    if row.kind is Kind.NOSUB:
        accepted = [(topic, sub) for topic, sub in subs_since_floor(state) if sub.number == row.number]
        return _with_ends(state, [EndedSub(topic, row.number, sub.slot, sub.n, name(topic)) for topic, sub in accepted])
    is_last = all(sub.number < row.number for topic, sub in subs_since_floor(state) if topic == row.addressee)
    if row.kind is Kind.SUB and row.number in state.refused and is_last:
        end = EndedSub(row.addressee, row.number, row.slot, row.n, name(row.addressee))
        return _with_ends(state, [end], report_all=True)
    return state


def subs_since_floor(state: HostState, among: Collection[int] | None = None) -> list[tuple[int, Sub]]:
    """Return (topic, SUB) of the subscriptions that are in force at the floor, followed by those that begin later.

    `among` limits the result to these topics.
    """
    in_force = state.subs.items() if among is None else [(t, state.subs[t]) for t in among if t in state.subs]
    later = (change for change in state.changes if change.subscribes and (among is None or change.topic in among))
    return [*in_force, *((change.topic, Sub(change.slot, change.n, change.number)) for change in later)]


def join_payload(state: HostState, binding: HostProgress, *, is_bound: bool, has_sent: bool) -> bytes:
    """Return the payload of a JOIN entry: `binding` with the subscriptions that its incarnation inherits.

    Args:
        is_bound: Whether another station's entry has made this incarnation the newest already.
        has_sent: Whether the incarnation has used sequence numbers. Unless it is bound, those messages were lost with
            its first JOIN entry, and it has been told that all its subscriptions have ended.
    """
    if is_bound:
        subs = {topic: sub for topic, sub in subs_since_floor(state) if not sub.number}
    elif has_sent:
        subs = {}
    else:
        subs = _first_subs(state)
        if binding.ephemeral and (state.ephemeral or not state.epoch):
            # A program without a state would otherwise collect the subscriptions of all its runs.
            subs = {topic: sub for topic, sub in subs.items() if not sub.number}
    inherited = tuple(number for topic, sub in sorted(subs.items()) for number in (topic, sub.slot, sub.n))
    return pack_progress([binding._replace(inherited=inherited)])


def _first_subs(state: HostState) -> dict[int, Sub]:
    """Return the subscriptions after all changes, each with the SUB since which it has been in force."""
    subs = dict(state.subs)
    for change in state.changes:
        if not (change.subscribes and change.topic in subs):
            applied(subs, (change,))
    return subs


def _with_inherited(state: HostState, listed: Sequence[int], known: Iterable[Change]) -> HostState:
    """Add the subscriptions of a JOIN entry. Those whose SUB is among the `known` changes still begin at that SUB."""
    # Suppose that a host is granted a topic, subscribes, and loses its state before it has acknowledged the SUB. If the
    # subscription were in force from the floor on, the new device would get messages from before the grant.
    own = {(sub.slot, sub.n) for _, sub in subs_since_floor(state)}
    subs = {topic: sub for topic, sub in _listed_subs(listed).items() if (sub.slot, sub.n) not in own}
    later = [change._replace(number=0) for change in known if subs.get(change.topic) == (change.slot, change.n, 0)]
    for change in later:
        del subs[change.topic]
    return replace(state, subs={**subs, **state.subs} or NO_TOPICS, changes=(*later, *state.changes))


def _listed_subs(triples: Sequence[int]) -> dict[int, Sub]:
    """Return subscriptions that the incarnation has not made itself, from their flattened (topic, slot, n)."""
    columns = (triples[start::3] for start in range(3))
    return {topic: Sub(slot, n, 0) for topic, slot, n in zip(*columns, strict=True)}


def after_new_incarnation(state: HostState, row: Row, update: HostProgress) -> HostState:
    """Return the state after a BIND or JOIN entry has made its incarnation the newest.

    It inherits the floor, and the subscriptions that the entry lists. Entries that are concurrent with the join
    may follow one of its SUBs, so they stay pending even if an earlier incarnation has passed them at another station.
    """
    epoch, cursor = row.sender_cursor
    # A JOIN from store format 4 has no epoch. Only its record has the position of the new incarnation.
    without_epoch = Stage.PROVISIONAL if row.kind is Kind.JOIN else state.stage
    return replace(
        _with_inherited(without_subscriptions(state), update.inherited, state.changes),
        floor=_floor(state.floor, update.floor, own=()),
        own_floor=(),
        joined_at=update.floor,
        ephemeral=update.ephemeral if update.floor else state.ephemeral,
        stage=Stage.COMPLETE if epoch else without_epoch,
        epoch=epoch,
        cursor=cursor,
        home=row.slot,
        all_ended_in=0,
        discarded_refusals=(),
        minor_version=update.minor_version,
    )


def after_second_binding(state: HostState, row: Row, update: HostProgress, *, is_highest: bool) -> HostState:
    """Return the state after a second BIND or JOIN entry of the newest incarnation.

    Its origin did not know of the first entry. The incarnation may have subscribed at either station, so it inherits
    the floor only as far as both stations had delivered.

    The two entries may list different subscriptions, and stations deliver them in different orders. So the list of the
    entry with the highest join order counts everywhere. `is_highest` says whether that is `row`.
    """
    if is_highest:
        subs = {topic: sub for topic, sub in state.subs.items() if sub.number}
        own = replace(state, subs=subs, changes=tuple(change for change in state.changes if change.number))
        state = _with_inherited(own, update.inherited, (change for change in state.changes if not change.number))
    joined_at = _inherited(state.joined_at, update.floor) or update.floor
    own_floor = state.own_floor
    floor = _floor(state.floor, joined_at, own_floor)
    if state.floor and not floor:
        floor = own_floor = (0,)  # as stations of release 0.3.0 write a floor that has fallen to zero
    state = replace(state, floor=floor, own_floor=own_floor, joined_at=joined_at)
    epoch, cursor = row.sender_cursor
    if epoch > state.epoch:
        state = replace(state, epoch=epoch, cursor=cursor, home=row.slot, minor_version=update.minor_version)
    return state


def _inherited(floor: Vector, joined_at: Vector) -> Vector:
    """Return the part of an earlier incarnation's floor that holds for the newest one."""
    return minimum(floor, joined_at) if floor and joined_at else floor


def _floor(earlier: Vector, joined_at: Vector, own: Vector) -> Vector:
    """Return the floor of an incarnation that inherits from `earlier` and has itself reached `own`."""
    return raised(_inherited(earlier, joined_at), own)


def without_subscriptions(state: HostState) -> HostState:
    """Return the state without subscriptions, changes and ends."""
    if not (state.subs or state.changes or state.ended or state.refused):
        return state
    return replace(state, subs=NO_TOPICS, changes=(), ended=NO_TOPICS, refused=())


def after_progress(
    state: HostState, update: HostProgress, row: Row, *, is_current: bool, covers: Covers, wall: int
) -> HostState:
    """Return the state after the host's part of the PROGRESS entry `row`, apart from its sequence numbers.

    Args:
        is_current: Whether the update is about the host's newest incarnation. Otherwise only its expiry and its
            floor up to `joined_at` count.
        wall: The UTC time.
    """
    if update.life and update.life <= state.life:
        update = update._replace(life=0, floor=() if update.life % 2 else update.floor)  # a concurrent expiry or return
    if update.life and (update.life % 2 or not state.gap_entry[1]):
        state = replace(state, gap_entry=row.id)
    if update.life and not update.life % 2:
        state = replace(state, home=row.slot)
    # Floors merge by maximum. Suppose that station A publishes a host's floor while it is cut off, and that the host
    # acknowledges more at B. If A's late entry replaced the floor, the stations would keep messages that the host has
    # already acknowledged.
    earlier, own = state.floor, state.own_floor
    if is_current:
        state, own = _after_own_progress(state, update, row, covers), raised(own, update.floor)
    else:
        earlier = raised(earlier, update.floor)
    floor = _floor(earlier, state.joined_at, own)
    stuck_since = state.read_at if covers_all(state.floor, floor) else 0
    life = update.life or state.life
    state = replace(state, floor=floor, own_floor=own, life=life, since=wall, stuck_since=stuck_since)
    if state.discarded_refusals and not state.may_lack_gap:
        state = replace(state, discarded_refusals=())
    return _apply_covered_changes(state, covers)


def after_loss(state: HostState, update: HostProgress) -> HostState:
    """Return the state after an update that lists sequence numbers as lost."""
    # Suppose that a host gives up an attempt here, and returns to a station that is then lost. This station publishes
    # the lost numbers for the old attempt, and the rest for the next one. Only that one's WELCOME reaches the host.
    incarnation, known_first, known_last = state.lost
    first, last = update.lost
    if incarnation == update.incarnation and first <= known_last + 1 and known_first <= last + 1:
        first, last = min(first, known_first), max(last, known_last)
    return replace(state, lost=(update.incarnation, first, last))


def _after_own_progress(state: HostState, update: HostProgress, row: Row, covers: Covers) -> HostState:
    is_first = state.stage is Stage.PROVISIONAL and bool(update.migrated)
    if is_first:
        later = tuple(change for change in state.changes if not covers(update.floor, change))
        state = replace(state, subs=_listed_subs(update.migrated[1:]), changes=later)
    if update.stage > state.stage:
        state = replace(state, stage=Stage(update.stage))
    if update.epoch and (update.epoch, update.cursor) > (state.epoch, state.cursor):
        minor = update.minor_version or state.minor_version
        epoch, cursor = update.epoch, update.cursor
        state = replace(
            state, epoch=epoch, cursor=cursor, home=row.slot, ephemeral=update.ephemeral, minor_version=minor
        )
    if update.ended:
        state = _with_ends(state, update.ended, report_all=is_first)
    if update.all_ended:
        epoch, number = update.all_ended
        state = replace(
            state,
            subs={topic: sub for topic, sub in state.subs.items() if sub.number > number},
            changes=tuple(change for change in state.changes if not change.subscribes or change.number > number),
            ended={topic: end for topic, end in state.ended.items() if end.number > number or number < 0},
            all_ended_in=max(epoch, state.all_ended_in),
        )
    return state


def _with_ends(state: HostState, ends: Iterable[EndedSub], *, report_all: bool = False) -> HostState:
    """Remove the subscriptions that `ends` cover, and keep each end that removed one until the host confirms it."""
    subs = dict(state.subs)
    changes = state.changes
    ended = dict(state.ended)
    for end in ends:
        count = len(subs) + len(changes)
        if end.topic in subs and subs[end.topic].number <= end.number:
            del subs[end.topic]
        changes = tuple(
            change
            for change in changes
            if change.topic != end.topic or not change.subscribes or change.number > end.number
        )
        known = ended.get(end.topic)
        if known is not None and known.number > end.number:
            continue
        if end.reported:
            ended.pop(end.topic, None)
        elif report_all or len(subs) + len(changes) < count:
            ended[end.topic] = end
    return replace(state, subs=subs, changes=changes, ended=dict(list(ended.items())[-ENDED_MAX:]))


def _apply_covered_changes(state: HostState, covers: Covers) -> HostState:
    """Apply the changes that the floor covers. A later SUB makes the report of an earlier end unnecessary."""
    if not state.changes or state.stage is Stage.PROVISIONAL:
        return state
    covered = [change for change in state.changes if covers(state.floor, change)]
    if not covered:
        return state
    later = tuple(change for change in state.changes if not covers(state.floor, change))
    subs = applied(dict(state.subs), covered)
    renewed = {change.topic for change in covered if change.subscribes}
    ended = {topic: end for topic, end in state.ended.items() if topic not in renewed}
    return replace(state, subs=subs, changes=later, ended=ended)
