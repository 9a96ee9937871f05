"""Data types that cores and drivers share: frames, log entries, durable writes, effects and settings."""
