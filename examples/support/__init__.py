"""Shared code of the examples, tests and benchmarks: additions to `LocalGroup`, shaped links and PostgreSQL."""
