"""Live messages of hosts, merged into the causal order."""
