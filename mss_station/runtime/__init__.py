"""The tick: read input, run the cores, commit, send."""
