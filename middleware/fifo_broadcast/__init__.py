"""Reliable FIFO broadcast between stations (Takamura et al.). Start with `core`."""
