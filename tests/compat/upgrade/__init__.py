"""Simulated upgrades: the cores of release 0.1.0 begin a random history, and the current cores continue it."""
