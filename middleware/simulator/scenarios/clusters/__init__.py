"""The clusters of the simulator."""
