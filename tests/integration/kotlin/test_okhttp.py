"""The Kotlin agent's relay transport in an app that has upgraded to OkHttp 5."""

import pytest

from benchmarks.rig import jvm
from tests.integration.kotlin.test_shrunk import NEWER_LIBRARIES
from tests.support.kotlin import built, junit


@pytest.mark.long
def test_addresses_race_and_no_hook_crashes_a_thread() -> None:
    rest = [each for each in built().tests if not each.name.startswith(("okhttp", "okio", "kotlinx-coroutines"))]
    junit("--select-class=roamcast.link.RelayLinkTest", tests=[*rest, *jvm.resolve(*NEWER_LIBRARIES)])
