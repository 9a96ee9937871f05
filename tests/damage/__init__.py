"""A seeded search for flipped bits in a station's store that change what hosts receive.

Each seed flips one used bit of `station.db`: in a table, an index, the schema or SQLite's own bookkeeping. The search
finds the tables in the file, and a test fails if a new one has no rows.

The store has direct, topic and family backlogs, retained messages and station mail. It belongs to a lone station or,
for every fourth seed, to one of three. After the flip, hosts return and send, and the station archives,
trims and restarts. Stations and agents take turns in one thread on a virtual clock, and half of the seeds omit the
start-up check of the backlog, as a large store does. With `--processes`, the stations are ordinary processes instead,
and the run does not wait for archiving.

A seed passes if all of this holds:

- Hosts and mail readers receive the same events as without the flip. If the station stops as damaged, a prefix is
  enough, but in a group the hosts must get the rest from the other stations. Only `--processes` checks that for a
  station that refuses to start.
- Nothing hangs, and there is no other error.
- If the backup accepts the store, the station does not stop.

Keys and times differ between two builds of the store, so a seed may then hit another byte. A failed search therefore
keeps its undamaged files, and prints the command that repeats one seed on them.

A second search, in `tests/unit/mss_station/store/test_damage.py`, flips bits while the store is open. It compares every
read with that of an intact store, also after further writes and a restart.
"""
