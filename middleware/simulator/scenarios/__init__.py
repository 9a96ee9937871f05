"""The scenarios of the simulator."""
