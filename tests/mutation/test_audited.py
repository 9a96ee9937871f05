"""A sample of `python -m tests.mutation.audited`: the audit agrees with the applications about a station's mutant."""

from __future__ import annotations

import pytest

from tests.mutation.audited import BY_JOURNALS, BY_LOGS, STATED, harm, judge, runs, station_mutants


@pytest.mark.full("no_acked-found in the logs")
@pytest.mark.long
@pytest.mark.parametrize(
    ("mutant", "outcome"),
    [
        ("token_given_ignored", BY_LOGS),
        ("no_acked", BY_LOGS),
        ("sub_local", BY_JOURNALS),
        ("save:open", STATED),
    ],
)
def test_the_audit_finds_what_an_application_has_suffered(mutant: str, outcome: str) -> None:
    assert mutant in station_mutants()
    found = harm(mutant, next(runs(mutant, 0)))
    assert found is not None
    assert judge(found).outcome == outcome
