"""Real stations over many shifted days, and the nightly audit compared with what the applications received."""
