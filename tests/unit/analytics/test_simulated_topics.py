"""Simulated runs with topics, permissions and presence, audited with journals and night by night."""

from __future__ import annotations

import random
from pathlib import Path

import numpy as np
import pytest

from roamcast.analytics.checks.report import Report
from roamcast.analytics.model.evidence import Segment
from roamcast.middleware.model.rows import PRESENCE_KINDS, TOPIC_KINDS, wildcard_of
from tests.unit.analytics import simulated, simulated_journals
from tests.unit.analytics.auditing import audit
from tests.unit.analytics.simulated_nights import DAYS, nights

FOUND_FAULTS = (
    162,  # a permission was withdrawn in a session that the host never saw
    872,  # the successor of a retired station joined after the SUB
    1185,  # a new incarnation takes over what waits for the one before
)
"""Seeds of the scenario `topics` in which the audit was wrong once."""
FOUND_FAULTS_WITH_JOURNALS = (
    126,  # retained presence, which no journal has, made a later message stale
    1149,  # the SUB was with a lost station alone, and its host elsewhere by then
    472,  # a SUB ended in the tick in which its host went on
)


def wrong(report: Report) -> list[str]:
    found = [row for row in report.findings.to_pylist() if row["severity"] != "info"]
    return [f"{row['kind']}: {row['witness']}" for row in found]


@pytest.mark.parametrize("seed", FOUND_FAULTS)
def test_seeds_that_found_a_fault(seed: int) -> None:
    simulation, rule = simulated.run("topics", seed, family=0.0, packs=0.0)
    assert not rule
    assert not wrong(audit(simulated.logs(simulation)))


@pytest.mark.long("1149")
@pytest.mark.parametrize("seed", FOUND_FAULTS_WITH_JOURNALS)
def test_seeds_that_found_a_fault_with_journals(seed: int, monkeypatch: pytest.MonkeyPatch) -> None:
    simulation, folders, rule = simulated_journals.journaled("topics", seed, monkeypatch, family=0.0, packs=0.0)
    assert not rule
    logs = simulated.logs(simulation, first=simulated_journals.names(simulation))
    assert not wrong(audit(logs + folders.segments()))


@pytest.mark.long
@pytest.mark.parametrize(("seed", "family"), [(6, 0.0), (7, 0.9), (22, 0.5)])
def test_journals_of_correct_and_of_faulty_agents(seed: int, family: float, monkeypatch: pytest.MonkeyPatch) -> None:
    """All is well; then one journal lacks a message on a topic, and one has what its host was not subscribed to."""
    simulation, folders, rule = simulated_journals.journaled("topics", seed, monkeypatch, family=family)
    assert not rule
    logs = simulated.logs(simulation, first=simulated_journals.names(simulation))
    journals = folders.segments()
    report = audit(logs + journals)
    assert not wrong(report)
    lacking = wrong(audit(logs + without_one(report, journals, random.Random(seed))))
    kinds = {text.partition(":")[0] for text in lacking}
    assert "claim_not_given" in kinds and kinds <= {"claim_not_given", "missing", "causal"}
    more = wrong(audit(logs + with_another(report, journals, random.Random(seed))))
    assert "not_subscribed" in {text.partition(":")[0] for text in more}


def without_one(report: Report, journals: list[Segment], rng: random.Random) -> list[Segment]:
    """The journals without one row: of a message on a topic that a station counts as acknowledged."""
    published = {(row["slot"], row["n"]) for row in report.table("messages").to_pylist() if row["kind"] in TOPIC_KINDS}
    claims = {
        (row["host"], row["incarnation"], row["slot"], row["n"]) for row in report.table("deliveries").to_pylist()
    }
    found = [
        (k, i)
        for k, journal in enumerate(journals)
        if "given" in journal.events and journal.status != "open"
        for i, message in enumerate(
            zip(*(journal.events["given"][name].tolist() for name in ("slot", "n")), strict=True)
        )
        if message in published and (journal.header["id"], journal.header["incarnation"], *message) in claims
    ]
    k, i = rng.choice(found)
    given = {name: np.delete(values, i) for name, values in journals[k].events["given"].items()}
    return replaced(journals, k, given)


def with_another(report: Report, journals: list[Segment], rng: random.Random) -> list[Segment]:
    """The journals with one row more: of a message on a topic that its host never asked for."""
    published = [row for row in report.table("messages").to_pylist() if row["kind"] in TOPIC_KINDS | PRESENCE_KINDS]
    clients = {(row["name"], row["incarnation"]): row["client"] for row in report.table("clients").to_pylist()}
    asked = {(row["client"], row["topic"]) for row in report.table("changes").to_pylist() if row["sub"]}
    found = [
        (k, message)
        for k, journal in enumerate(journals)
        if "given" in journal.events
        for message in published
        for client in [clients.get((journal.header["id"], journal.header["incarnation"]))]
        if asked.isdisjoint([(client, message["addressee"]), (client, wildcard_of(message["addressee"]))])
    ]
    k, message = rng.choice(found)
    given = journals[k].events["given"]
    row = {name: values[-1:].copy() for name, values in given.items()}
    for name in ("slot", "n", "number"):
        row[name][0] = message[name]
    row["c"][0] += 1
    row["seq"][0] += 1
    return replaced(journals, k, {name: np.concatenate((given[name], row[name])) for name in given})


def replaced(journals: list[Segment], k: int, given: dict[str, np.ndarray]) -> list[Segment]:
    old = journals[k]
    made = Segment(old.header, {**old.events, "given": given}, old.status, old.path, old.end, old.closed, old.count)
    return [*journals[:k], made, *journals[k + 1 :]]


@pytest.mark.long
def test_nights_with_topics_cause_no_violation(tmp_path: Path) -> None:
    carried = 0
    for seed in (161, 195, 439):
        simulation, _ = simulated.run("topics", seed, skew=0)
        made = nights(simulated.stretched(simulation, DAYS), tmp_path / str(seed), DAYS)
        reported = [
            row for night in made for row in night.report.findings.to_pylist() if row["severity"] == "violation"
        ]
        assert not reported, f"seed {seed}: {reported[0]['kind']}: {reported[0]['witness']}"
        carried += sum(len(events.get("subscribed", ())) for night in made for events in night.state.events.values())
    assert carried > 3
