"""The time from opening a chat in Chromium until it shows the last of the lines that were waiting for it.

The rooms example saves batches, and reads only its newest lines. The baseline saves one event at a time, and reads its
whole log after each. Every round has a new browser profile on disk, and both apps use the same station and bridge.
"""

from __future__ import annotations

import json
import re
import shutil
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, closing, contextmanager
from pathlib import Path

import psycopg
from playwright.sync_api import Page, Playwright, sync_playwright

from benchmarks.browser.baseline import Baseline, serve_baseline
from benchmarks.rig.child import ChildFailed, Json
from examples.rooms.__main__ import APP, read_variables
from roamcast.mss_station import Admin
from roamcast.mss_station.backend.bridge import send
from roamcast.mss_station.testing import wait_for

LINES = 1_000
ROUNDS = 3
TIMEOUT_S = 180
OPTIONS = ["--disable-background-networking", "--disable-component-update", "--disable-sync", "--disable-quic"]
FIRST_ID = 1_000_000

Connection = psycopg.Connection[tuple[object, ...]]
SignIn = Callable[[Page], tuple[str, str]]
"""Signs a new device in, and returns its host and the address that shows its lines."""


@contextmanager
def _rooms(folder: Path) -> Iterator[str]:
    command = [sys.executable, str(APP.parent), "--port=0", f"--dir={folder}"]
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as example:
        try:
            found = next(filter(None, (re.search(r"Open (\S+)", line) for line in example.stdout or [])), None)
            if found is None:
                raise ChildFailed("the rooms example has not started; its message is above")
            yield found[1]
        finally:
            example.terminate()


def _sign_in_to_rooms(page: Page, url: str, db: Connection) -> tuple[str, str]:
    name = f"user{time.time_ns()}"
    page.goto(url)
    page.get_by_label("Name").fill(name)
    page.get_by_label("Password").fill(name)
    page.get_by_role("button", name="Create account").click()
    page.get_by_label("Room name").fill(name)
    page.get_by_role("button", name="Join").click()
    page.get_by_text("This room was created").wait_for()
    query = "SELECT host FROM chat.devices JOIN chat.members USING (account) WHERE room = %s"
    [(host,)] = db.execute(query, [name])
    return str(host), f"{url}#room={name}"


def _sign_in_to_baseline(page: Page, baseline: Baseline) -> tuple[str, str]:
    page.goto(baseline.url)
    page.get_by_text("open, 0 unsent").wait_for()
    return baseline.hosts[-1], page.url


def _queue_lines(db: Connection, host: str, room: str, count: int) -> None:
    """Send the events that a worker would send for these lines. Its rate limit would take minutes over them."""
    with db.transaction():
        for n in range(count):
            ids = {"id": FIRST_ID + n, "previous": FIRST_ID + n - 1}
            line = {**ids, "author": "bob", "name": "Bob", "text": f"line {n + 1} of {count}", "time": 0}
            send(db, json.dumps({"type": "lines", "room": room, "lines": [line]}), to=host)
    waiting = "SELECT FROM roamcast.outbox WHERE state IN ('new', 'pending') LIMIT 1"
    wait_for(lambda: not db.execute(waiting).rowcount, "the station to store the lines", TIMEOUT_S)


def _seconds(playwright: Playwright, profile: Path, sign_in: SignIn, db: Connection, count: int) -> float:
    if (browser := shutil.which("chromium") or shutil.which("google-chrome")) is None:
        raise ChildFailed("Chromium is missing; on Debian, install the package chromium")
    with closing(playwright.chromium.launch_persistent_context(profile, executable_path=browser, args=OPTIONS)) as tabs:
        tabs.set_default_timeout(1_000 * TIMEOUT_S)
        host, url = sign_in(page := tabs.new_page())
        page.close()
        _queue_lines(db, host, url.partition("#room=")[2], count)
        page = tabs.new_page()
        start = time.monotonic()
        page.goto(url)
        last = f"[...document.querySelectorAll('li')].at(-1)?.textContent.includes('line {count} of')"
        while not page.evaluate(last):
            if time.monotonic() > start + TIMEOUT_S:
                raise ChildFailed(f"{url} has not shown its last line")
            time.sleep(0.02)
        return time.monotonic() - start


def measure(workdir: Path, count: int, rounds: int) -> Json:
    """Measure both apps in alternating rounds."""
    with ExitStack() as stack:
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="roamcast-rooms-")))
        folder.chmod(0o711)  # under root, PostgreSQL has another account
        url = stack.enter_context(_rooms(folder))
        database = read_variables(folder / "station/backend.env")["ROAMCAST_DATABASE"]
        db = stack.enter_context(psycopg.connect(database, autocommit=True))
        baseline = stack.enter_context(serve_baseline(Admin(folder / "station")))
        playwright = stack.enter_context(sync_playwright())
        apps: dict[str, SignIn] = {
            "single": lambda page: _sign_in_to_baseline(page, baseline),
            "batches": lambda page: _sign_in_to_rooms(page, url, db),
        }
        seconds: dict[str, list[float]] = {name: [] for name in apps}
        for number in range(rounds):
            for name, sign_in in apps.items():
                seconds[name].append(_seconds(playwright, workdir / f"{name}-{number}", sign_in, db, count))
    return {"lines": count, "seconds": seconds}


def report(results: Json) -> str:
    """Format the results."""
    single, batches = (statistics.median(results["seconds"][name]) for name in ("single", "batches"))
    return (
        f"Opening a chat for which {results['lines']} lines are waiting, median seconds\n"
        f"one event at a time, whole log  {single:6.2f}\n"
        f"batches, newest lines           {batches:6.2f}  ({batches / single:.2f} of that)"
    )
