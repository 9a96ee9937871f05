"""The simulated environment: virtual time, seeded random streams, the trace, disks and networks."""
