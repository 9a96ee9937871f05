"""The Spark engine and its parts: Java discovery, the session and its settings, jobs, and intermediate tables."""
