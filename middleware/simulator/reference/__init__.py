"""The reference of the simulator."""
