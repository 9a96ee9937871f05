"""Health, metrics and the live page. See "Monitoring" in docs/internals/station-runtime.md."""
