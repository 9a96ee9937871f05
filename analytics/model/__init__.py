"""Data shared by all stages of the audit: table schemas, segments, message history and verdicts."""
