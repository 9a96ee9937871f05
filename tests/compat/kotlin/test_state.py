"""The current Kotlin agent continues from the state of a release. The released agent uses a current station."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.compat import unfinished_work
from tests.compat.deployment import Deployment
from tests.compat.kotlin.devices import opened
from tests.compat.releases import LATEST, NEXT_DAY, SINCE_0_4, Release
from tests.compat.relocation import start_relocated
from tests.support.kotlin import built


@pytest.mark.long
@pytest.mark.full(f"{LATEST}-upgraded")
@pytest.mark.parametrize(
    ("release", "name"), [*((one, "upgraded") for one in SINCE_0_4), (LATEST, "not-upgraded")], ids=str
)
def test_an_agent_continues_from_its_state(release: Release, name: str, tmp_path: Path) -> None:
    classes = [built().jar, built().test_classes]
    if name == "not-upgraded":
        classes = sorted(release.unpack("kotlin-classes", tmp_path / "released").iterdir())
    with Deployment(release.unpack("kotlin-states", tmp_path), clock=NEXT_DAY) as group:
        start_relocated(group)
        with opened(group, unfinished_work.start_relay(group), classes, name) as host:
            unfinished_work.check(group, host, is_keyed=True)
