"""The stations of the simulator."""
