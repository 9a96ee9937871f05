"""Describe the documented tables and functions of a bridge's schema."""

from __future__ import annotations

from tests.compat.bridge.dump import sql
from tests.compat.surface import REQUIRES, Surface

COLUMNS = """
SELECT table_name, column_name, data_type, is_nullable = 'NO' AND column_default IS NULL AND is_identity = 'NO'
FROM information_schema.columns
WHERE table_schema = 'roamcast'
    AND (table_name IN ('inbox', 'outbox') OR (table_name, column_name) = ('bridge', 'version'))
ORDER BY table_name, ordinal_position
"""
FUNCTIONS = """
SELECT proname, pg_get_function_result(oid), pg_get_function_arguments(oid) FROM pg_proc
WHERE pronamespace = 'roamcast'::regnamespace
    AND proname IN ('claim', 'claim_fair', 'claim_outcomes', 'erase', 'fail', 'fail_outcome', 'retry', 'retry_outcome',
        'send', 'send_bulk', 'send_each', 'send_live', 'utf8')
ORDER BY proname, pronargs - pronargdefaults DESC
"""
"""Of several functions with one name, the one that needs the fewest arguments comes last, and is described."""


def describe(url: str) -> Surface:
    surface: Surface = {}
    for table, column, kind, is_required in sql(url, COLUMNS):
        traits = surface.setdefault(f"table {table}", [])
        traits.append(f"{column} {kind} at position {len(traits)}")  # workers read `SELECT *` by position
        if table == "outbox":
            surface.setdefault("insertion into outbox", []).extend([REQUIRES + column] if is_required else [])
    for function, result, arguments in sql(url, FUNCTIONS):
        traits = surface[f"function {function}"] = [f"returns {result}"]
        for position, argument in enumerate(arguments.split(", ")):
            name, _, default = argument.partition(" DEFAULT ")
            traits += [f"{name} at position {position}", f"default {name} = {default}" if default else REQUIRES + name]
    return surface
