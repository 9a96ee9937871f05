"""The benchmark `--wake-up`: the round trips of each agent, and the CPU time of the stations."""
