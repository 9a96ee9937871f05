"""The end of the output of `dev.py test`: what failed and what was skipped, according to the stages' JUnit files."""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path
from xml.etree import ElementTree


@dataclass(frozen=True)
class Result:
    module: str
    test: str
    outcome: str
    reason: str
    """Why the test was skipped or failed."""


def read_results(folder: Path) -> list[Result]:
    results = []
    for file in sorted(folder.glob("*.xml")):
        for case in ElementTree.parse(file).iter("testcase"):
            reasons = [child.get("message", "") for child in case if child.tag in ("skipped", "failure", "error")]
            failed = any(child.tag in ("failure", "error") for child in case)
            outcome = "failed" if failed else "skipped" if reasons else "passed"
            results.append(Result(case.get("classname", ""), case.get("name", ""), outcome, "".join(reasons)))
    return results


def outcome_lines(results: Sequence[Result]) -> list[str]:
    """Return the failures and the totals of all stages. Each pytest reports only its own."""
    counts = Counter(result.outcome for result in results)
    failures = [f"FAILED {result.module} {result.test}" for result in results if result.outcome == "failed"]
    return [*failures, ", ".join(f"{counts[outcome]} {outcome}" for outcome in ("passed", "failed", "skipped"))]


def unmet_needs(results: Sequence[Result]) -> Counter[str]:
    """Count the tests that this machine cannot run. Their reasons start with "needs" and name the remedy."""
    return Counter(result.reason for result in results if result.reason.startswith("needs "))
