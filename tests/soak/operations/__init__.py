"""The soak of operations: routine administration of thousands of hosts, while stations fail and catch up.

`--stations-from` runs the stations from another source tree or the latest release. With faults planted in the stations,
the soak must fail; tests/integration/soak/test_operations_soak.py tests the soak itself in this way.

The group has the profile `open-signup`, over 3,000 enrolled hosts and steady sign-ups. In each episode, one station
joins or returns, and catches up over slow links. Meanwhile it gets enrolments, rekeys, erasures and a backup, hosts
move to it, and it may be killed. At the end of every fifth seed, the clocks advance by two months, so that the stations
forget (docs/internals/forgetting.md) the erased hosts. No store is destroyed or restored.

Before the last episode, one of three stations has each of these faults in turn. Five consecutive seeds cover all sync
times.

- A slow disk: each sync takes 0.3 to 10 s. The station is in step, or is catching up after a restart.
- Narrow links: 32 or 64 kbit/s, with a round trip of 300 ms.
- A backlog: a peer adds 5,000 names to a host group, which the station relays to the other with a round trip of 1.2 s.
- A wrong clock: 15 minutes to a day, ahead or behind. The station must become unready, and its hosts then exchange
  messages with a `ttl`.
- A bulk change: the station adds 4,000 names to a host group, over links with a round trip of 600 ms.
- A stop or a kill, in ordinary work and in a bulk change. The station stays down while the other two serve, restart,
  and serve again.

Meanwhile the healthy stations get sign-ups, subscriptions, a withdrawn permission and messages. No request to them may
fail, even temporarily, and all that work must be complete before the fault is healed. The soak waits about a minute for
it. Only the messages of the three hosts that were at a slow station may arrive later. A run prints the median time of a
sign-up during each fault, beside that of the healthy group, and does not judge those times. Other tests can inject the
same faults with `tests/support/machine_faults.py`.

`tests/soak/operations/checker.py` judges only what operators and applications saw: no change or `stored` message may be
lost, and no permitted request may be refused for good. The checker names each exception to its rules, and a run prints
how often it has used them.

A failed seed keeps its directory. `steps.log` has the faults, `requests.log` every attempt at a change, and
`history.pickle` the checker's input.
"""
