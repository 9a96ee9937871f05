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

With complete logs, the verdicts and the rows must be exact. With gaps, nothing wrong may be called checked, and nothing
right a violation:

- violations.py: a finding names the fault's host, and its message or a range that holds it. If the fault overlaps a
  gap, the host may be undecided instead. No other host has a violation, unless the fault is in a station's order, or a
  sender was told that the skipped message was delivered.
- undecided.py: each undecided finding is about a gap, or about a host that is exposed to one.
- deliveries.py: the delivery rows match what the applications acknowledged, or the report says that some are lacking.

Each exception to these rules has a name, and applies to one host or station on one night. At its end, a run prints how
often it has used each, how many faults of each kind it has planted, and the shares of the deliveries that were checked
with complete logs and with gaps.
"""
