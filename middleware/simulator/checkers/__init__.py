"""Checkers, which compare the events of a run with the guarantees and raise `Violation` at the first difference."""
