"""Each flag of the command line selects its own benchmark."""

from __future__ import annotations

import pytest

from benchmarks.__main__ import DEFAULT_MODE, MODES, parse_arguments, selected_mode

pytestmark = pytest.mark.long


@pytest.mark.parametrize("flag", MODES)
def test_a_flag_without_values_selects_its_mode(flag):
    args = parse_arguments([flag, "--quick"])
    assert selected_mode(args) is MODES[flag]
    assert callable(MODES[flag].create(args).measure)


def test_the_station_benchmark_runs_without_a_flag():
    assert selected_mode(parse_arguments(["--quick"])) is DEFAULT_MODE
