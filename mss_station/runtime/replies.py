"""Helpers for control requests that change the station's state."""

from __future__ import annotations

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
    """Raise `NotNow` while the store is closed, because the core is then empty and would give wrong answers."""
    if engine.committer.state == CLOSED:
        raise NotNow(f"this station cannot answer now, so ask another: {engine.committer.reason}")


def answer_when_durable(engine: Engine, client: Client, answer: Json) -> None:
    """Send `answer` once the open tick is durable, or an error if the tick is rolled back."""

    def reply(committed: bool) -> None:
        if committed:
            client.answer({"ok": True, **answer})
        else:
            client.answer({"ok": False, "error": f"the change could not be stored: {engine.committer.reason}"})

    engine.after_commit(reply)
