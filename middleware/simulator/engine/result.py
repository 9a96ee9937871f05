"""The outcome of a run: a `Violation` ends it early, and a `Result` describes it."""

from __future__ import annotations

from dataclasses import asdict, dataclass, field


class Violation(Exception):
    """A guarantee or invariant does not hold.

    Attributes:
        rule: Short identifier of the violated rule, such as "order". Mutation tests compare it.
        witness: Sentences that describe the evidence.
    """

    def __init__(self, rule: str, witness: list[str]) -> None:
        super().__init__(f"{rule}: " + "; ".join(witness))
        self.rule = rule
        self.witness = witness


@dataclass(frozen=True, slots=True)
class RunOptions:
    """Base class of the parameters that a scenario draws from a seed. Field names are the names for `--set`."""

    def banner(self) -> str:
        """Return all options on one line."""
        return " ".join(f"{name}={value}" for name, value in asdict(self).items())


@dataclass(slots=True)
class Result:
    """The outcome of one seed."""

    scenario: str
    seed: int
    options: RunOptions
    sha256: str
    """Digest of the trace."""
    counts: dict[str, int]
    """Activity counters, which the command adds up over all seeds."""
    rule: str = ""
    """The violated rule; "exception" if the run raised another error; empty if the run passed."""
    witness: list[str] = field(default_factory=list)
    """Evidence for the violation."""
    tail: list[str] = field(default_factory=list)
    """The last events of a failed run, formatted for display."""
