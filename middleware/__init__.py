"""The protocol cores, free of I/O, and the simulator that runs them."""
