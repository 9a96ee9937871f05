"""The end of the output of `dev.py test`: what the run cost and what it skipped, according to its JUnit files."""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path
from xml.etree import ElementTree

OVERHEAD = "Installation and collection"
AGENT59 = "The agent with cbor2 5.9"
SPARK = "Spark"
PARTS = {
    "tests/static/": "Lint, mypy and the site",
    "tests/unit/analytics/": "Unit tests of the audit",
    "tests/mutation/": "Mutants",
    "tests/simulation/": "Simulations",
    "tests/soak/": "Simulations",
    "tests/conformance/": "Conformance",
    "tests/compat/": "Compatibility",
    "tests/docs/": "The manual's code",
    "tests/integration/benchmarks/": "Tests of benchmarks",
    "tests/integration/kotlin/": "Kotlin",
    "tests/integration/": "Other real processes",
    "": "Other unit tests",
}
"""The part of the suite that a test belongs to, by the first prefix that matches."""
BUDGETS = {
    OVERHEAD: {"quick": 170, "full": 350},
    "Lint, mypy and the site": {"quick": 60, "full": 60},
    AGENT59: {"quick": 0, "full": 10},
    "Unit tests of the audit": {"quick": 50, "full": 280},
    "Other unit tests": {"quick": 200, "full": 260},
    "Mutants": {"quick": 10, "full": 65},
    "Simulations": {"quick": 30, "full": 75},
    "Conformance": {"quick": 30, "full": 120},
    "Compatibility": {"quick": 20, "full": 130},
    "The manual's code": {"quick": 15, "full": 90},
    "Tests of benchmarks": {"quick": 0, "full": 5},
    "Kotlin": {"quick": 0, "full": 130},
    "Other real processes": {"quick": 100, "full": 735},
    SPARK: {"quick": 100, "full": 250},
}
"""CPU seconds for `dev.py test` and `dev.py test --full`. Their sums fit into 10 and 30 minutes on two cores."""
COSTLIEST = 10
REASON_CHARS_MAX = 300


@dataclass(frozen=True)
class Result:
    test: str
    part: str
    cpu_s: float
    outcome: str
    reason: str
    """Why the test was skipped or failed."""


def part_of(test: str, *, starts_spark: bool) -> str:
    return SPARK if starts_spark else next(part for prefix, part in PARTS.items() if test.startswith(prefix))


def read_results(folder: Path) -> list[Result]:
    results = []
    for file in sorted(folder.glob("*.xml")):
        for case in ElementTree.parse(file).iter("testcase"):
            recorded = {each.attrib["name"]: each.attrib["value"] for each in case.iter("property")}
            reasons = [child.get("message", "") for child in case if child.tag in ("skipped", "failure", "error")]
            failed = any(child.tag in ("failure", "error") for child in case)
            result = Result(
                test=recorded.get("test", case.get("name", "")),
                part=AGENT59 if file.stem.startswith("agent59") else recorded.get("part", OVERHEAD),
                cpu_s=float(recorded.get("cpu_s", 0)),
                outcome="failed" if failed else "skipped" if reasons else "passed",
                reason="".join(reasons),
            )
            results.append(result)
    return results


def cost_lines(results: Sequence[Result], total_s: float, tier: str | None) -> list[str]:
    """Return the CPU time of each part, beside its budget if `tier` has one, and the costliest tests."""
    used: dict[str, float] = defaultdict(float)
    for result in results:
        used[result.part] += result.cpu_s
    used[OVERHEAD] = max(0.0, total_s - sum(used.values()))
    budgets = {part: by_tier[tier] for part, by_tier in BUDGETS.items() if tier in by_tier}
    rows = [(part, round(used[part]), budgets.get(part)) for part in BUDGETS if part in used]
    rows.append(("Total", round(sum(used.values())), sum(budgets.values()) or None))
    lines = [f"{'CPU seconds':<30}{'used':>6}" + ("  budget" if budgets else "")]
    for part, seconds, budget in rows:
        beside = "" if budget is None else f"{budget:>8}" + ("  warning: over budget" if seconds > budget else "")
        lines.append(f"{part:<30}{seconds:>6}{beside}")
    costliest = sorted(results, key=lambda result: -result.cpu_s)[:COSTLIEST]
    return [*lines, "", "The costliest tests", *(f"{result.cpu_s:>7.1f}  {result.test}" for result in costliest)]


def outcome_lines(results: Sequence[Result]) -> list[str]:
    counts = Counter(result.outcome for result in results)
    failed = [result for result in results if result.outcome == "failed"]
    failures = [f"FAILED {result.test} - {' '.join(result.reason.split())[:REASON_CHARS_MAX]}" for result in failed]
    return [*failures, ", ".join(f"{counts[outcome]} {outcome}" for outcome in ("passed", "failed", "skipped"))]


def unmet_needs(results: Sequence[Result]) -> Counter[str]:
    """Count the tests that this machine cannot run. Their reasons start with "needs" and name the remedy."""
    return Counter(result.reason for result in results if result.reason.startswith("needs "))
