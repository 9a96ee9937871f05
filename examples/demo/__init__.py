"""The demo: a seeded run with faults (run.py), and a checker for what the applications saw (checker.py)."""
