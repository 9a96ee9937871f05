"""Faults in the migration from store format 4. A station calls one of the functions here before it starts."""

from __future__ import annotations

from tests.mutation.harness import use_mutants
from tests.mutation.mutant import Edit, Mutant
from tests.mutation.patches import MUTANTS


def _plant(description: str, function: str, old: str, new: str) -> None:
    edit = Edit("middleware/custody/migration.py", f"Migration.{function}", old, new)
    MUTANTS["migration"] = Mutant("migration", description, edit)
    use_mutants(["migration"])


def provisional_floor_too_high() -> None:
    description = "A host's provisional floor covers everything that the station has delivered."
    _plant(description, "start", 'table.vector("floor")', "station.vector()")


def migrated_floor_too_high() -> None:
    description = "A record is published with the station's position instead of the host's."
    _plant(description, "update", "station.view.void(record.stream.base)", "station.vector()")


def subscriptions_not_migrated() -> None:
    description = "A record is published without its subscriptions."
    _plant(description, "update", 'dict(legacy.extensions).get("subs", b"")', 'b""')


FAULTS = (provisional_floor_too_high, migrated_floor_too_high, subscriptions_not_migrated)
