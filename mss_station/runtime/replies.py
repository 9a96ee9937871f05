"""Helpers for control requests that change the station's state."""

from __future__ import annotations

import weakref
from collections.abc import Iterator

from roamcast.middleware.errors import Error
from roamcast.mss_station.errors import NotNow
from roamcast.mss_station.runtime.commit import CLOSED
from roamcast.mss_station.runtime.engine import Engine
from roamcast.mss_station.system.control import Json
from roamcast.mss_station.system.control_server import Client


def check_writable(engine: Engine) -> None:
    """Raise `Error` if the store accepts no commits."""
    if engine.committer.state == CLOSED:
        raise Error(f"nothing can be changed now: {engine.committer.reason}")


def check_loaded(engine: Engine) -> None:
    """Make the core ready for questions. Raise `NotNow` while the store is closed, because the core is then empty."""
    if engine.committer.state == CLOSED:
        raise NotNow(f"this station cannot answer now, so ask another: {engine.committer.reason}")
    engine.open_tick()  # a new core learns the configuration in its first tick


def on_one_core(engine: Engine, slices: Iterator[None]) -> Iterator[None]:
    """Run the slices of a scan, and raise `NotNow` if the core is replaced. A new one knows no host at first."""
    check_loaded(engine)
    core = weakref.ref(engine.core)
    for _ in slices:
        yield
        if engine.core is not core():
            raise NotNow("this station has reloaded its store during the search; ask again, or ask another station")


def answer_when_durable(engine: Engine, client: Client, answer: Json) -> None:
    """Send `answer` once the open tick is durable, or an error if the tick is rolled back."""

    def reply(committed: bool) -> None:
        if committed:
            client.answer({"ok": True, **answer})
        else:
            client.answer({"ok": False, "error": f"the change could not be stored: {engine.committer.reason}"})

    engine.after_commit(reply)
