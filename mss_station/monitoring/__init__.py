"""Health, metrics and the live page.

If a peer, the HTTP port or systemd needs it, the loop takes an immutable snapshot once a second, whose cost depends
only on the number of stations. The HTTP threads read the latest one and share no lock with the loop. The port opens
before the store, so that probes are answered during a long start.

**Adding a reason or a problem.** Add it to `health.py`, and to the tables in docs/reference/metrics.md. The station's
report (`reports.py`) then carries it to the peers, and all pages show it. Add its effect and remedy to `ADVICE` in
`consequences.py`. To look at the page during each ailment, run `python -m tests.integration.web.live_page_screens DIR`.

**Adding a metric.** To count an event, call `Metrics.count` (`system/metrics.py`) with a new name, which must never
contain a host's name. The counter is then exported as a label of `roamcast_operations_total`, unless `COUNTER_FAMILIES`
in `exporter.py` lists its prefix. To give it a metric of its own, add its name and help text to `COUNTERS` in that
file. Only the station's own process can count; a command such as `backup` runs in another. A protocol core has no
`Metrics`, but each `station.notice` is counted in `roamcast_events_total`.

For a gauge, add a field to the snapshot (`snapshot.py`), fill it in `sampler.py`, and export it in `exporter.py`. Give
the field a value other than `None` in the sample snapshot, `tests/unit/mss_station/monitoring/snapshots.py`.

Then run `python3 dev.py docs`, which updates the list of metrics, and
`python3 dev.py test tests/unit/mss_station/monitoring`. To see the metric, start `mss-station dev demo --http 9464` and
fetch `http://127.0.0.1:9464/metrics`.
"""
