"""The facts of the agent's state that earlier releases skip, so that an application's update can be rolled back.

Releases 0.1.0 and 0.2.0 refuse a state with an unknown tag. They ignore an `Acked` fact of another session, and
anything in its list `forget` that they do not remember. An optional fact is therefore stored as `Acked` of the session
`SESSION`, with its index in `OPTIONAL_FACTS` as the cursor and its values in that list. A release that skips a fact
drops it when it compacts the state, so each must have a safe meaning when it is missing.

    fact         durable before
    Proof        the facts that it supports: it is saved with the next fact
    Lost         the Welcomed of the session that reported it (the same Save)
    LastChange   nothing; only a compacted state has it
    Received     the Token that covers its messages (the same Save)
    Stable       nothing; if it is lost, some senders are remembered for longer
"""

from __future__ import annotations

from typing import Any, Final

from roamcast.middleware.model.lazy_dataclass import lazy_dataclass
from roamcast.middleware.model.rows import Vector, entry

SESSION: Final = -1
SENDERS_MAX: Final = 10_000
"""The number of senders whose last message the state keeps. The one that has been silent longest is forgotten first."""

Sender = tuple[str, int]
"""A host's name, and the low 32 bits of its incarnation."""
Senders = dict[Sender, tuple[int, int, int]]
"""(sequence number, slot, n) of each sender's last acknowledged message, while that may exist at only one station."""


@lazy_dataclass(frozen=True)
class Proof:
    """The newest proof from a station, for the next HELLO."""

    proof: bytes


@lazy_dataclass(frozen=True)
class Lost:
    """The messages `first` to `last` were stored, and no remaining station has them. A `Failed` fact overrides it."""

    incarnation32: int
    first: int
    last: int


@lazy_dataclass(frozen=True)
class LastChange:
    """No message after this sequence number is a SUB or UNSUB."""

    number: int


@lazy_dataclass(frozen=True)
class Received:
    """The application has acknowledged these messages; see repeats.py."""

    messages: tuple[tuple[str, int, int, int, int], ...]
    """(sender, incarnation32, sequence number, slot, n)."""


@lazy_dataclass(frozen=True)
class Stable:
    """Every station has these entries, so the `Received` messages among them cannot come again."""

    vector: Vector


OptionalFact = Proof | Lost | LastChange | Received | Stable
OPTIONAL_FACTS: Final[tuple[type[Any], ...]] = (Proof, Lost, LastChange, Received, Stable)
"""Append only. An unknown index is skipped."""


def remember(senders: Senders, fact: Received) -> None:
    """Apply `fact` to `senders`."""
    for name, incarnation32, number, slot, n in fact.messages:
        senders.pop((name, incarnation32), None)
        senders[name, incarnation32] = number, slot, n
    while len(senders) > SENDERS_MAX:
        del senders[next(iter(senders))]


def forget(senders: Senders, fact: Stable) -> bool:
    """Apply `fact` to `senders`. Return whether that has changed them."""
    stable = [sender for sender, (_, slot, n) in senders.items() if n <= entry(fact.vector, slot)]
    for sender in stable:
        del senders[sender]
    return bool(stable)


def received(senders: Senders) -> Received:
    """Return the fact that lists `senders`."""
    return Received(tuple([(*sender, *message) for sender, message in senders.items()]))


def pack(fact: OptionalFact) -> list[Any]:
    """Return the field values of the `Acked` fact that stands for `fact`."""
    values: list[Any]
    match fact:
        case Received(messages):
            values = [value for message in messages for value in message]
        case Proof(proof):
            values = [proof]
        case Stable(vector):
            values = list(vector)
        case Lost(incarnation32, first, last):
            values = [incarnation32, first, last]
        case LastChange(number):
            values = [number]
    return [SESSION, OPTIONAL_FACTS.index(type(fact)), [[SESSION, value] for value in values], []]


def unpack(index: int, pairs: Any) -> OptionalFact | None:
    """Reverse `pack`, given the cursor and the list `forget`. Return None for a fact of a later release."""
    if index >= len(OPTIONAL_FACTS):
        return None
    kind, values = OPTIONAL_FACTS[index], [value for _, value in pairs]
    if kind is Received:
        return Received(tuple(zip(*(values[start::5] for start in range(5)), strict=True)))
    fact: OptionalFact = Stable(tuple(values)) if kind is Stable else kind(*values)
    return fact
