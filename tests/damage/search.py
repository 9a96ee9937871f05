"""The search: a trial for each seed, and a tally of the outcomes."""

from __future__ import annotations

import shlex
import tempfile
from collections import Counter
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from random import Random

from tests.damage import trials
from tests.damage.flips import Flip, choose_flip
from tests.damage.isolation import Died, isolated
from tests.damage.layout import Layout
from tests.damage.samples import Sample, build
from tests.damage.trials import Result, Trial
from tests.damage.verdicts import Outcome, judge

GROUP_EVERY = 4
"""The seeds that are multiples of this use the group, whose trials cost more."""


def perform(trial: Trial) -> Result:
    with tempfile.TemporaryDirectory(prefix="roamcast-flip-") as scratch:
        work = partial(trials.run, trial, Path(scratch))
        try:
            return work() if trial.has_processes else isolated(work)
        except Died as error:
            return Result(exception=str(error))


@dataclass(frozen=True)
class Finding:
    seed: int
    flip: Flip
    outcome: Outcome
    reason: str

    def __str__(self) -> str:
        return f"seed {self.seed}: {self.outcome} ({self.flip}): {self.reason}"


class Subject:
    """A sample with the map of its store, and the result of its undamaged run."""

    def __init__(self, sample: Sample) -> None:
        self.sample = sample
        self.layout = Layout(sample.store)
        self.right = perform(Trial(sample))
        outcome, reason = judge(self.right, self.right)
        assert outcome is Outcome.RIGHT, reason
        assert self.right.backup_refusal is None, self.right.backup_refusal


@dataclass(frozen=True)
class Search:
    home: Path
    alone: Subject
    group: Subject

    def try_seed(self, seed: int, *, has_processes: bool = False) -> Finding:
        subject, random = self.alone if seed % GROUP_EVERY else self.group, Random(f"{seed} trial")
        flip = choose_flip(subject.layout, seed)
        trial = Trial(subject.sample, flip, random.random() < 0.5, random.random() < 0.5, has_processes)
        return Finding(seed, flip, *judge(perform(trial), subject.right))

    def command(self, seed: int, *, has_processes: bool = False) -> str:
        """Return the command that repeats one seed on the same files."""
        options = ["--samples", str(self.home), "--seed", str(seed), "--count", "1"]
        return shlex.join(["python", "-m", "tests.damage", *options, *["--processes"] * has_processes])


@contextmanager
def searching(home: Path) -> Iterator[Search]:
    """Yield a search of the samples in `home`, which are built unless they exist."""
    with ExitStack() as stack:
        subjects = []
        for name, founders in (("alone", 2), ("group", 4)):
            if not (home / name).exists():
                isolated(partial(build, home / name, founders))
            sample = Sample(home / name)
            stack.enter_context(sample.reserving_ports())
            subjects.append(Subject(sample))
        yield Search(home, *subjects)


def tally(findings: Sequence[Finding]) -> str:
    """Return a table of the outcomes by table or index."""
    counts = Counter((owner, each.outcome) for each in findings for owner in (each.flip.owner, "total"))
    owners = [*sorted({each.flip.owner for each in findings}), "total"]
    rows = [("", *Outcome), *((owner, *(counts[owner, each] or "." for each in Outcome)) for owner in owners)]
    return "\n".join(f"{owner:30}" + "".join(f"{cell:>9}" for cell in cells) for owner, *cells in rows)
