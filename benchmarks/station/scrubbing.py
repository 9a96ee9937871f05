"""The cost and the effect of scrubbing a store after erasures, against SQLite's own modes of `secure_delete`.

The store takes messages on a simulated clock. Each collection moves a fifth of them to the backlogs of ten hosts, and
deletes the backlog of one host. Filler makes the store too large to be rebuilt, except in the case of a small store.
"""

from __future__ import annotations

import random
import re
import tempfile
import time
from pathlib import Path

from benchmarks.rig.child import Json
from benchmarks.rig.tables import table
from roamcast.middleware.model.backlog import BacklogEntry, PutBacklog, TrimBacklog
from roamcast.middleware.model.rows import Kind, Row, SpoolItem
from roamcast.middleware.model.settings import DAY, SECOND
from roamcast.middleware.model.writes import DropRows, PutItems, PutRow
from roamcast.mss_station.store import StationIdentity, Store
from roamcast.mss_station.store.secure_deletion import REBUILD_BYTES_MAX

SECONDS, QUICK_SECONDS = 60, 10
COLLECTION_S = 5
TICKS_PER_S = 5
HOSTS = 10
MESSAGES_PER_TICK = {100: 50, 4 << 10: 10, 256 << 10: 1}
"""By body size."""
CASES: dict[str, tuple[str, int, int]] = {
    "secure_delete off": ("OFF", 0, REBUILD_BYTES_MAX),
    "secure_delete on": ("ON", 0, REBUILD_BYTES_MAX),
    "no erasure": ("", 0, REBUILD_BYTES_MAX),
    "one erasure": ("", SECONDS, REBUILD_BYTES_MAX),
    "one each second": ("", 1, REBUILD_BYTES_MAX),
    "one erasure, small store": ("", SECONDS, REBUILD_BYTES_MAX // 2),
}
"""(mode in place of the store's, seconds between erasures, bytes of filler). The first is the baseline."""
IDENTITY = StationIdentity("s1", 1, 1)


def measure(workdir: Path, seconds: int) -> Json:
    """Run each case with each body size."""
    runs = [_run(workdir, seconds, size, case) for size in MESSAGES_PER_TICK for case in CASES]
    return {"scrubbing": runs}


def _run(workdir: Path, seconds: int, size: int, case: str) -> Json:
    mode, erasure_s, filler = CASES[case]
    with tempfile.TemporaryDirectory(dir=workdir) as name:
        directory = Path(name)
        Store.create(directory, IDENTITY)
        with Store.open(directory, IDENTITY) as store:
            if mode:
                store._connection.execute(f"PRAGMA secure_delete = {mode}")
            store.commit([PutItems(tuple(SpoolItem(2, n, bytes(1024), 1024) for n in range(filler // 1024)))])
            store.checkpoint()
            written, cpu_s = _written(), time.process_time()
            messages, longest_s = _load(store, seconds, size, erasure_s)
            written, cpu_s = _written() - written, time.process_time() - cpu_s
            kept = {entry.row.n for entry in store.load().backlog.following(0, messages)}
        found = {int(n) for n in set(re.findall(rb"<(\d{8})>", (directory / "station.db").read_bytes()))}
    costs = {"written": written, "cpu_s": cpu_s, "longest_step_ms": 1000 * longest_s}
    return {"size": size, "case": case, **costs, "deleted": messages - len(kept), "remains": len(found - kept)}


def _written() -> int:
    """Return the bytes that this process has written. This needs Linux."""
    return int(Path("/proc/self/io").read_text().partition("wchar:")[2].split()[0])


def _load(store: Store, seconds: int, size: int, erasure_s: int) -> tuple[int, float]:
    """Return the number of messages, and the seconds of the longest step of housekeeping."""
    rng = random.Random(1)
    logged: list[Row] = []
    last, longest_s = 0, 0.0
    for second in range(seconds):
        if erasure_s and second % erasure_s == 0:
            store.start_secure_deletion(second * SECOND)
        for _ in range(TICKS_PER_S):
            rows = [_row(last + 1 + index, size) for index in range(MESSAGES_PER_TICK[size])]
            store.commit([PutRow(row, row.n) for row in rows])
            logged += rows
            last = rows[-1].n
        if (second + 1) % COLLECTION_S == 0:
            waiting = tuple(BacklogEntry(row.n, row, -rng.randint(1, HOSTS), (0, row.n), 0, 0) for row in logged[::5])
            store.commit([PutBacklog(waiting), DropRows(1, last), TrimBacklog(-rng.randint(1, HOSTS), last)])
            logged = []
        longest_s = max(longest_s, _housekeep_for_a_second(store, second * SECOND))
    return last, max(longest_s, _housekeep_for_a_second(store, DAY))


def _row(n: int, size: int) -> Row:
    body = b"<%08d>" % n * (size // 10)
    return Row(1, n, (), n, Kind.MAIL, 1, 1, n, (0, 0), 1, body, len(body), n)


def _housekeep_for_a_second(store: Store, now: int) -> float:
    end, longest_s = now + SECOND, 0.0
    while now < end:
        began = time.perf_counter()
        now = store.housekeep(now)
        longest_s = max(longest_s, time.perf_counter() - began)
    return longest_s


def report(results: Json) -> str:
    """Format the results."""
    rows = []
    for run in results["scrubbing"]:
        baseline = next(other for other in results["scrubbing"] if other["size"] == run["size"])
        ratios = [run[cost] / baseline[cost] for cost in ("written", "cpu_s")]
        costs = [f"{figure:.2f}" for figure in (*ratios, run["longest_step_ms"])]
        rows.append([run["case"], str(run["size"]), *costs, str(run["deleted"]), str(run["remains"])])
    head = ["case", "body, B", "x bytes written", "x CPU", "longest step, ms", "deleted bodies", "with remains"]
    return table("Scrubbing a store after erasures", head, rows)
