"""The Spark engine and its parts: Java discovery, the session, staged events and worker tasks."""
