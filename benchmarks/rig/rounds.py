"""The order of a benchmark's rounds."""

from __future__ import annotations

from collections.abc import Callable, Iterable


def alternate[Case, Result](
    cases: Iterable[Case], repeats: int, run: Callable[[Case], Result], announce: Callable[[str], object] | None = None
) -> dict[Case, list[Result]]:
    """Run every case once in each of `repeats` rounds, and return the results by case.

    The cases take turns so that other load on the machine affects them alike. Before each round, `announce` gets a
    text such as "round 1 of 3".
    """
    results: dict[Case, list[Result]] = {case: [] for case in cases}
    for number in range(1, repeats + 1):
        if announce is not None:
            announce(f"round {number} of {repeats}")
        for case, so_far in results.items():
            so_far.append(run(case))
    return results
