"""All mutants, by name. Each module of this package lists those of one area of the source."""

from __future__ import annotations

from tests.mutation.patches import (
    arrival,
    catch_up,
    failover,
    lifetimes,
    limits,
    mobile_host,
    pair,
    protocols,
    reference,
    regressions,
    rollback,
    station_side,
    topics,
)

AREAS = (
    station_side,
    failover,
    topics,
    catch_up,
    lifetimes,
    arrival,
    limits,
    mobile_host,
    pair,
    protocols,
    reference,
    regressions,
    rollback,
)
MUTANTS = {mutant.name: mutant for area in AREAS for mutant in area.MUTANTS}
