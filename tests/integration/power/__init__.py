"""Power cuts under stations and agents.

A kill leaves unsynced data in the page cache, so it cannot show that a write is durable. These tests therefore run
stations and Python agents on a loop-mounted ext4 image. Under traffic, they stop all processes, copy the image without
syncing, and start them from the copy with a new boot id. An unsynced control file must be lost. The applications must
see every message in causal order, with repeats only after a cut and marked `redelivered`.

Groups of one, two and three stations get six cuts each. Two further runs remove the syncs of the station or the agents,
and must fail. The tests do not model a drive that tears writes or ignores syncs.
"""
