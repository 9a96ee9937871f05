"""Quick checks for commands and handshakes: before a final decision, the station asks its peers what it lacks.

See docs/internals/catching-up.md.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable
from dataclasses import dataclass
from typing import Final, Protocol

from roamcast.middleware.lan_update.catch_up import CatchUp
from roamcast.middleware.lan_update.inquiries import Inquiries, Inquiry
from roamcast.middleware.model.settings import MS, SECOND
from roamcast.mss_station.config.replicator import ConfigReplicator
from roamcast.mss_station.runtime.commit import CLOSED
from roamcast.mss_station.runtime.engine import Engine

ANSWER_WITHIN: Final = 10 * SECOND
"""The longest wait for a check. It is shorter than the time in which peers give up the link to a frozen station."""
GRACE: Final = 1_500 * MS
"""The time for which a check also waits for a peer that is out of step, and may have changes that it made alone."""

Then = Callable[[list[str]], None]
"""The step after a check. It gets the ids of the peers whose answers are needed, and have not come in time."""


class Question(Protocol):
    """The request that a check makes of the peers."""

    def is_asked(self) -> bool:
        """Return False before the first call of `ask`, and again after a rollback."""

    def ask(self) -> None:
        """Ask the peers in the open tick."""

    def answered(self) -> Collection[str]:
        """Return the peers that have answered."""

    def awaited(self) -> list[str]:
        """Return the peers from which answers are still needed."""


class Marks:
    """The `Question` for new end marks: from all peers but one or, with `from_all`, from all that respond."""

    def __init__(self, replicator: ConfigReplicator, *, from_all: bool = False) -> None:
        self._replicator = replicator
        self._from_all = from_all
        self._asked_of: CatchUp | None = None
        self._ticket = 0

    def is_asked(self) -> bool:
        """Return whether the current node has asked."""
        return self._asked_of is self._replicator.catch_up

    def ask(self) -> None:
        """Ask for the marks."""
        self._asked_of, self._ticket = self._replicator.catch_up, self._replicator.fetch()

    def answered(self) -> Collection[str]:
        """Return the peers whose marks have arrived."""
        return self._replicator.catch_up.answered(self._ticket)

    def awaited(self) -> list[str]:
        """Return the peers whose marks are still needed."""
        catch_up = self._replicator.catch_up
        if self._from_all:
            return [id for id in catch_up.expected() if id not in self.answered()]
        return catch_up.unchecked(self._ticket)


class NewKeys:
    """The `Question` of an inquiry (`lan_update.inquiries`). Its owner must call `end`.

    Args:
        missing: Given the peers that are `heard`, returns further ones to wait for as long as they respond.
    """

    def __init__(
        self,
        replicator: ConfigReplicator,
        keys: Iterable[str],
        missing: Callable[[Collection[str]], Collection[str]] = lambda heard: (),
    ) -> None:
        self._replicator = replicator
        self._missing = missing
        self._inquiry = Inquiry(tuple(keys))
        self._asked_of: Inquiries | None = None
        self._is_written = self._is_due = False

    @property
    def has_lost_rival(self) -> bool:
        """Whether the inquiry leaves out a rival, which may have written before it lost its link."""
        return not self._inquiry.rivals.isdisjoint(self._inquiry.left_out)

    def written(self) -> None:
        """Let the next check exchange the entries of the keys."""
        self._is_written = self._is_due = True

    def end(self) -> None:
        """End the inquiry."""
        if self._asked_of is not None:
            self._asked_of.end(self._inquiry)
            self._asked_of = None

    def is_asked(self) -> bool:
        """Return whether the current node has begun the current step."""
        return self._asked_of is self._replicator.inquiries and not self._is_due

    def ask(self) -> None:
        """Begin the current step."""
        inquiries = self._replicator.inquiries
        if self._asked_of is not inquiries:
            self._asked_of, self._inquiry = inquiries, inquiries.begin(self._inquiry.keys)
        if self._is_written:
            inquiries.written(self._inquiry)
        self._is_due = False

    def answered(self) -> Collection[str]:
        """Return the peers that have answered the current step."""
        return self._replicator.inquiries.answered(self._inquiry)

    def heard(self) -> list[str]:
        """Return the peers whose answers to the current step count: they know this node, and are not stale."""
        peers = self._replicator.catch_up.peers
        answered = self.answered() if self.is_asked() else ()
        return [id for id in answered if peers[id].has_reported and not peers[id].declines]

    def awaited(self) -> list[str]:
        """Return the peers for which the current step waits."""
        if awaited := self._replicator.inquiries.awaited(self._inquiry):
            return awaited
        pending = set(self._replicator.catch_up.expected()).difference(self.answered())
        return [id for id in self._missing(self.heard()) if id in pending]


@dataclass(slots=True, eq=False)
class _Check:
    question: Question
    then: Then
    grace_until: int
    until: int


class PeerChecks:
    """The service that runs a step once its check is over. Checks that wait at the same time share their packets."""

    def __init__(self, engine: Engine) -> None:
        self._engine = engine
        self._replicator = engine.replicator
        self._waiting: list[_Check] = []
        self._continued_at = 0
        engine.loop.before_poll(self._continue)
        engine.loop.add_deadline(self._next_deadline)

    def after(self, question: Question, then: Then, *, grace: int = 0, within: int = ANSWER_WITHIN) -> None:
        """Call `then` once the answers to `question` are durable, or after `within`. Without peers, call it now."""
        if not self._replicator.catch_up.peers:
            then([])
            return
        now = self._engine.clock.now()
        self._waiting.append(_Check(question, then, now + grace, now + within))

    @property
    def _can_ask(self) -> bool:
        return not self._engine.loop.is_stopping and self._engine.committer.state != CLOSED

    def _continue(self) -> None:
        # The registry gets the entries of a packet only when the tick closes.
        if not self._waiting or (self._replicator.has_uncommitted_input and self._can_ask):
            return
        self._continued_at = self._engine.clock.now()
        index = 0
        while index < len(self._waiting):  # a step may append another check
            if (unanswered := self._outcome(self._waiting[index], self._continued_at)) is None:
                index += 1
            else:
                self._waiting.pop(index).then(unanswered)

    def _outcome(self, check: _Check, now: int) -> list[str] | None:
        """Return the argument for the check's next step, or None if it still waits."""
        question, catch_up = check.question, self._replicator.catch_up
        if not self._can_ask:
            return list(catch_up.peers)
        if not question.is_asked():
            if now >= check.until:  # its ticks keep failing
                return list(catch_up.peers)
            self._engine.open_tick()
            question.ask()
            return None  # that tick also brings the states of the links up to date
        if awaited := question.awaited():
            return awaited if now >= check.until else None
        is_graced = now < check.grace_until and any(id not in question.answered() for id in catch_up.behind())
        return None if is_graced else []

    def _next_deadline(self) -> int | None:
        if not self._waiting or self._replicator.has_uncommitted_input:
            return None
        return min(each.grace_until if each.grace_until > self._continued_at else each.until for each in self._waiting)
