"""The checkers of the simulator."""
