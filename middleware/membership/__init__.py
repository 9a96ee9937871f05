"""Adding, retiring and losing stations (docs/internals/membership.md)."""
