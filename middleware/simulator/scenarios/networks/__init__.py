"""The networks of the simulator."""
