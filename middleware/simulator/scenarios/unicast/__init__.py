"""The unicast of the simulator."""
