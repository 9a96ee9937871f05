"""What the examples, tests and benchmarks share: additions to `LocalGroup`, shaped links and a private PostgreSQL."""
