"""A generated history as signed files on Spark."""

from __future__ import annotations

import pytest

from tests.soak.histories.checker import check_on


@pytest.mark.long
@pytest.mark.parametrize(
    "number",
    [10, pytest.param(105192, id="arrival reports and a station's end"), pytest.param(105199, id="a lowered base")],
)
def test_spark_agrees_with_the_truth_and_with_the_local_engine(spark, number, tmp_path) -> None:
    assert check_on(spark, number, tmp_path).failures == []
