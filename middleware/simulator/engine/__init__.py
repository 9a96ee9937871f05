"""The engine of the simulator."""
