"""The endurance test, `dev.py soak --real`: three station processes and a fleet of real agents under faults.

It starts three stations, enrols 10,000 hosts and attaches 1,000 real agents, which send 30 messages
per second in total. After a minute of this load, the test measures a baseline. Then it injects one fault at a time into
stations, disks, links or agents.

It passes, with exit code 0, if all of this holds at the end:

- The applications' own logs show no lost, repeated or misordered message, and no `Discontinuity`.
- The audit (docs/internals/audit.md) of the delivery logs and the agents' journals is clean.
- Each station's memory and store have returned to the baseline, within the margins in `tests/soak/real/footprint.py`.
  One station is never restarted, so that a leak would show.

After a failure, the last line names the directory with all logs and stores. `--seed` repeats the order of the faults.
The full disk needs `unshare --user --mount`; without it, the test says so and leaves that fault out.
"""
