"""The lan of the simulator."""
