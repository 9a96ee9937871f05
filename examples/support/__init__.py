"""Local station processes and shaped links for the examples, tests and benchmarks."""
