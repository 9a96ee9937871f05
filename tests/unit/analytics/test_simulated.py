"""The logs of correct simulated runs are clean, and the audit finds what the simulator's checker finds."""

from __future__ import annotations

import random

import numpy as np
import pytest

from roamcast.analytics.engines.workspace import ref
from roamcast.analytics.model.verdict import CLEAN, VIOLATED
from tests.tiers import sample_size
from tests.unit.analytics import simulated
from tests.unit.analytics.auditing import audit


@pytest.mark.full("group-15", "topics-8")
@pytest.mark.long
@pytest.mark.seeded
@pytest.mark.parametrize(("scenario", "count"), [("few", 15), ("mixed", 15), ("group", 15), ("topics", 8)])
def test_correct_runs_are_clean(scenario: str, count: int) -> None:
    for chosen in range(1, sample_size(full=1, long=2, soak=count) + 1):
        simulation, rule = simulated.run(scenario, chosen)
        assert not rule, f"simulator seed {chosen}: {rule}"
        report = audit(simulated.logs(simulation))
        found = [row for row in report.findings.to_pylist() if row["severity"] != "info"]
        print(f"{scenario} seed {chosen}", *(f"{row['kind']}: {row['witness']}" for row in found), sep="\n")
        assert not found
        assert report.verdict == CLEAN or report.findings.num_rows


@pytest.mark.long
def test_what_a_base_claims_too_much_is_found() -> None:
    """A station that leaves a message out at a handoff."""
    seed = 1
    rng = random.Random(seed)
    tried = found = 0
    for chosen in range(seed, seed + 20):
        if tried == 6:
            break
        simulation, _ = simulated.run("mixed", chosen)
        segments = simulated.logs(simulation)
        report = audit(segments)
        before = {row["kind"] for row in report.findings.to_pylist()}
        good = report.workspace.rows(f"""
            SELECT s.host, c.incarnation, s.epoch AS e
            FROM {ref("logged_sessions")} s JOIN {ref("clients")} c USING (client)
            WHERE s.seen AND s.session > (SELECT min(session) FROM {ref("logged_sessions")} WHERE client = s.client)
            ORDER BY s.session""")
        if not good or "missing" in before:
            continue
        session = rng.choice(good)
        for columns in (segment.events["session"] for segment in segments if "session" in segment.events):
            is_chosen = np.all([columns[name].view("i8") == value for name, value in session.items()], axis=0)
            columns["base"][np.repeat(is_chosen, columns["base_len"])] += 1_000
        tried += 1
        changed = audit(segments)
        kinds = {row["kind"] for row in changed.findings.to_pylist() if row["severity"] == "violation"}
        found += changed.verdict == VIOLATED and bool(kinds & {"missing", "base_unearned", "not_owed"})
    print(f"{found} of {tried} found")
    assert tried > 5
    assert found >= tried // 2  # the host may have had everything, or have never come back
