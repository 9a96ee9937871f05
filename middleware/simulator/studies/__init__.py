"""The studies of the simulator."""
