"""Generated histories for the audit: simulated days of real cores, whose applications know every delivery.

Each seed spans several midnights. Some histories have journals or arrival reports, and some lack segments. The local
engine audits the histories. With `--spark`, Spark audits signed files instead, and must also agree with the local
engine.

Each history is played twice, and both runs are audited night by night and at once. In the second run, a station skips
or repeats one delivery, or swaps two that are causally ordered. It does so in one of three places:

- In a session's base or the station's order, where the logged sessions and entries show it.
- In a frame as the station builds it, if the history has no journals. The count in the `ack` event shows it.
- In a frame after the station has counted it, if the history has journals. The host's journal shows it.

If a fault harms no application, or the logs cannot show it (docs/reference/audit.md#what-the-logs-cannot-show), another
one is tried. The results are compared with the history's *truth*: all logs, including the missing segments, and what
the applications received.

- violations.py: a finding names the fault's host, and its message or a range that holds it. No other host has a
  violation, unless the fault is in a station's order, or a sender was told that the skipped message was delivered.
- undecided.py: each undecided finding has a cause that the truth shows, such as a gap in the log of that host's
  station.
- deliveries.py: the delivery rows match what the applications acknowledged.

Each exception to these rules has a name, and applies to one host or station on one night. At its end, a run prints how
often it has used each, how many faults of each kind it has planted, and the share of the deliveries that were counted.

In about one seed of 100, the rules demand more than the logs can show:

- The night of a missing segment must name each host that received messages there, also one that
  left no trace (docs/reference/audit.md#what-the-logs-cannot-show) in any other log.
- If a lost station's last segment is missing, a later night must name a host that returns, although the night of the
  loss has named it.
"""
