"""Budgets for the calls, SQL statements and syncs of the most frequent operations."""
