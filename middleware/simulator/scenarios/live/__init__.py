"""The live of the simulator."""
