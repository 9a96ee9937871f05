"""A generated history as signed files on Spark."""

from __future__ import annotations

import pytest

from tests.soak.histories.checker import check_on


@pytest.mark.long
def test_spark_agrees_with_the_truth_and_with_the_local_engine(spark, tmp_path) -> None:
    assert check_on(spark, 10, tmp_path).failures == []
