"""Generated histories, in which the nights must agree with one run over all logs and with the applications.

`python -m tests.soak.histories` searches more seeds.
"""

from __future__ import annotations

import re
import subprocess
import sys
from pathlib import Path

import pytest

from tests.soak import histories
from tests.soak.histories.audits import Audits
from tests.soak.histories.checker import Outcome, check_locally
from tests.soak.histories.truth import Truth

RECORDED = {path.name.split(".")[0]: path for path in Path(histories.__file__).parent.glob("recorded/*.json.xz")}
"""The histories about which the audit was wrong once, and which have no directed test."""


@pytest.mark.long
@pytest.mark.full(
    "carried-session-is-read-again-before-a-departure",
    "expired-host-in-a-repair",
    "hello-reports-a-position-in-a-missing-segment",
    "journal-with-an-entry-that-was-lost",
    "repeat-of-the-last-message-before-midnight",
    "subscription-that-only-a-snapshot-shows",
    "swap-just-after-an-old-doubt-has-ended",
)
@pytest.mark.parametrize("name", sorted(RECORDED))
def test_a_history_that_has_found_a_fault(name: str) -> None:
    assert Outcome().judge(Audits.of(Truth.load(RECORDED[name]))).failures == []


def test_a_fault_is_planted_and_found() -> None:
    command = [sys.executable, "-m", "tests.soak.histories", "20001"]
    search = subprocess.run(command, cwd=Path(__file__).parents[3], capture_output=True, text=True, check=False)
    assert search.returncode == 0, search.stdout + search.stderr
    assert "planted: " in search.stdout
    assert re.search(r"^[1-9][\d.]+% of the deliveries with .* were checked$", search.stdout, re.MULTILINE)


@pytest.mark.long
@pytest.mark.seeded
@pytest.mark.parametrize("offset", range(6))
def test_the_nights_agree_with_the_truth(seed: int, offset: int) -> None:
    assert check_locally(seed * 1_000 + offset).failures == []
