"""Audit of delivery logs: find lost, duplicated and reordered messages from the logs alone."""
