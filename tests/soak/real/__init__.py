"""The endurance test, `dev.py soak --real`: three station processes and a fleet of real agents under faults."""
