"""`--renewal`: the time of a repeated enrolment over the HTTP API, in a small and a large group of three stations."""

from __future__ import annotations

import json
import os
import signal
import time
from contextlib import ExitStack, closing
from datetime import UTC, datetime, timedelta
from http import HTTPStatus
from http.client import HTTPConnection
from itertools import cycle, product
from pathlib import Path
from statistics import median

from benchmarks.deployment.prepare import FLEET_FILE, HOST_GROUP, STATIONS, install, provide
from benchmarks.deployment.site import wait, wait_ready
from benchmarks.rig.child import ChildFailed, Json
from benchmarks.rig.plan import Plan
from benchmarks.rig.rounds import alternate
from benchmarks.rig.tables import table
from examples.support.cluster import Station
from examples.support.ports import free_port
from roamcast.mss_station.system.files import write_new
from roamcast.mss_station.testing.local_station import fork_command

SMALL = 100
ROUNDS = 15
REQUESTS = 20
TOKENS = {"with a prefix": ("a" * 16, "prefix=user-"), "without a prefix": ("b" * 16, "")}


class _Group:
    """Stations with the hosts in `prepared`, whose logins expire, and an API beside the first."""

    def __init__(self, stack: ExitStack, workdir: Path, prepared: Path) -> None:
        workdir.mkdir()
        stations = [stack.enter_context(closing(Station(workdir, slot))) for slot in range(1, STATIONS + 1)]
        install(prepared, stations)
        for station in stations:
            station.spawn()
        for station in stations:
            wait_ready(station)
        stations[0].admin.settings.set("login-exempt", "@backend", confirm=True)
        self._hosts = cycle(json.loads((prepared / FLEET_FILE).read_text())["awake"])
        lines = (f"{token} enrol groups={HOST_GROUP} {option}\n" for token, option in TOKENS.values())
        write_new(tokens := workdir / "tokens", "".join(lines), 0o600)
        port, log = free_port(), workdir / "api.log"
        with log.open("ab") as output:
            command = ["api", str(stations[0].directory), "--listen", str(port), "--token-file", str(tokens)]
            api = fork_command(command, output, os.environ)
        stack.callback(api.wait)
        stack.callback(api.send_signal, signal.SIGKILL)
        wait(lambda: "started" in log.read_text(), "the API to start")
        self._api = stack.enter_context(closing(HTTPConnection("127.0.0.1", port, timeout=60)))

    def renew(self, token: str) -> float:
        """Renew the login of the next host, and return the seconds that this has taken."""
        host, end = next(self._hosts), datetime.now(UTC) + timedelta(hours=1)
        body = {"name": host["name"], "public_key": host["public"], "groups": [HOST_GROUP], "valid_until": str(end)}
        headers = {"Authorization": f"Bearer {token}", "Content-Type": "application/json"}
        began = time.perf_counter()
        self._api.request("POST", "/v1/hosts", json.dumps(body).encode(), headers)
        answer = self._api.getresponse()
        text = answer.read().decode()
        if answer.status != HTTPStatus.CREATED:
            raise ChildFailed(f"a renewal has failed: {text}")
        return time.perf_counter() - began


def measure(workdir: Path, plan: Plan, enrolled: int, awake: int, prepared: Path | None) -> Json:
    """Return the median milliseconds by token and size. The large group is that of `--deployment`."""
    sources = {SMALL: workdir / "small", enrolled: prepared or workdir / "large"}
    plan.progress("renewal: preparing the hosts")
    for size, source in sources.items():
        provide(source, size, min(size, awake))
    with ExitStack() as stack:
        groups = {size: _Group(stack, workdir / str(size), source) for size, source in sources.items()}

        def run(case: tuple[str, int]) -> float:
            return median(groups[case[1]].renew(TOKENS[case[0]][0]) for _ in range(REQUESTS))

        rounds = alternate(product(TOKENS, groups), ROUNDS, run)
    times = {token: [1000 * median(rounds[token, size]) for size in groups] for token in TOKENS}
    return {"enrolled": enrolled, "ms": times}


def report(results: Json) -> str:
    """Format the results."""
    times = results["ms"].items()
    rows = [[token, f"{small:.1f} ms", f"{large:.1f} ms", f"{large / small:.2f}"] for token, (small, large) in times]
    return table("Renewal of a login", ["Token", f"{SMALL} hosts", f"{results['enrolled']:,} hosts", "Ratio"], rows)
