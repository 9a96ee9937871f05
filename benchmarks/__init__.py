"""Benchmarks. Run them with `python3 dev.py bench`; docs/internals/benchmarks.md describes each one."""
