"""Seeded runs of small groups of real stations under faults. See docs/internals/small-group-soak.md."""
