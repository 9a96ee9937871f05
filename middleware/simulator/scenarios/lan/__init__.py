"""The scenario `lan` (configuration replication), and runs of the single-item reference algorithm."""
